//! Finds the fields of a request that its route doesn't know.
//!
//! A slip must not turn a check into an upgrade. But clients of released versions may send fields of their own, so only those are
//! refused that were probably meant to have an effect. The others are reported.

mod shape;
#[cfg(test)]
mod tests;

use super::route::Entry;
use actix_web::web::Query;
use serde_json::{Map, Value};
use shape::Shape;

/// The most unknown fields of one request.
const MAX_UNKNOWN_FIELDS: usize = 100;

/// Names up to this length may have one typing error, and longer ones two.
const MAX_SHORT_NAME_CHARS: usize = 6;

/// Routes that do the same kind of work, so that people take the fields of one for those of another.
const SISTERS: [&[&str]; 3] = [
    &[
        "/tidegate/v1/jobs/{job}/submit",
        "/tidegate/v1/jobs/{job}/resume",
        "/tidegate/v1/jobs/{job}/handovers/{handover}",
        "/tidegate/v1/jobs/{job}/parallelism",
        "/tidegate/v1/sql",
        "/jars/{id}/run",
    ],
    &[
        "/tidegate/v1/jobs/{job}/orders",
        "/jobs/{id}/savepoints",
        "/jobs/{id}/stop",
        "/jobs/{id}/checkpoints",
    ],
    &["/tidegate/v1/regions/{region}/failover", "/tidegate/v1/regions/{region}/fail-back"],
];

/// The names by which people ask a request not to act, and for the folder of a savepoint.
const CHECKS: &[&str] = &["check", "dryrun", "checkonly", "validate", "validateonly", "simulate"];
const SAVEPOINT_FOLDERS: &[&str] =
    &["savepointdir", "savepointdirectory", "savepointpath", "destination"];

/// The ends of the paths of fields, and the names that other tools have for them, in the form of [`plain`].
const SYNONYMS: [(&str, &[&str]); 8] = [
    ("check", CHECKS),
    ("folder", &["targetdirectory", "directory", "dir", "path", "location", "target"]),
    ("savepoint.folder", SAVEPOINT_FOLDERS),
    ("stop.folder", SAVEPOINT_FOLDERS),
    ("arguments", &["args"]),
    ("environment", &["env"]),
    ("variables", &["vars"]),
    ("savepointPath", &["restore", "savepoint", "fromsavepoint"]),
];

/// Fields that are also usual among a client's own labels.
const USUAL_LABELS: [&str; 4] = ["name", "id", "job", "environment"];

/// The unknown fields of a request that is carried out without them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IgnoredFields(pub Vec<String>);

/// A field with its place, such as `options.check` in a body or `?in-place` in a query.
struct Field {
    path: String,
    plain: String,
}

impl Field {
    fn new(level: &str, name: &str) -> Self {
        Field {
            path: format!("{level}{:.100}", name.escape_default().to_string()),
            plain: plain(name),
        }
    }

    fn is_near(&self, known: &Field) -> bool {
        let errors = if known.plain.len() <= MAX_SHORT_NAME_CHARS { 1 } else { 2 };
        self.plain.len().abs_diff(known.plain.len()) <= errors
            && strsim::damerau_levenshtein(&self.plain, &known.plain) <= errors
    }

    fn means(&self, known: &Field) -> bool {
        let has_synonym = |(name, others): &(&str, &[&str])| {
            known.path.ends_with(name) && others.contains(&self.plain.as_str())
        };
        self.plain == known.plain || SYNONYMS.iter().any(has_synonym)
    }

    fn level(&self) -> &str {
        &self.path[..self.path.rfind(['.', '?']).map_or(0, |sign| sign + 1)]
    }
}

