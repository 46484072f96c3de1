//! A job that can run: its graph, and the code that builds subtasks, checks options and recovers sinks.
//!
//! A job takes three forms. The fluent API, or a graph by hand, writes a [`GraphBuilder`]. Validation turns it into a
//! [`Job`], in which every parallelism is known. The runner makes a deployment of that.

mod builder;
mod parts;
mod resumption;
mod views;

pub use builder::{GraphBuilder, GraphRef};
pub(crate) use builder::{GraphId, Output, Owner};
pub use parts::MatchedParts;
pub use views::{LetterChoice, LetterStore, StateView, Views};

use crate::build::{Begun, BuildContext};
use crate::channel::{EdgeId, Wire};
use crate::checkpoint::{RestoredJob, SavedParameters};
use crate::copies::Copies;
use crate::error::{Error, Result};
use crate::graph::{JobGraph, OperatorId, Plan, SOURCE_KIND, TaskId};
use crate::lineage::Lineage;
use crate::sink::{JobRun, LockContext, OutputLock};
use crate::source::SourceHandle;
use crate::stage::Head;
use parts::Part;
use resumption::Resumption;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// Builds the chain of one subtask.
pub type Factory = Arc<dyn Fn(&mut BuildContext) -> Result<Box<dyn Head>> + Send + Sync>;

/// Prepares a source or sink for an attempt. Called once in each attempt, before its subtasks are built. A sink commits
/// the output that the restored checkpoint covers, and removes output that no checkpoint covers.
pub type Recovery = Arc<dyn Fn(&JobGraph, Option<&RestoredJob>) -> Result<Vec<u8>> + Send + Sync>;

/// Locks the output of a sink for one run of the job.
pub type Locking = Arc<dyn Fn(&LockContext<'_>) -> Result<Option<OutputLock>> + Send + Sync>;

/// A check that runs before the job starts.
pub type Check = Arc<dyn Fn() -> Result + Send + Sync>;

/// The kind of an operator that needs the files of its region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegionBound {
    Source,
    Sink,
}

/// A validated job: its graph, and the code that runs it.
#[derive(Clone)]
pub struct Job {
    graph: Arc<JobGraph>,
    /// The warnings of the validation.
    warnings: Vec<String>,
    /// The lineage of each operator's input, by [`OperatorId`].
    input_lineages: Arc<[Lineage]>,
    /// Builders of each task's chains, by [`TaskId`].
    factories: Vec<Factory>,
    checks: Vec<(OperatorId, Check)>,
    locks: Vec<(OperatorId, Locking)>,
    recoveries: Vec<(OperatorId, Recovery)>,
    wires: Arc<HashMap<EdgeId, &'static dyn Wire>>,
    local: Vec<(OperatorId, &'static str)>,
    bound: Vec<(OperatorId, RegionBound)>,
    has_exclusive_source: bool,
    source_handles: Vec<(OperatorId, SourceHandle)>,
    resumption: Resumption,
    parts: Vec<Part>,
    views: Arc<Views>,
    copies: Arc<Copies>,
    max_dead_letters: Option<u64>,
    /// The job as an earlier version has planned it, if that differs.
    earlier_plan: Option<Box<Job>>,
    is_earlier_plan: bool,
}

impl Deref for Job {
    type Target = JobGraph;

    fn deref(&self) -> &JobGraph {
        &self.graph
    }
}

impl Job {
    /// Returns the graph.
    pub fn graph(&self) -> &Arc<JobGraph> {
        &self.graph
    }

    /// Returns one line for each part of the job that runs, but probably not as it was meant to.
    pub fn warnings(&self) -> Vec<String> {
        [self.graph.warnings(), self.warnings.clone()].concat()
    }

    /// Returns the plan, for printing.
    pub fn plan(&self) -> Plan {
        Plan { warnings: self.warnings(), ..self.graph.plan() }
    }

    /// Returns the knowledge with which a dashboard shows the job.
    #[doc(hidden)]
    pub fn views(&self) -> &Views {
        &self.views
    }

    /// Builds the chain of one subtask of a task.
    pub fn build(&self, task: TaskId, context: &mut BuildContext) -> Result<Box<dyn Head>> {
        context.task = Some(task);
        context.copies = self.copies.clone();
        context.input_lineages = self.input_lineages.clone();
        let head = (self.factories[task.0 as usize])(context)?;
        context.check_sides().map(|()| head)
    }

    /// Runs the checks of all sources and sinks. Returns the first error, with its operator's name.
    pub fn check(&self) -> Result {
        for (operator, check) in &self.checks {
            check().map_err(|error| error.at(&self.operators[operator.0 as usize].name))?;
        }
        Ok(())
    }

