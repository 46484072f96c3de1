//! Starts a source when another stream has ended, in all of its subtasks and processes.
//!
//! The subtasks of the first stream publish their watermarks in an [alignment group](crate::alignment). Those of the source take no
//! records until all of them are at the end. Nothing is stored: a stream that has ended does so again after a restore.

use crate::alignment::{AlignmentMember, LOOK_INTERVAL};
use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::StateVisitor;
use crate::error::Result;
use crate::graph::{ALIGNED_KIND, JobGraph, OperatorId};
use crate::operator::{Operator, Progress};
use crate::stage::Collector;
use crate::time::Timestamp;

/// Published by an idle subtask: it holds back the next source, but not event time.
const NOT_ENDED: Timestamp = Timestamp(i64::MAX - 1);

/// Returns the reason why a [`Follower`] can't wait for a [`Leader`], if there is one.
pub(crate) fn sequence_problem(
    graph: &JobGraph,
    leader: OperatorId,
    follower: OperatorId,
    not_replayable: &[OperatorId],
) -> Option<String> {
    let mut before = vec![graph.vertex_of(leader)];
    while let Some(edge) = graph
        .edges
        .iter()
        .find(|edge| edge.to.is_some_and(|to| before.contains(&to)) && !before.contains(&edge.from))
    {
        before.push(edge.from);
    }

    let chain = &graph.vertices[graph.vertex_of(follower).0 as usize].operators;
    let problem = if !graph.is_at_source(follower) {
        "the second stream has passed an exchange, so its source can't be held back; call key_by, rebalance or union afterwards"
    } else if before.contains(&graph.vertex_of(follower)) {
        "both streams come from one source, which would wait for itself; give the second one its own source"
    } else if chain.iter().any(|id| graph.operators[id.0 as usize].kind == ALIGNED_KIND) {
        "the second source would hold its alignment group back while it waits; remove its .align(..)"
    } else if graph.settings.checkpoints.is_some()
        && chain.iter().any(|id| not_replayable.contains(id))
    {
        "the second source can't be replayed, so a stop would lose what it has received while it waits; use .union(..)"
    } else {
        return None;
    };
    Some(format!("'followed_by': {problem}"))
}

/// The name of a group, and the membership in it once the operator is open.
pub(crate) struct Membership(String, Option<AlignmentMember>);

impl Membership {
    pub fn new(group: String) -> Self {
        Membership(group, None)
    }

    fn open(&mut self, context: &OpenContext<'_>) {
        self.1 = Some(context.join_sequence(&self.0));
    }

    fn publish(&self, at: Timestamp) {
        self.1.iter().for_each(|member| member.publish(at));
    }
}

impl Clone for Membership {
    fn clone(&self) -> Self {
        Membership::new(self.0.clone())
    }
}

/// The last operator of the first stream.
#[derive(Clone)]
pub(crate) struct Leader(pub Membership);

impl<T: 'static> Operator<T> for Leader {
    type Out = T;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.0.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<T>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        out.collect(at, value)
    }

    fn watermark<C: Collector<T>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        self.0.publish(at);
        Ok(Progress::Forward)
    }

    fn idle<C: Collector<T>>(&mut self, _: &mut C) -> Result {
        self.0.publish(NOT_ENDED);
        Ok(())
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}

/// Holds its source back. Meanwhile it repeats the watermark of the first stream, whose windows would never close otherwise.
#[derive(Clone)]
pub(crate) struct Follower {
    group: Membership,
    next_check: Option<Timestamp>,
    emitted: Timestamp,
    is_idle: bool,
}

impl Follower {
    pub fn new(group: Membership) -> Self {
        Follower { group, next_check: None, emitted: Timestamp::MIN, is_idle: false }
    }

    fn waits(&self) -> bool {
        self.group.1.is_some()
    }
}

impl<T: 'static> Operator<T> for Follower {
    type Out = T;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.group.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<T>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        out.collect(at, value)
    }

    fn watermark<C: Collector<T>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        self.emitted = self.emitted.max(at);
        self.is_idle = false;
        Ok(Progress::Forward)
    }

    fn output_watermark(&self, _: Timestamp) -> Timestamp {
        self.emitted
    }

    fn idle<C: Collector<T>>(&mut self, _: &mut C) -> Result {
        self.is_idle = true;
        Ok(())
    }

    fn turn(&mut self, now: Timestamp) -> Option<Signal> {
        // Until its first turn, it holds the group back itself, because the leaders may not have joined yet.
        self.group.publish(Timestamp::MAX);
        self.next_check = self.waits().then(|| now + LOOK_INTERVAL);

        let least = self.group.1.as_ref()?.least();
        if least == Timestamp::MAX {
            self.group.1 = None;
        }
        if least >= NOT_ENDED || least <= self.emitted || self.is_idle {
            return None;
        }
        self.emitted = least;
        Some(Signal::Watermark(least))
    }

    fn room(&self) -> bool {
        !self.waits()
    }

    fn uses_monotonic_time(&self) -> bool {
        true
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.next_check
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
