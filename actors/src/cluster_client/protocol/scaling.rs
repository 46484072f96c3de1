//! The autoscaler's decisions and status, as the JobManagers store and report them.

use crate::pressure::JobLoad;
use serde::{Deserialize, Serialize};

/// The kinds of decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ScalingAction {
    /// Adds slots or TaskManagers.
    ScaleUp,
    /// Removes slots or TaskManagers.
    ScaleDown,
    /// Returns to the size before a scale-up that had no effect.
    GoBack,
    /// Names another size in a dry run, and changes nothing.
    Advise,
    /// Keeps the size although the job is overloaded.
    Stay,
    /// Records that the previous decision could not be carried out.
    Fail,
}

impl ScalingAction {
    /// Returns `true` if the size changes.
    pub fn is_change(self) -> bool {
        matches!(self, ScalingAction::ScaleUp | ScalingAction::ScaleDown | ScalingAction::GoBack)
    }
}

/// A decision about the slots of a job, or about the number of TaskManagers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScalingDecision {
    /// Time of the decision, in milliseconds since 1970.
    pub at: i64,
    /// The kind of decision.
    pub action: ScalingAction,
    /// The size before it.
    pub from: u32,
    /// The size after it.
    pub to: u32,
    /// The job's load on which it is based.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<JobLoad>,
    /// The decision and its reason, in words.
    pub text: String,
}

/// The autoscaler's orders to a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalingOrder {
    /// The milliseconds over which the master measures the load.
    pub window_ms: u64,
    /// The time and the text of the latest decision, for the job's events.
    pub decision: Option<(i64, String)>,
}

/// The status of the autoscaler.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScalingStatus {
    /// The TaskManagers that the cluster starts itself, in words.
    pub text: String,
    /// The latest decisions about TaskManagers, oldest first.
    pub decisions: Vec<ScalingDecision>,
    /// The jobs that have not ended.
    pub jobs: Vec<JobScaling>,
}

/// The load of a job, and the decisions about its size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobScaling {
    /// The job's id.
    pub id: String,
    /// The job's name.
    pub name: String,
    /// `true` if the autoscaler changes its size, or advises to.
    pub is_enabled: bool,
    /// The slots that it has.
    pub slots: u32,
    /// Its load; `None` until its attempt has run for a whole window.
    pub load: Option<JobLoad>,
    /// The needed cores over the slots.
    pub utilization: Option<f64>,
    /// The result of the latest check, in words.
    pub text: String,
    /// The latest decisions, oldest first.
    pub decisions: Vec<ScalingDecision>,
}
