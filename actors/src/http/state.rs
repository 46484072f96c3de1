//! Answers requests about the state of a running job.

use super::job::{Access, check_job};
use super::options::Selection;
use crate::monitoring::telemetry::Telemetry;
use actix_web::guard::{Get, fn_guard};
use actix_web::http::header;
use actix_web::web::{self, Data, Path, Query};
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder, Scope};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::fmt::Display;
use std::sync::Arc;
use tidegate_engine::checkpoint::lookup::{StateAnswer, StateQuery};
use tidegate_engine::checkpoint::schema::parse_key;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::{OperatorId, TaskId};
use tidegate_engine::job::StateView;
use tidegate_engine::saved_state::Rows;
use tokio::sync::OnceCell;

const JOBS: &str = "/tidegate/v1/jobs/";

const DEFAULT_ENTRIES: usize = 100;
const MAX_ENTRIES: usize = 1000;

/// A state of a running job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StateDescription {
    /// The uid of its operator.
    pub operator: String,
    /// Its name.
    pub state: String,
    /// The type of its keys; `null` for a list.
    pub key: Option<String>,
    /// The type of its values.
    pub value: String,
    /// The name of its operator.
    #[serde(default)]
    pub operator_name: String,
    /// The columns of its key, in SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_columns: Vec<String>,
    /// The columns of its table, in SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
}

/// Entries of a state, as they are now.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StateEntries {
    /// The newest complete checkpoint. A failure may undo what came after it.
    pub checkpoint: Option<u64>,
    /// Objects with `key` and `value`, and with the times of a window.
    #[cfg_attr(
        feature = "schema",
        schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>")
    )]
    pub entries: Vec<Box<RawValue>>,
    /// The entries as rows with the state's `columns`, in SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub table: Vec<Vec<String>>,
    /// `true` if entries were left out.
    pub more: bool,
}

/// The states of the job, once its subtasks have named them.
#[derive(Default)]
pub(super) struct KnownStates(OnceCell<Vec<KnownState>>);

struct KnownState {
    description: StateDescription,
    task: TaskId,
    rows: Rows,
    view: Option<Arc<dyn StateView>>,
    /// The places of the columns in its stored rows.
    places: Vec<Vec<usize>>,
}

impl KnownState {
    /// Checks a key that a user has typed. A state of SQL takes plain values as well as their stored form.
    fn key_as_json(&self, typed: String) -> Result<String> {
        let parsed = parse_key(&typed, self.rows.key_shape()?);
        match (parsed, &self.view) {
            (Ok(_), None) => Ok(typed),
            (Ok(_), Some(_)) if typed.starts_with(['{', '[', '"']) => Ok(typed),
            (_, Some(view)) => view.key_as_json(&typed),
            (Err(error), None) => Err(error.into()),
        }
    }

    /// Returns the first `limit` entries of the subtasks' answers.
    fn entries(&self, answers: &[StateAnswer], limit: usize) -> Result<StateEntries> {
        let stored = answers.iter().flat_map(|answer| &answer.entries);
        let entries = rows_of(answers, &self.rows, limit)?;

        let mut table = Vec::new();
        if let Some(view) = &self.view {
            for entry in stored.clone().take(limit) {
                let mut row = Vec::new();
                self.rows
                    .entry_type()
                    .each(entry, &mut |raw| self.rows.write_row(raw, &mut row))?;
                table.extend(view.rows(&row, &self.places)?);
            }
        }

        // One key of a join may have any number of rows.
        let more = answers.iter().any(|answer| answer.has_more)
            || stored.count() > limit
            || table.len() > MAX_ENTRIES;
        table.truncate(MAX_ENTRIES);
        Ok(StateEntries { checkpoint: None, entries, table, more })
    }
}

impl KnownStates {
    /// Returns the states, or the response that refuses a request for them.
    async fn get(
        &self,
        job: &str,
        telemetry: &Telemetry,
        access: &Access,
    ) -> Result<&[KnownState], HttpResponse> {
        check_job(job, telemetry)?;
        access.check_shows("state")?;

        let states = self
            .0
            .get_or_try_init(|| async { ask_for_states(telemetry).await.ok_or_else(unavailable) });
        Ok(states.await?)
    }
}

