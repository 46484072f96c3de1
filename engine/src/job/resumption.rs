//! Decides if a job can resume from a checkpoint that another program, or one with other arguments, has taken.

use crate::checkpoint::{Effect, RestoredJob, SPLITS, SavedParameters, StateParameters};
use crate::error::Result;
use crate::graph::{JobGraph, OperatorId, SINK_KIND};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// [`Source::check_splits`](crate::source::Source::check_splits) of one source.
pub(crate) type SplitCheck = Arc<dyn Fn(&[Vec<u8>], bool) -> Result + Send + Sync>;

/// The demands of a job's operators on the state from which they resume.
#[derive(Clone, Default)]
pub(crate) struct Resumption {
    parameters: HashMap<OperatorId, StateParameters>,
    split_checks: HashMap<OperatorId, SplitCheck>,
}

impl Resumption {
    /// Returns the parameters of an operator so far.
    pub fn parameters_of(&self, operator: OperatorId) -> StateParameters {
        self.parameters.get(&operator).cloned().unwrap_or_default()
    }

    /// Adds parameters of an operator. An adapter may share its id.
    pub fn add_parameters(&mut self, operator: OperatorId, parameters: StateParameters) {
        if !parameters.to_saved().is_empty() {
            self.parameters.insert(operator, parameters);
        }
    }

    pub fn add_split_check(&mut self, source: OperatorId, check: SplitCheck) {
        self.split_checks.insert(source, check);
    }

    pub(super) fn to_saved(
        &self,
        graph: &JobGraph,
        restored: Option<&RestoredJob>,
    ) -> BTreeMap<String, SavedParameters> {
        let mut all = BTreeMap::new();
        for (operator, parameters) in &self.parameters {
            let uid = graph.uid(*operator);
            let saved = match restored.and_then(|job| job.parameters_of(&uid)) {
                Some(earlier) => parameters.to_saved_after(earlier),
                None => parameters.to_saved(),
            };
            all.insert(uid, saved);
        }
        all
    }

    pub(super) fn count_misfits(&self, graph: &JobGraph, restored: &RestoredJob) -> usize {
        let all = self.parameters.iter();
        all.filter(|(operator, present)| {
            !restored.differences(&graph.uid(**operator), present).is_empty()
        })
        .count()
    }

    /// Describes what an operator that resumes does differently from the one that saved its state.
    pub(super) fn find_notices(
        &self,
        graph: &JobGraph,
        operator: OperatorId,
        restored: &RestoredJob,
    ) -> Vec<String> {
        let Some(parameters) = self.parameters.get(&operator) else { return Vec::new() };
        let uid = graph.uid(operator);
        if restored.drops_state_of(&uid, parameters) {
            let differences = restored.differences(&uid, parameters).join(", ");
            return vec![format!("'{uid}' drops its state and starts empty: {differences}")];
        }

        let describe =
            |(Effect::Notice(what) | Effect::Loss { what, .. })| format!("'{uid}' {what}");
        parameters.effects(restored).into_iter().map(describe).collect()
    }

    /// Describes why an operator can't resume from its saved state, with the way out.
    pub(super) fn find_conflict(
        &self,
        graph: &JobGraph,
        operator: OperatorId,
        restored: &RestoredJob,
    ) -> Option<String> {
        let uid = graph.uid(operator);
        let parameters = self.parameters_of(operator);
        if restored.drops_state_of(&uid, &parameters) {
            return None;
        }
        if !restored.has_state_of(&uid) {
            return find_loss(&uid, &parameters, restored);
        }

        let differences = restored.differences(&uid, &parameters).join(", ");
        if !differences.is_empty() {
            let way_out = if graph.operators[operator.0 as usize].kind == SINK_KIND {
                "the checkpoint holds output for the earlier sink; keep that sink, or stop the earlier program, which commits \
                 the output, and resume with another uid for the sink and --allow-non-restored-state"
            } else if parameters.is_auxiliary() {
                "change that back, start a new job, or drop its state with --allow-non-restored-state, which corrects no earlier result"
            } else {
                "change that back, or drop its state: give it another uid, and add --allow-non-restored-state"
            };
            return Some(format!("'{uid}': {differences}; {way_out}"));
        }

        let Some(check) = self.split_checks.get(&operator) else {
            return find_loss(&uid, &parameters, restored);
        };
        let splits: Vec<_> =
            restored.all_elements(&uid, SPLITS).into_iter().map(<[u8]>::to_vec).collect();
        let error = check(&splits, restored.allows_non_restored_state()).err()?;
        Some(format!("'{uid}': {error}"))
    }
}

/// Describes the losses of an operator that the user has not allowed.
fn find_loss(uid: &str, parameters: &StateParameters, restored: &RestoredJob) -> Option<String> {
    if restored.allows_non_restored_state() {
        return None;
    }

    let describe = |effect| match effect {
        Effect::Loss { what, way_out } => Some(format!(
            "'{uid}' {what}; {way_out}, or accept this with --allow-non-restored-state"
        )),
        Effect::Notice(_) => None,
    };
    let losses: Vec<String> =
        parameters.effects(restored).into_iter().filter_map(describe).collect();
    (!losses.is_empty()).then(|| losses.join(". "))
}
