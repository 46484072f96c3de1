//! Compares the name that state was saved under with the name of the current type.

use super::{
    CHECKSUM, MARK, advance, below_crate, earlier_schema, has_path, is_in_path, path, separator,
    skip, skip_type, strip_char, word,
};

/// Matches any single type in a name that others are compared with.
const ANY: char = '*';

/// Stands for a whole type of which nothing is known but its path.
const ALL_FIELDS: &str = "all fields";

/// Returns a name that matches every type with the same schema, whatever its path is. `None` if the
/// name has no schema.
pub(crate) fn of_any_path(name: &str) -> Option<String> {
    let (_, schema) = name.split_once(MARK)?;
    Some(format!("{ANY}{MARK}{schema}"))
}

/// Returns `true` if state saved under the name `saved` can be read as `now`. An enum may have
/// gained variants at its end. Unknown sections of a schema match anything.
pub(crate) fn is_compatible(saved: &str, now: &str) -> bool {
    compare(saved, now).is_some()
}

/// Returns `true` if values saved under the name `saved` can be read as `now`, whatever the paths of the two types are.
pub fn has_same_schema(saved: &str, now: &str) -> bool {
    is_compatible(saved, of_any_path(now).as_deref().unwrap_or(now))
}

/// Returns the fields whose types a stored name doesn't tell, such as `last.price`. A program in which
/// one of them has changed since would misread the state.
pub fn unknown_fields(name: &str) -> Vec<String> {
    compare(name, name).unwrap_or_default()
}

/// Compares two names as [`is_compatible`] does. Returns the fields whose types are unknown in one of
/// them, or `None` if the state can't be read.
pub(crate) fn compare<'a>(mut saved: &'a str, mut now: &'a str) -> Option<Vec<String>> {
    let mut fields = Fields::default();
    // Without a schema, nothing is known of the program's own types. Those of Tidegate don't change.
    let has_own_types = has_path(now, |path| !path.starts_with("tidegate"));
    if has_own_types && ![saved, now].iter().any(|name| name.contains(MARK)) {
        fields.add_all();
    }

    loop {
        let saved_has_schema = saved.starts_with(MARK);
        let now_has_schema = now.starts_with(MARK);
        if saved_has_schema && now_has_schema {
            advance(&mut saved, MARK.len());
            advance(&mut now, MARK.len());
            if !fields.same_schema(&mut saved, &mut now) {
                return None;
            }
        } else if saved_has_schema || now_has_schema {
            // One name comes from a version without schemas, so only the paths are compared.
            if has_own_types {
                fields.add_all();
            }
            for text in [&mut saved, &mut now] {
                if text.starts_with(MARK) {
                    advance(text, MARK.len());
                    skip(text);
                }
            }
        } else if strip_char(&mut now, ANY) {
            skip_type(&mut saved);
            // Without a schema to compare, every type would match.
            if !saved.starts_with(MARK) {
                return None;
            }
        } else if saved.starts_with(is_in_path) && now.starts_with(is_in_path) {
            let old = current(path(&mut saved));
            let new = current(path(&mut now));
            // Only the name of the crate may differ, and never for types of the standard library.
            let same = match (below_crate(old), below_crate(new)) {
                (Some(old), Some(new)) => old == new,
                _ => old == new,
            };
            if !same {
                return None;
            }
        } else {
            match (saved.chars().next(), now.chars().next()) {
                (None, None) => return Some(fields.unknown),
                (Some(a), Some(b)) if a == b => {
                    advance(&mut saved, a.len_utf8());
                    advance(&mut now, b.len_utf8());
                }
                _ => return None,
            }
        }
    }
}

/// Returns the path that a type has today. Version 1 of `jiff` renamed one with the same text form.
fn current(path: &str) -> &str {
    match path {
        "jiff::zoned::Zoned" => "jiff::zoned::ZonedDateTime",
        path => path,
    }
}

/// Returns the checksum at the beginning, which earlier versions stored instead of a long schema.
fn checksum(schema: &str) -> Option<&str> {
    let (sum, rest) = schema.split_at_checked(CHECKSUM)?;
    let digits = sum.strip_prefix('h')?;
    let is_sum = digits.chars().all(|c| c.is_ascii_hexdigit()) && !rest.starts_with(is_in_path);
    is_sum.then_some(sum)
}