async fn ask_for_states(telemetry: &Telemetry) -> Option<Vec<KnownState>> {
    let job = &telemetry.job;
    let parameters = job.saved_parameters(None);
    let mut states = Vec::new();

    for task in job.task_ids() {
        // The first subtask has all operators of its task.
        let answer = telemetry.live.state().ask(task, 1, StateQuery::Types).await?.pop()?;

        for (operator, state, entry_type) in answer.types {
            let value = entry_type.value.to_string();
            let rows = Rows::new(entry_type, parameters.get(&operator));
            let key = rows.key_shape().ok().map(ToString::to_string);

            let places = answer.places.iter().filter(|(uid, _)| *uid == operator);
            let places = places.map(|(_, places)| places.clone()).collect();
            let id =
                (0..job.operators.len() as u32).map(OperatorId).find(|id| job.uid(*id) == operator);
            let view =
                id.and_then(|id| job.views().states.get(&id)).filter(|view| view.state() == state);

            let description = StateDescription {
                operator_name: id
                    .map_or(&operator, |id| &job.operators[id.0 as usize].name)
                    .clone(),
                key_columns: view.map(|view| view.key_columns()).unwrap_or_default(),
                columns: view.map(|view| view.columns()).unwrap_or_default(),
                operator,
                state,
                key,
                value,
            };
            states.push(KnownState { description, task, rows, view: view.cloned(), places });
        }
    }
    Some(states)
}

fn unavailable() -> HttpResponse {
    HttpResponse::ServiceUnavailable()
        .insert_header((header::RETRY_AFTER, 1))
        .body("could not read the state: a subtask is starting, has ended, or waits for room for its output; try again\n")
}

pub(super) async fn list(
    job: Path<String>,
    known: Data<KnownStates>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> HttpResponse {
    match known.get(&job, &telemetry, &access).await {
        Ok(states) => HttpResponse::Ok()
            .json(states.iter().map(|state| &state.description).collect::<Vec<_>>()),
        Err(refusal) => refusal,
    }
}

/// Returns the route `/tidegate/v1/jobs/{job}/state/{uid}/{name}`. With that pattern, the router's regular expressions would
/// cost more than all the rest of a query.
pub(super) fn entries_route() -> Scope {
    let has_names = fn_guard(|request| names_in(request.head().uri.path()).is_some());
    let jobs = web::scope(JOBS.trim_end_matches('/'));
    jobs.guard(Get()).guard(has_names).default_service(web::to(entries))
}

/// Returns the job, the operator and the state that a path names, still escaped. It may begin with an application's scope.
fn names_in(path: &str) -> Option<[&str; 3]> {
    let mut segments = path.rsplit_once(JOBS)?.1.split('/');
    match std::array::from_fn(|_| segments.next()) {
        [Some(job), Some("state"), Some(uid), Some(name), None] => Some([job, uid, name]),
        _ => None,
    }
}

async fn entries(
    request: HttpRequest,
    Query(Selection { key, limit }): Query<Selection>,
    known: Data<KnownStates>,
    telemetry: Data<Telemetry>,
    access: Data<Access>,
) -> HttpResponse {
    let names = names_in(request.path()).unwrap_or_default();
    let [job, uid, name] =
        names.map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned());
    let states = match known.get(&job, &telemetry, &access).await {
        Ok(states) => states,
        Err(refusal) => return refusal,
    };
    let Some(state) = states
        .iter()
        .find(|known| known.description.operator == uid && known.description.state == name)
    else {
        return text(
            HttpResponse::NotFound(),
            format_args!("state '{uid}/{name}' not found; /tidegate/v1/jobs/{job}/state lists all"),
        );
    };

    let key = match key.map(|typed| state.key_as_json(typed)).transpose() {
        Ok(key) => key,
        Err(error) => return text(HttpResponse::BadRequest(), error),
    };

    // Read first: the answer may be newer than this checkpoint, but never older.
    let checkpoint = telemetry.checkpoints.recovery_point();
    let limit =
        limit.unwrap_or(if key.is_some() { MAX_ENTRIES } else { DEFAULT_ENTRIES }).min(MAX_ENTRIES);
    let subtasks = telemetry.job.tasks[state.task.0 as usize].parallelism;
    let query = StateQuery::Entries { uid, state: name, key, limit };
    let Some(answers) = telemetry.live.state().ask(state.task, subtasks, query).await else {
        return unavailable();
    };

    match state.entries(&answers, limit) {
        Ok(entries) => HttpResponse::Ok().json(StateEntries { checkpoint, ..entries }),
        Err(error) => text(HttpResponse::BadRequest(), error),
    }
}

/// Such messages repeat parts of the request, which a browser must not treat as markup.
fn text(mut response: HttpResponseBuilder, message: impl Display) -> HttpResponse {
    response.content_type("text/plain; charset=utf-8").body(format!("{message}\n"))
}

fn rows_of(answers: &[StateAnswer], rows: &Rows, limit: usize) -> Result<Vec<Box<RawValue>>> {
    if let Some(problem) = answers.iter().find_map(|answer| answer.problem.as_ref()) {
        return Err(Error::user(problem));
    }

    let entries = answers.iter().flat_map(|answer| &answer.entries).take(limit);
    entries
        .map(|stored| {
            let mut json = Vec::new();
            rows.entry_type().each(stored, &mut |entry| rows.write_json(entry, &mut json))?;
            serde_json::from_slice(&json).map_err(Error::internal)
        })
        .collect()
}
