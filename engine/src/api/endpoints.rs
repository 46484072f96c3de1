//! Adds the checks, locks and recoveries of sources and sinks to the graph.
//!
//! None of them depends on the type of the records. They are reached through trait objects, so a
//! program compiles this code once instead of once for each stream.

use crate::checkpoint::{RestoredJob, StateParameters};
use crate::copies::{Mirror, Role};
use crate::error::Result;
use crate::graph::{JobGraph, OperatorId};
use crate::job::{GraphRef, RegionBound};
use crate::sink::{LockContext, OutputLock, RecoveryContext, Sink};
use crate::source::Source;
use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;

/// The answers of a source that are known when its job is defined.
pub(super) struct SourceTraits {
    allows_trial: bool,
    follows_tables: bool,
    is_replayable: bool,
    local_only: Option<&'static str>,
    is_region_bound: bool,
    parameters: StateParameters,
}

/// A [`Source`] without its types.
pub(super) trait AnySource: Send + Sync {
    fn traits(&self) -> SourceTraits;
    fn check(&self) -> Result;
    fn check_splits(&self, splits: &[Vec<u8>], may_drop: bool) -> Result;
    fn begin_run(&self) -> Result<Option<Box<dyn Any + Send>>>;
    fn begin(&self) -> Result<Vec<u8>>;
}

impl<S: Source> AnySource for S {
    fn traits(&self) -> SourceTraits {
        SourceTraits {
            allows_trial: self.allows_trial(),
            follows_tables: self.follows_tables(),
            is_replayable: self.replayable(),
            local_only: self.local_only(),
            is_region_bound: self.is_region_bound(),
            parameters: self.state_parameters(),
        }
    }

    fn check(&self) -> Result {
        Source::check(self)
    }

    fn check_splits(&self, splits: &[Vec<u8>], may_drop: bool) -> Result {
        Source::check_splits(self, splits, may_drop)
    }

    fn begin_run(&self) -> Result<Option<Box<dyn Any + Send>>> {
        Source::begin_run(self)
    }

    fn begin(&self) -> Result<Vec<u8>> {
        Source::begin(self)
    }
}

pub(super) fn register_source(graph: &GraphRef, operator: OperatorId, source: Arc<dyn AnySource>) {
    let traits = source.traits();

    graph.edit(|g| {
        g.has_exclusive_source |= !traits.allows_trial;
        if traits.follows_tables {
            g.copies.roles.insert(operator, Role::FollowsTables);
        }
        if !traits.is_replayable {
            g.set_not_replayable(operator);
        }
        if let Some(instead) = traits.local_only {
            g.set_local(operator, instead);
        }
        if traits.is_region_bound {
            g.set_region_bound(operator, RegionBound::Source);
        }

        let resumed = source.clone();
        let check_splits =
            move |splits: &[Vec<u8>], may_drop| resumed.check_splits(splits, may_drop);
        g.resumption.add_split_check(operator, Arc::new(check_splits));
        g.resumption.add_parameters(operator, traits.parameters);

        let runs = source.clone();
        g.add_lock(operator, Arc::new(move |_| runs.begin_run()));
        let begins = source.clone();
        g.add_recovery(operator, Arc::new(move |_, _| begins.begin()));
        g.add_check(operator, Arc::new(move || source.check()));
    });
}

/// The answers of a sink that are known when its job is defined.
pub(super) struct SinkTraits {
    local_only: Option<&'static str>,
    is_region_bound: bool,
    keeps_dead_letters: bool,
    parameters: StateParameters,
}

/// A [`Sink`] without its types.
pub(super) trait AnySink: Send + Sync {
    fn traits(&self) -> SinkTraits;
    fn check(&self) -> Result;
    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>>;
    fn recover(&self, context: &RecoveryContext<'_>) -> Result<Vec<u8>>;
    fn mirror(&self, begun: &[u8]) -> Option<Mirror>;
}

/// A sink with the type of its records, as one sink may accept several.
pub(super) struct SinkOf<T, S> {
    pub(super) sink: S,
    records: PhantomData<fn(T)>,
}

impl<T, S> SinkOf<T, S> {
    pub(super) fn new(sink: S) -> Self {
        SinkOf { sink, records: PhantomData }
    }
}

impl<T, S: Sink<T>> AnySink for SinkOf<T, S> {
    fn traits(&self) -> SinkTraits {
        SinkTraits {
            local_only: self.sink.local_only(),
            is_region_bound: self.sink.is_region_bound(),
            keeps_dead_letters: self.sink.keeps_dead_letters(),
            parameters: self.sink.state_parameters(),
        }
    }

    fn check(&self) -> Result {
        self.sink.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        self.sink.lock(context)
    }

    fn recover(&self, context: &RecoveryContext<'_>) -> Result<Vec<u8>> {
        self.sink.recover_in(context, context.committables()?)
    }

    fn mirror(&self, begun: &[u8]) -> Option<Mirror> {
        self.sink.mirror(begun)
    }
}

pub(super) fn register_sink(graph: &GraphRef, operator: OperatorId, sink: Arc<dyn AnySink>) {
    let traits = sink.traits();

    graph.edit(|g| {
        if let Some(instead) = traits.local_only {
            g.set_local(operator, instead);
        }
        if traits.is_region_bound {
            g.set_region_bound(operator, RegionBound::Sink);
        }
        if !traits.keeps_dead_letters {
            let mirrored = sink.clone();
            let role = Role::Writes(Arc::new(move |begun| mirrored.mirror(begun)));
            g.copies.roles.insert(operator, role);
        }
        g.resumption.add_parameters(operator, traits.parameters);

        let checked = sink.clone();
        g.add_check(operator, Arc::new(move || checked.check()));

        let locked = sink.clone();
        g.add_lock(operator, Arc::new(move |context| locked.lock(context)));

        let recover = move |job: &JobGraph, from: Option<&RestoredJob>| {
            sink.recover(&RecoveryContext::new(job, operator, from))
        };
        g.add_recovery(operator, Arc::new(recover));
    });
}