    /// Returns the parameters of all operators by uid, for the metadata of the checkpoints that follow a restored one.
    #[doc(hidden)]
    pub fn saved_parameters(
        &self,
        restored: Option<&RestoredJob>,
    ) -> BTreeMap<String, SavedParameters> {
        let mut saved = self.resumption.to_saved(&self.graph, restored);
        parts::record_full_ids(&self.parts, &self.graph, &mut saved);
        saved
    }

    /// Finds the saved state of the operators to which users give no id. All else expects a checkpoint that is
    /// [renamed](RestoredJob::renamed) accordingly.
    #[doc(hidden)]
    pub fn match_parts(&self, restored: &RestoredJob) -> MatchedParts {
        if self.parts.is_empty() {
            return MatchedParts::default();
        }
        parts::match_parts(&self.parts, &self.graph, restored)
    }

    /// Describes the results that a job without conflicts drops, or starts late, if it resumes from a checkpoint.
    #[doc(hidden)]
    pub fn find_notices(&self, restored: &RestoredJob) -> Vec<String> {
        (0..self.operators.len() as u32)
            .map(OperatorId)
            .flat_map(|operator| self.resumption.find_notices(&self.graph, operator, restored))
            .collect()
    }

    /// Describes each operator, source and sink that would misread its state in a checkpoint. Changes nothing outside.
    #[doc(hidden)]
    pub fn find_conflicts(&self, restored: &RestoredJob) -> Vec<String> {
        (0..self.operators.len() as u32)
            .map(OperatorId)
            .filter_map(|operator| self.resumption.find_conflict(&self.graph, operator, restored))
            .collect()
    }

    /// Adds another plan of the same job, for state that was saved with that.
    #[doc(hidden)]
    #[must_use]
    pub fn with_earlier_plan(self, earlier: Job) -> Self {
        Job { earlier_plan: Some(Box::new(Job { is_earlier_plan: true, ..earlier })), ..self }
    }

    #[doc(hidden)]
    pub fn earlier_plan(&self) -> Option<&Job> {
        self.earlier_plan.as_deref()
    }

    #[doc(hidden)]
    pub fn is_earlier_plan(&self) -> bool {
        self.is_earlier_plan
    }

    /// Returns `true` if fewer operators of its earlier plan have other parameters in a checkpoint. In a tie, the plan
    /// of which the checkpoint knows more operators wins.
    #[doc(hidden)]
    pub fn needs_earlier_plan(&self, restored: &RestoredJob) -> bool {
        let misfits = |job: &Job| job.resumption.count_misfits(&job.graph, restored);
        let known = |job: &Job| {
            let uids = job.operators.iter().filter_map(|operator| operator.uid.as_deref());
            uids.filter(|uid| restored.parameters_of(uid).is_some()).count()
        };
        let distance = |job| (misfits(job), std::cmp::Reverse(known(job)));
        self.earlier_plan().is_some_and(|earlier| distance(earlier) < distance(self))
    }

    /// Locks the outputs of all sinks for one run of the job, or none of them.
    pub fn lock_outputs(&self, run: &JobRun) -> Result<Vec<OutputLock>> {
        self.lock_outputs_with(run, false)
    }

    /// Locks the outputs like [`Job::lock_outputs`], and sets [`LockContext::misses_checkpoint`].
    #[doc(hidden)]
    pub fn lock_outputs_with(
        &self,
        run: &JobRun,
        misses_checkpoint: bool,
    ) -> Result<Vec<OutputLock>> {
        // An error drops these locks and so releases the outputs again.
        let mut locked = Vec::new();
        for (operator, lock) in &self.locks {
            let name = &self.operators[operator.0 as usize].name;
            // The source of a mirror has its own rules for a copy that isn't empty.
            let is_mirror = self.copies.mirror(*operator).is_some();
            let context = LockContext::new(&self.graph, *operator, run)
                .missing_checkpoint(misses_checkpoint && !is_mirror)
                .of_mirror(is_mirror);
            locked.extend(lock(&context).map_err(|error| error.at(name))?);
        }
        Ok(locked)
    }

    /// Prepares all sources and sinks for an attempt, and returns their results. `from` is the restored checkpoint;
    /// `None` if the attempt starts from scratch.
    pub fn recover(&self, from: Option<&RestoredJob>) -> Result<Begun> {
        let all: Vec<TaskId> = self.task_ids().collect();
        self.recover_tasks(&all, from)
    }