/// Returns a name without the differences between `in-place`, `in_place` and `inPlace`.
fn plain(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The fields of one route.
pub(crate) struct Fields {
    acts: bool,
    /// `None` if the route reads no body.
    body: Option<Shape>,
    query: Shape,
    known: Vec<Field>,
    /// The fields of its sisters, each with its route.
    of_sisters: Vec<(&'static str, Field)>,
}

impl Fields {
    /// Collects the fields of a route from its description. `all` are the routes of the server.
    pub fn new<'a>(entry: &Entry, all: impl Iterator<Item = &'a Entry>) -> Self {
        let group = SISTERS.iter().find(|group| !entry.reads() && group.contains(&entry.path));
        let sisters = all.filter(|other| {
            !other.reads()
                && other.path != entry.path
                && group.is_some_and(|group| group.contains(&other.path))
        });
        let of_sisters = sisters
            .flat_map(|sister| fields_of(sister).into_iter().map(|field| (sister.path, field)));

        Fields {
            acts: !entry.reads(),
            body: entry.takes.map(Shape::of),
            query: entry.asks.map(Shape::of).unwrap_or_default(),
            known: fields_of(entry),
            of_sisters: of_sisters.collect(),
        }
    }

    /// Returns the harmless unknown fields of a request, or the reason why it is refused. The route itself refuses what is no JSON.
    pub fn check(&self, query: &str, body: &[u8]) -> Result<IgnoredFields, String> {
        let options = Query::<Vec<(String, String)>>::from_query(query).map(Query::into_inner);
        let options = options.into_iter().flatten().map(|(name, _)| (name, Value::Null));

        let mut unknown = Unknown::default();
        unknown.find("?", &Value::Object(options.collect::<Map<_, _>>()), &self.query);
        // A route that takes a number refuses an object itself, with a better message.
        if self.body.as_ref().is_none_or(|shape| !shape.fields.is_empty()) {
            let body = serde_json::from_slice(body).unwrap_or_default();
            unknown.find("", &body, self.body.as_ref().unwrap_or(&Shape::default()));
        }

        if unknown.fields.len() > MAX_UNKNOWN_FIELDS {
            return Err(format!(
                "it has more than {MAX_UNKNOWN_FIELDS} unknown fields; remove them"
            ));
        }
        let mut refusals = unknown.fields.iter().filter_map(|field| self.refusal(field));
        let mut misplaced = unknown.inner.iter().filter_map(|field| {
            let known = self.known.iter().find(|known| field.plain == known.plain)?;
            Some(did_you_mean(field, known))
        });
        match refusals.next().or_else(|| misplaced.next()) {
            Some(reason) => Err(reason),
            None => Ok(IgnoredFields(unknown.fields.into_iter().map(|field| field.path).collect())),
        }
    }

    /// Returns the reason why an unknown field must not be ignored, if there is one.
    fn refusal(&self, field: &Field) -> Option<String> {
        let alike = self.known.iter().filter(|known| field.means(known) || field.is_near(known));
        let nearest =
            alike.min_by_key(|known| (!field.means(known), known.level() != field.level()));
        if let Some(known) = nearest {
            return Some(did_you_mean(field, known));
        }

        if self.acts && CHECKS.contains(&field.plain.as_str()) {
            return Some(format!(
                "unknown field '{}'; this route can't check a request without carrying it out",
                field.path
            ));
        }

        let (route, _) = self.of_sisters.iter().find(|(_, known)| field.means(known))?;
        let own: Vec<_> = self.known.iter().map(|known| known.path.as_str()).collect();
        let advice = if own.is_empty() { "none".to_owned() } else { own.join(", ") };
        Some(format!("the field '{}' is one of {route}; this route has {advice}", field.path))
    }
}

fn did_you_mean(field: &Field, known: &Field) -> String {
    format!("unknown field '{}'; did you mean '{}'?", field.path, known.path)
}

fn fields_of(entry: &Entry) -> Vec<Field> {
    fn add(fields: &mut Vec<Field>, level: &str, shape: &Shape) {
        for (name, inner) in &shape.fields {
            fields.push(Field::new(level, name));
            add(fields, &format!("{level}{name}."), inner);
        }
    }

    let mut fields = Vec::new();
    for (level, describe) in [("", entry.takes), ("?", entry.asks)] {
        add(&mut fields, level, &describe.map(Shape::of).unwrap_or_default());
    }
    fields
}

/// The unknown fields of one request.
#[derive(Default)]
struct Unknown {
    fields: Vec<Field>,
    /// The fields directly within those.
    inner: Vec<Field>,
}

impl Unknown {
    fn find(&mut self, level: &str, value: &Value, shape: &Shape) {
        let Some(given) = value.as_object().filter(|_| !shape.is_map) else { return };
        for (name, value) in given {
            let field = Field::new(level, name);
            let below = format!("{}.", field.path);
            if let Some(shape) = shape.fields.get(name) {
                self.find(&below, value, shape);
                continue;
            }

            let is_label =
                |name: &str, value: &Value| value.is_string() && USUAL_LABELS.contains(&name);
            let inner = value
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(name, value)| !is_label(name, value));
            self.inner.extend(inner.map(|(name, _)| Field::new(&below, name)));
            self.fields.push(field);
        }
    }
}
