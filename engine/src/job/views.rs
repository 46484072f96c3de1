//! The knowledge with which a dashboard shows a job in its author's terms. No result depends on it.

use crate::channel::EdgeId;
use crate::error::Result;
use crate::graph::OperatorId;
use crate::observe::{RecordView, Rejections};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The views of one job.
#[derive(Clone, Default)]
pub struct Views {
    /// The SQL scripts that define it, without their secrets.
    pub scripts: Vec<String>,
    /// The output of `EXPLAIN` for each of them.
    pub explanations: Vec<String>,
    /// Phrases of advice for Rust, each with its replacement.
    pub advice: &'static [(&'static str, &'static str)],
    /// The views of the records that operators emit. Each also holds for later operators of the same vertex.
    pub records: HashMap<OperatorId, Arc<dyn RecordView>>,
    /// The views of the records on edges. Validation derives them from `records`.
    pub edges: HashMap<EdgeId, Arc<dyn RecordView>>,
    /// The views of the states of operators.
    pub states: HashMap<OperatorId, Arc<dyn StateView>>,
    /// The places from which dead letters can be retried.
    pub letters: Vec<Arc<dyn LetterStore>>,
}

/// Shows one state of an operator as a table.
pub trait StateView: Send + Sync {
    /// Returns the name of that state.
    fn state(&self) -> &str;

    /// Returns the names of the columns of its key.
    fn key_columns(&self) -> Vec<String>;

    /// Returns the names of all columns.
    fn columns(&self) -> Vec<String>;

    /// Returns the JSON of a key that a user has typed.
    fn key_as_json(&self, typed: &str) -> Result<String>;

    /// Returns the rows of an encoded key and value, which the times of a window may follow. `places` has what the operator
    /// has passed to [`StateVisitor::note_places`](crate::checkpoint::StateVisitor::note_places).
    fn rows(&self, entry: &[u8], places: &[Vec<usize>]) -> Result<Vec<Vec<String>>>;
}

/// A choice among the dead letters that wait. Without any field, it has all of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LetterChoice {
    /// The folder that has them.
    pub folder: Option<String>,
    /// The name of their operator.
    pub operator: Option<String>,
    /// The pattern of their reason.
    pub pattern: Option<String>,
    /// The id of a single one.
    pub id: Option<String>,
}

/// Keeps dead letters until somebody retries them. Its methods may block.
pub trait LetterStore: Send + Sync {
    /// Returns its location.
    fn folder(&self) -> String;

    /// Returns the first `limit` letters that wait, by the name of their operator.
    fn waiting(&self, limit: u64) -> Result<BTreeMap<String, Rejections>>;

    /// Marks letters that wait for a retry, and returns their number.
    fn retry(&self, choice: &LetterChoice) -> Result<u64>;
}
