//! The head of a chain that receives records from other tasks: union, connect, joins and hand-built vertices.

use super::channel_state::ChannelStateDescriptor;
use super::gate::Gate;
use super::receiver::{Receive, Receiver};
use super::{ChannelSettings, StreamPartitioner};
use crate::channel::{EdgeId, Record, Signal};
use crate::checkpoint::{Barrier, Notice, Participant};
use crate::clock::Clock;
use crate::error::Result;
use crate::observe::VertexMeter;
use crate::stage::{Accept, Collector, Delivery, Head, Stage, Turn};

/// Receives one or more edges of the same record type.
pub struct GateHead<T, P, D> {
    me: u32,
    active: bool,
    receiver: Receiver<T>,
    partition: P,
    down: D,
    received: VertexMeter,
}

impl<T: Record, P: StreamPartitioner<T>, D> GateHead<T, P, D> {
    /// Creates the receiving end of `edges`, given with their number of producers, in subtask `me` of `consumers`.
    /// `partition` restores the keys of records.
    pub fn new(
        edges: &[(EdgeId, u32)],
        me: u32,
        consumers: u32,
        partition: P,
        settings: ChannelSettings,
        received: VertexMeter,
        down: D,
    ) -> Self {
        // A subtask beyond the consumers' parallelism exists only for later vertices, and receives nothing.
        let active = me < consumers;
        let edges: Vec<_> = edges
            .iter()
            .filter(|_| active)
            .map(|(edge, producers)| (*edge, *producers, settings.shared_by(*producers)))
            .collect();

        GateHead {
            me,
            active,
            receiver: Receiver::new(Gate::new(&edges, None)),
            partition,
            down,
            received,
        }
    }

    /// Joins the subtask's checkpoints. For each edge, `descriptors` tell how its channel state is saved; `None` if it
    /// can't be.
    pub fn participate(
        mut self,
        participant: Participant,
        clock: Clock,
        descriptors: Vec<Option<ChannelStateDescriptor<T>>>,
    ) -> Result<Self> {
        let descriptors = if self.active { descriptors } else { Vec::new() };
        self.receiver.participate(participant, clock, descriptors, &self.partition)?;
        Ok(self)
    }
}

impl<T, P, D> Receive<T, P> for GateHead<T, P, D>
where
    T: Record,
    P: StreamPartitioner<T>,
    D: Collector<P::Local> + Stage,
{
    type Down = D;

    fn ends(&mut self) -> (&mut Receiver<T>, &mut P, &mut D) {
        (&mut self.receiver, &mut self.partition, &mut self.down)
    }

    fn forward(&mut self, signal: Signal) -> Result {
        if let Signal::Barrier(barrier) = signal {
            let Receiver { gate, channel_state } = &mut self.receiver;
            channel_state.start_channel_state(gate, barrier);
        }
        Stage::signal(&mut self.down, signal)
    }

    fn forward_barriers(&mut self) -> Result {
        while let Some(signal) = self.receiver.gate.pop_barrier() {
            self.forward(signal)?;
        }

        let Receiver { gate, channel_state } = &mut self.receiver;
        channel_state.finish_if_complete(gate);
        Ok(())
    }
}

impl<T, P, D> Stage for GateHead<T, P, D>
where
    T: Record,
    P: StreamPartitioner<T>,
    D: Collector<P::Local> + Stage,
{
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        visit(&mut self.down)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        visit(&self.down);
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        let replays = self.replay()?;
        if self.active {
            let gate = &mut self.receiver.gate;
            gate.turn(self.me, turn);
            self.received.publish(gate.records_received, gate.watermark());
        }

        self.down.turn(turn)?;
        // Restored records that are left need another turn, and nothing else asks for one.
        turn.again |= replays && self.down.room();
        Ok(())
    }

    fn deliver(&mut self, edge: EdgeId, delivery: &mut Delivery<'_>) -> Result<bool> {
        match self.receiver.gate.edge_index(edge) {
            Some(index) => self.take_delivery(edge, index, delivery).map(|()| true),
            None => self.down.deliver(edge, delivery),
        }
    }

    fn accepts(&self, edge: EdgeId, from: u32) -> Option<Accept> {
        match self.receiver.gate.edge_index(edge) {
            Some(index) => Some(self.receiver.accepts(index, from, &self.down)),
            None => self.down.accepts(edge, from),
        }
    }

    fn overtake(&mut self, barrier: Barrier) -> Result {
        self.overtake_input(barrier)?;
        self.down.overtake(barrier)
    }

    fn notify(&mut self, notice: Notice) -> Result {
        if let Notice::Aborted { id } = notice {
            self.receiver.abort(id);
            self.forward_barriers()?;
        }
        self.down.notify(notice)
    }

    fn finished(&self) -> bool {
        (!self.active || self.receiver.gate.ended()) && self.down.finished()
    }
}

impl<T, P, D> Head for GateHead<T, P, D>
where
    T: Record,
    P: StreamPartitioner<T>,
    D: Collector<P::Local> + Stage,
{
    fn trigger(&mut self, barrier: Barrier) -> Result {
        self.receiver.gate.announce_barrier(barrier);
        self.forward_barriers()
    }
}