    /// Prepares the sources and sinks of some tasks, like [`Job::recover`].
    pub fn recover_tasks(&self, tasks: &[TaskId], from: Option<&RestoredJob>) -> Result<Begun> {
        self.recover_operators(|operator| tasks.contains(&self.task_of(operator)), from)
    }

    fn task_of(&self, operator: OperatorId) -> TaskId {
        self.vertices[self.vertex_of(operator).0 as usize].task
    }

    /// Returns the handles that the sources of some tasks have for the runner.
    #[doc(hidden)]
    pub fn source_handles(&self, tasks: &[TaskId]) -> impl Iterator<Item = &SourceHandle> {
        let chosen =
            self.source_handles.iter().filter(|(source, _)| tasks.contains(&self.task_of(*source)));
        chosen.map(|(_, handle)| handle)
    }

    /// Prepares the sources alone, for a trial run: the output belongs to another run.
    pub fn begin_sources(&self) -> Result<Begun> {
        let is_source =
            |operator: OperatorId| self.operators[operator.0 as usize].kind == SOURCE_KIND;
        self.recover_operators(is_source, None)
    }

    fn recover_operators(
        &self,
        is_chosen: impl Fn(OperatorId) -> bool,
        from: Option<&RestoredJob>,
    ) -> Result<Begun> {
        let mut begun = Begun::default();
        for (operator, recover) in self.recoveries.iter().filter(|(id, _)| is_chosen(*id)) {
            let name = &self.operators[operator.0 as usize].name;
            let found = recover(&self.graph, from).map_err(|error| error.at(name))?;
            begun.insert(*operator, found);
        }
        Ok(begun)
    }

    /// Returns the encoding of an edge's batches.
    pub fn wire(&self, edge: EdgeId) -> Result<&'static dyn Wire> {
        self.wires
            .get(&edge)
            .copied()
            .ok_or_else(|| Error::internal(format_args!("edge {edge:?} has no encoding")))
    }

    /// Returns `true` if a second run may read the sources while the present one does.
    #[doc(hidden)]
    pub fn allows_trial(&self) -> bool {
        // A trial would take the records of a source without replay away from the present run.
        self.forgetful.is_empty() && !self.has_exclusive_source
    }

    /// Returns the number of records that the job may reject; `None` without a limit.
    #[doc(hidden)]
    pub fn max_dead_letters(&self) -> Option<u64> {
        self.max_dead_letters
    }

    /// Returns `true` if a sink applies the changes of a source that follows tables. That takes checkpoints.
    #[doc(hidden)]
    pub fn has_mirror(&self) -> bool {
        self.copies.has_mirror()
    }

    /// Tells the sources that the job's checkpoints end with its process.
    #[doc(hidden)]
    pub fn with_volatile_checkpoints(mut self) -> Self {
        Arc::make_mut(&mut self.copies).has_volatile_checkpoints = true;
        self
    }

    /// Describes the first operator that keeps the job in its region, such as `sink 'totals' writes files`.
    #[doc(hidden)]
    pub fn region_bound(&self) -> Option<String> {
        let (operator, kind) = self.bound.iter().min_by_key(|(operator, _)| operator.0)?;
        let name = &self.operators[operator.0 as usize].name;
        Some(match kind {
            RegionBound::Source => format!("source '{name}' reads local data"),
            RegionBound::Sink => format!("sink '{name}' writes files"),
        })
    }

    /// Fails if an operator can't run in another process than this one, or if records can't go there.
    pub fn check_distributed(&self) -> Result {
        let at = |error: Error, operator: OperatorId| {
            error.at(&self.operators[operator.0 as usize].name)
        };

        if let Some((operator, instead)) = self.local.first() {
            let error = Error::user(format_args!(
                "it works only in the process that started the job; {instead}, or run the job without --workers and --jobmanager"
            ));
            return Err(at(error, *operator));
        }

        for (edge, wire) in self.wires.iter() {
            let (from, _) = self.ends(*edge);
            let last = self.vertices[from.0 as usize].operators.last();
            wire.check().map_err(|error| last.map_or(error.clone(), |last| at(error, *last)))?;
        }
        Ok(())
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("graph", &self.graph).finish_non_exhaustive()
    }
}

/// All problems of a graph, each with its operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the job '{job}' can't run:{}", list(.problems))]
pub struct GraphError {
    /// The job's name.
    pub job: String,
    /// One line for each problem.
    pub problems: Vec<String>,
}

impl From<GraphError> for Error {
    fn from(error: GraphError) -> Self {
        Error::user(error)
    }
}

fn list(problems: &[String]) -> String {
    if let [only] = problems {
        return format!(" {only}");
    }
    problems.iter().map(|p| format!("\n  - {p}")).collect()
}
