//! Describes the statuses with which a route may fail.

use crate::jobmanager::http::{Content, Entry, Permission};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

/// A failure in the form of Flink's API.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only the description of the API uses it")]
struct Errors {
    /// The reasons.
    errors: Vec<String>,
}

/// Returns the possible failures of a route, each with its meaning.
fn statuses(entry: &Entry) -> impl Iterator<Item = (u16, &'static str)> {
    let is_guarded = entry.needs > Permission::Nothing;
    let changes = !entry.reads();
    let has_input = changes || entry.path.contains('{') || entry.asks.is_some();

    let all = [
        (400, has_input, "The request is not valid"),
        (401, is_guarded, "The token is missing or unknown"),
        (
            403,
            true,
            "The caller's role, the page that sends the request, or a setting doesn't allow it",
        ),
        (404, has_input, "There is no such thing, or it doesn't run now"),
        (408, changes, "The body did not arrive in time"),
        (409, has_input, "It is not possible in the present state, or the operation has failed"),
        (413, changes, "The body is too large"),
        (429, is_guarded, "There were too many requests"),
        (
            502,
            !entry.is_local,
            "The leader was lost during the request, which may have had its effect",
        ),
        (503, true, "Too few JobManagers answer, or the cluster or the job is busy; try again"),
        (504, has_input, "The job did not answer in time"),
        (507, entry.content != Content::Small, "The disk has no room for the program"),
    ];
    all.into_iter()
        .filter_map(|(status, is_possible, meaning)| is_possible.then_some((status, meaning)))
}

/// Returns the answers of a route by their status, without its success.
pub(super) fn of(entry: &Entry, is_flinks: bool, types: &mut SchemaGenerator) -> Value {
    let errors = json!({ "application/json": { "schema": types.subschema_for::<Errors>() } });
    let text = json!({ "text/plain": { "schema": { "type": "string" } } });

    let mut answers = json!({});
    for (status, meaning) in statuses(entry) {
        let content = if is_flinks { &errors } else { &text };
        answers[status.to_string()] = json!({ "description": meaning, "content": content });
    }

    if let Some((status, describe)) = entry.fails {
        let content = json!({ "application/json": { "schema": describe(types) } });
        answers[status.to_string()] =
            json!({ "description": "The answer says what is wrong", "content": content });
    }
    answers
}
