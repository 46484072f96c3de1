//! The ends of streams.

use super::partition::set_parallelism;
use super::stream::{DataStream, GraphPosition};
use super::upstream::{StageFactory, Upstream};
use crate::build::BuildContext;
use crate::checkpoint::{RestoredJob, StateParameters};
use crate::copies::Role;
use crate::error::{Error, Result};
use crate::graph::{JobGraph, OperatorId, SINK_KIND};
use crate::job::{GraphRef, RegionBound};
use crate::sink::{RecoveryContext, Sink, SinkStage, SinkWriter, committables};
use std::sync::Arc;

/// The sink at the end of a stream, to name it or to set its parallelism; made by [`DataStream::sink`].
pub struct SinkHandle {
    graph: GraphRef,
    position: GraphPosition,
}

/// Adds the sink's checks, its lock and its recovery to the graph. Returns the factory of its stage.
pub(super) fn enter_sink<T: Send + 'static, S: Sink<T>>(
    graph: &GraphRef,
    operator: OperatorId,
    sink: S,
) -> impl StageFactory<SinkStage<T, S::Writer>> + use<T, S> {
    let sink = Arc::new(sink);
    let checked = sink.clone();
    let locked = sink.clone();
    let recovered = sink.clone();
    let described = sink.clone();

    graph.edit(|g| {
        if let Some(instead) = checked.local_only() {
            g.set_local(operator, instead);
        }
        if checked.is_region_bound() {
            g.set_region_bound(operator, RegionBound::Sink);
        }
        if !described.keeps_dead_letters() {
            g.copies
                .roles
                .insert(operator, Role::Writes(Arc::new(move |begun| described.mirror(begun))));
        }
        g.resumption.add_parameters(operator, checked.state_parameters());
        g.add_check(operator, Arc::new(move || checked.check()));

        g.add_lock(operator, Arc::new(move |context| locked.lock(context)));

        let recover = move |job: &JobGraph, from: Option<&RestoredJob>| {
            let context = RecoveryContext::new(job, operator, from);
            recovered.recover_in(&context, context.committables()?)
        };
        g.add_recovery(operator, Arc::new(recover));
    });

    move |cx: &mut BuildContext| {
        let name = cx.name(operator);
        // A task runs as many subtasks as its widest vertex, so this one may have no writer. A rehearsal has none.
        let writes = cx.has_subtask(operator) && cx.participant.rehearsal().is_none();
        let mut writer = if writes {
            Some(sink.open(&mut cx.open(operator)).map_err(|error| error.at(&name))?)
        } else {
            None
        };
        if writer.as_mut().is_some_and(|writer| writer.two_phase().is_none()) {
            check_nothing_waits(cx, operator).map_err(|error| error.at(&name))?;
        }

        let stats = if sink.keeps_dead_letters() { Arc::default() } else { cx.stats_of(operator) };
        let stage = SinkStage::<T, S::Writer>::new(writer, name, stats);
        stage.participate(cx.participant.clone(), cx.identity(operator))
    }
}

/// Fails if the checkpoint holds uncommitted output of a sink that no longer has a two-phase commit. Earlier versions
/// and custom sinks save no parameters that would reveal this change.
fn check_nothing_waits(cx: &BuildContext, sink: OperatorId) -> Result {
    let Some(restored) = cx.participant.restored() else {
        return Ok(());
    };
    // Without checkpoints, sinks commit restored output although their writers have no second phase.
    if cx.job.settings.checkpoints.is_none() {
        return Ok(());
    }
    if restored.allows_non_restored_state() || committables(restored, &cx.job.uid(sink))?.is_empty()
    {
        return Ok(());
    }

    Err(Error::user(format_args!(
        "could not resume from checkpoint {}: it holds output that this sink can't commit; keep the earlier sink, or drop the \
         output with --allow-non-restored-state",
        restored.id
    )))
}

impl<T: Send + 'static, U: Upstream<Out = T>> DataStream<T, U> {
    /// Ends the stream in a sink.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let kept = Collect::new();
    /// env.source("words", Values::new(["tide", "gate"])).map(str::len).sink("lengths", kept.clone());
    /// env.execute("word lengths")?;
    /// assert_eq!(kept.values(), [4, 4]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn sink<S: Sink<T>>(mut self, name: &str, sink: S) -> SinkHandle {
        let operator = self.enter(name, SINK_KIND);
        let DataStream { graph, up, position } = self;
        let make = enter_sink(&graph, operator, sink);
        up.attach(&graph, make);
        SinkHandle { graph, position }
    }
}

impl SinkHandle {
    /// Returns the sink's operator.
    #[doc(hidden)]
    pub fn operator(&self) -> OperatorId {
        self.position.operator
    }

    /// Leaves the sink out of plans, and out of the name of its vertex.
    #[doc(hidden)]
    pub fn hidden(self) -> Self {
        self.graph.edit(|g| g.operator_mut(self.position.operator).is_hidden = true);
        self
    }

    /// Adds parameters that the sink itself can't know, such as the meaning of a function that it was given.
    #[doc(hidden)]
    pub fn with_parameters(self, more: StateParameters) -> Self {
        let operator = self.position.operator;
        self.graph.edit(|g| {
            let all = g.resumption.parameters_of(operator).and(more);
            g.resumption.add_parameters(operator, all);
        });
        self
    }

    /// Names the sink in plans, metrics and messages; replaces the name given to [`DataStream::sink`].
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("orders", Values::new([1, 2])).sink("out", Collect::new()).name("invoices");
    /// assert_eq!(env.execute("billing")?.records_out("invoices"), 2);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn name(self, name: &str) -> Self {
        self.graph.edit(|g| name.clone_into(&mut g.operator_mut(self.position.operator).name));
        self
    }

    /// Gives the sink a stable id. By it, the sink finds its state in a checkpoint even after the job was changed.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("orders", Values::new([1, 2])).sink("out", Collect::new()).uid("invoices");
    /// let job = env.graph("billing")?;
    /// assert_eq!(job.operators[1].uid.as_deref(), Some("invoices"));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn uid(self, uid: &str) -> Self {
        self.graph.edit(|g| g.operator_mut(self.position.operator).uid = Some(uid.to_owned()));
        self
    }

    /// Sets the number of subtasks of the sink. That takes an exchange before it, such as
    /// [`rebalance`](DataStream::rebalance) or [`global`](DataStream::global); see [`DataStream::parallelism`].
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// // Two subtasks read, one writes: the output is a single file.
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let env = StreamEnv::with_parallelism(2);
    /// env.source("words", Values::new(["tide", "gate"]))
    ///     .map(str::to_owned)
    ///     .global()
    ///     .sink("file", FileSink::lines(folder.path()))
    ///     .parallelism(1);
    /// env.execute("one file")?;
    /// assert_eq!(std::fs::read_dir(folder.path())?.count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn parallelism(mut self, parallelism: u32) -> Self {
        set_parallelism(&self.graph, &mut self.position, parallelism);
        self
    }
}
