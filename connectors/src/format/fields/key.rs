//! Finds the keys whose parts don't identify them, for stores that join those parts to a name.

use super::split;
use crate::mapping::leaves::{LeafVisitor, Leaves, Step, Varying};
use serde::Serialize;
use serde::de::value::Error;
use serde::ser::Error as _;

/// Fails if another key of the same type could get the same name as this one, whose JSON is `json`.
///
/// A name has the [parts](split) of its key with a separator between them, which is escaped only if there are several parts.
///
/// ```
/// use tidegate::connectors::format::fields::check_key;
///
/// assert!(check_key(&("a:b",), br#"["a:b"]"#, ':').is_ok());
/// assert!(check_key(&vec!["a:b"], br#"["a:b"]"#, ':').is_err());
/// ```
pub fn check_key(key: &impl Serialize, json: &[u8], separator: char) -> Result<(), String> {
    if !json.starts_with(b"[") && !json.starts_with(b"{") {
        return Ok(());
    }
    let refuse = |reason: &dyn std::fmt::Display| {
        format!(
            "its key {:.200} could get the name of another one, as {reason}",
            String::from_utf8_lossy(json)
        )
    };

    let mut outline = Outline::default();
    key.serialize(Leaves::new(&mut outline)).map_err(|reason| refuse(&reason))?;

    if outline.has_varying_length && outline.parts == 1 {
        let only = split(json)?.pop().and_then(|part| part.text);
        if only.is_some_and(|text| text.is_empty() || text.contains(separator)) {
            return Err(refuse(&format_args!(
                "its only part is empty or has a '{separator}'; use a tuple, or a text of your own"
            )));
        }
    }
    Ok(())
}

/// The outer level of a key. The JSON of inner ones stays whole in its name.
#[derive(Default)]
struct Outline {
    depth: usize,
    parts: usize,
    has_varying_length: bool,
    /// The first field that was left out, and `true` once another one has taken its place.
    skipped: Option<(&'static str, bool)>,
}

impl LeafVisitor for Outline {
    type Error = Error;

    fn value<T: Serialize + ?Sized>(&mut self, _value: &T) -> Result<(), Error> {
        match self.skipped {
            Some((field, true)) => Err(Error::custom(format_args!(
                "it leaves out the field '{field}' before another one; give that a value"
            ))),
            _ => Ok(()),
        }
    }

    fn enter(&mut self, _step: Step) {
        if self.depth == 0 {
            self.parts += 1;
            self.skipped = self.skipped.map(|(field, _)| (field, true));
        }
        self.depth += 1;
    }

    fn leave(&mut self) {
        self.depth -= 1;
    }

    fn check_varying(&mut self, kind: Varying) -> Result<(), Error> {
        self.has_varying_length |= self.depth == 0 && kind == Varying::List;
        Ok(())
    }

    fn variant(&mut self, name: &'static str) -> Result<(), Error> {
        if self.depth > 0 {
            return Ok(());
        }
        Err(Error::custom(format_args!(
            "that lacks the variant '{name}'; use a tuple such as (\"{name}\", ..)"
        )))
    }

    fn skip(&mut self, field: &'static str) {
        if self.depth == 0 {
            self.has_varying_length = true;
            self.skipped.get_or_insert((field, false));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    enum Owner {
        Nobody,
        User(u8),
        Team { id: u8 },
    }

    #[derive(Serialize)]
    struct Place {
        #[serde(skip_serializing_if = "Option::is_none")]
        town: Option<&'static str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        street: Option<&'static str>,
    }

    fn fits(key: impl Serialize) -> bool {
        check_key(&key, &serde_json::to_vec(&key).unwrap(), ':').is_ok()
    }

    #[test]
    fn only_a_key_that_can_collide_is_refused() {
        assert!(fits("a:b") && fits(("a:b",)) && fits(vec!["a:b", "c"]) && fits(vec!["a"]));
        assert!(fits(Owner::Nobody) && fits((Owner::User(7), 1)) && fits(Vec::<u8>::new()));
        assert!(fits(Place { town: Some("Kiel"), street: None }));

        assert!(!fits(vec!["a:b"]) && !fits(vec![""]));
        assert!(!fits(Owner::User(7)) && !fits(Some(Owner::Team { id: 7 })));
        assert!(!fits(Place { town: None, street: Some("Kiel") }));
        assert!(!fits(Place { town: Some("Kiel:Ring"), street: None }));
    }
}