/// The fields of unknown types, and the path to the node that is being compared.
#[derive(Default)]
struct Fields {
    path: Vec<String>,
    unknown: Vec<String>,
}

impl Fields {
    fn add(&mut self, field: String) {
        if !self.unknown.contains(&field) {
            self.unknown.push(field);
        }
    }

    fn add_all(&mut self) {
        self.add(ALL_FIELDS.to_owned());
    }

    /// Adds the current node.
    fn add_present(&mut self) {
        if self.path.is_empty() { self.add_all() } else { self.add(self.path.join(".")) }
    }

    /// Calls `inside` for a child of the current node. Children without a name belong to the node.
    fn within<R>(&mut self, name: &str, inside: impl FnOnce(&mut Self) -> R) -> R {
        if name.is_empty() {
            return inside(self);
        }

        self.path.push(name.to_owned());
        let result = inside(self);
        self.path.pop();
        result
    }

    /// Compares the schemas at the beginning of both texts, and removes them.
    fn same_schema(&mut self, saved: &mut &str, now: &mut &str) -> bool {
        let Some(sum) = checksum(saved) else {
            return self.same_node(saved, now);
        };

        advance(saved, CHECKSUM);
        if now.starts_with(sum) {
            advance(now, CHECKSUM);
            self.add_all();
            return true;
        }

        // Only the type that was saved has this checksum, so its earlier schema is the one that was saved.
        earlier_schema(sum).is_some_and(|mut schema| self.same_node(&mut schema, now))
    }

    /// Compares the schema nodes at the beginning of both texts, and removes them.
    fn same_node(&mut self, saved: &mut &str, now: &mut &str) -> bool {
        // Earlier versions did not follow a generic type inside of itself, so its fields are unknown.
        let hides = saved.starts_with('^') && now.starts_with(['{', '(', '<']);
        if hides || saved.starts_with('?') || now.starts_with('?') {
            self.add_present();
            skip(saved);
            skip(now);
            return true;
        }

        let name = word(saved);
        if name != word(now) {
            return false;
        }

        // One side could not trace the type of this field or variant, so any type matches.
        if saved.starts_with(":?") || now.starts_with(":?") {
            self.within(name, Self::add_present);
            skip(saved);
            skip(now);
            return true;
        }

        match (strip_char(saved, ':'), strip_char(now, ':')) {
            (true, true) => return self.within(name, |fields| fields.same_node(saved, now)),
            (false, false) => {}
            _ => return false,
        }

        for (open, close) in [('{', '}'), ('(', ')'), ('<', '>')] {
            match (strip_char(saved, open), strip_char(now, open)) {
                (true, true) => return self.same_children(saved, now, name, close),
                (false, false) => {}
                _ => return false,
            }
        }
        true
    }

    fn same_children(&mut self, saved: &mut &str, now: &mut &str, name: &str, close: char) -> bool {
        // A container has the name of its field. A variant has its own.
        let (variant, children): (&str, &[&str]) = match name {
            "option" | "seq" => ("", &[""]),
            "map" => ("", &["key", "value"]),
            name if name.starts_with("tuple") => ("", &[""]),
            name => (name, &[]),
        };

        self.within(variant, |fields| {
            for index in 0.. {
                match (strip_char(saved, close), strip_char(now, close)) {
                    (true, true) => return true,
                    // Saved values can't have a variant that was added since.
                    (true, false) if close == '>' => {
                        while !now.is_empty() && !strip_char(now, close) {
                            separator(now);
                            skip(now);
                        }
                        return true;
                    }
                    (false, false) if saved.is_empty() || now.is_empty() => return false,
                    (false, false) => {}
                    _ => return false,
                }

                let child = match (close, children.get(index)) {
                    (')', Some(child)) => (*child).to_owned(),
                    (')', None) => index.to_string(),
                    // Fields and variants begin with their name.
                    _ => String::new(),
                };
                if !fields.within(&child, |fields| fields.same_node(saved, now)) {
                    return false;
                }

                separator(saved);
                separator(now);
            }
            false
        })
    }
}
