//! Barriers at the sending ends: aligned ones follow the buffered records, unaligned ones overtake them.
//!
//! In each channel, the oldest `before` sealed batches precede the newest barrier. If that barrier is aligned with a
//! timeout, the snapshot waits until these batches have left or are overtaken after all. If the barrier is unaligned,
//! they are encoded one after the other, each at the latest when it leaves.

use super::{Channel, Outputs};
use crate::channel::{Record, Signal, StreamRecord};
use crate::checkpoint::{AlignmentType, Barrier, CheckpointId};
use crate::error::Result;
use crate::exchange::channel_state::ChannelStateWriter;

impl<T: Record> Outputs<T> {
    /// Adds a barrier after the records pushed so far, or lets it overtake them.
    #[cold]
    pub(super) fn barrier(&mut self, barrier: Barrier) {
        let writer =
            if barrier.alignment == AlignmentType::Aligned { None } else { self.writer.as_mut() };
        let may_overtake = writer.is_some();
        if let Some(writer) = writer {
            writer.begin(barrier);
        }
        self.unaligned = may_overtake && barrier.is_unaligned();
        self.after_end = self.ended;

        for channel in &mut self.channels {
            let open = &mut self.open[channel.to as usize];
            if self.unaligned {
                // The barrier overtakes these records too, and only sealed batches are encoded.
                if !open.records.is_empty() {
                    channel.seal(open, None, 0, &mut self.spare);
                }
                channel.overtaking = Some(barrier);
            } else if !self.ended {
                // Consumers ignore barriers of a channel that has ended.
                let last = Some(Signal::Barrier(barrier));
                channel.seal(open, last, 0, &mut self.spare);
            }

            channel.before = if may_overtake { channel.sealed.len() } else { 0 };
            channel.encoded = 0;
        }
    }

    /// Makes the barrier of a pending checkpoint unaligned: if it has not left yet, it leaves next.
    pub fn overtake(&mut self, barrier: Barrier) {
        let pending = self.writer.as_ref().and_then(ChannelStateWriter::pending_checkpoint);
        if self.unaligned || pending.is_none_or(|pending| pending.id != barrier.id) {
            return;
        }

        self.unaligned = true;
        for channel in &mut self.channels {
            // After the end of input, no barrier was added. A consumer that has not read that end waits for one.
            let mut must_send = self.after_end;
            // The last preceding batch carries the barrier. Without such a batch, the barrier has left.
            if let Some(last) = channel.before.checked_sub(1) {
                let batch = &mut channel.sealed[last];
                if batch.barrier().is_some_and(|queued| queued.id == barrier.id) {
                    batch.signals.pop();
                    must_send = true;
                }
            }
            channel.overtaking = must_send.then_some(barrier);
        }
    }

    /// Aborts checkpoint `id` and all earlier ones.
    pub fn abort(&mut self, id: CheckpointId) {
        if let Some(writer) = &mut self.writer {
            writer.abort(id);
        }

        // Aligned barriers stay in their batches, because consumers ignore those of aborted checkpoints.
        for channel in &mut self.channels {
            channel.overtaking.take_if(|barrier| barrier.id <= id);
        }
    }

    /// Encodes some of the overtaken records, and completes the channel state after the last one. Returns `true` if
    /// there are more.
    #[cold]
    pub(super) fn encode_some(&mut self) -> Result<bool> {
        let Some(writer) = &mut self.writer else {
            return Ok(false);
        };
        if writer.pending_checkpoint().is_none() {
            return Ok(false);
        }

        if !self.unaligned {
            // The barrier is still aligned, so all records before it leave first and none is persisted.
            if self.channels.iter().all(|channel| channel.before == 0) {
                writer.finish();
            }
            return Ok(false);
        }

        let mut budget = writer.budget();
        for channel in &mut self.channels {
            while channel.encoded < channel.before {
                if budget == 0 {
                    return Ok(true);
                }
                let records = &channel.sealed[channel.encoded].records;
                writer.record(records)?;
                budget = budget.saturating_sub(records.len());
                channel.encoded += 1;
            }
        }

        writer.finish();
        Ok(false)
    }
}

impl<T: Record> Channel<T> {
    /// Registers that the oldest sealed batch, which precedes the newest barrier, leaves. If the barrier has overtaken
    /// the batch, its records are persisted.
    #[cold]
    pub(super) fn leaves(
        &mut self,
        records: &[StreamRecord<T>],
        overtaken: bool,
        writer: &mut Option<ChannelStateWriter<T>>,
    ) -> Result {
        self.before -= 1;
        // These records are in the checkpoint already. Saved twice, they would come twice after a restore.
        if self.encoded > 0 {
            self.encoded -= 1;
        } else if overtaken && let Some(writer) = writer {
            writer.record(records)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::{AnyBatch, Batch, EdgeId, Message, Outbox};
    use crate::checkpoint::{
        Identity, Participant, ParticipantSettings, StateData, TaskStateSnapshot,
    };
    use crate::exchange::ChannelSettings;
    use crate::exchange::channel_state::{ChannelStateDescriptor, Repartition, SENT};
    use crate::observe::Sampling;
    use crate::stage::Turn;
    use crate::time::Timestamp;

    /// A message that has left.
    #[derive(Debug, PartialEq)]
    enum Left {
        Records(Vec<u32>, Vec<Signal>),
        Barrier(u64),
    }

    #[derive(Default)]
    struct Sent(Vec<Left>);

    impl Outbox for Sent {
        fn send(&mut self, _edge: EdgeId, _to: u32, message: Message) -> Option<AnyBatch> {
            self.0.push(match message {
                Message::Batch { batch, .. } => {
                    let batch: AnyBatch = batch;
                    let batch = batch.downcast::<Batch<u32>>().expect("of this type");
                    let records = batch.records.iter().map(|record| record.value);
                    Left::Records(records.collect(), batch.signals)
                }
                Message::Barrier { barrier, .. } => Left::Barrier(barrier.id.0),
                Message::Credit { .. } => unreachable!("a sender gives no credit"),
            });
            None
        }
    }

    struct Sender {
        outputs: Outputs<u32>,
        participant: Participant,
    }

    impl Sender {
        /// Creates a sender that has used two of four credits and fills batches of two.
        fn new(encoded_in_a_turn: usize) -> Self {
            Sender::with_batches(encoded_in_a_turn, 2)
        }

        /// Creates such a sender with batches of up to `batch_records`.
        fn with_batches(encoded_in_a_turn: usize, batch_records: u32) -> Self {
            let participant = Participant::new(ParticipantSettings {
                saved_in_a_turn: Some(encoded_in_a_turn),
                ..ParticipantSettings::default()
            });
            let descriptor = ChannelStateDescriptor {
                identity: Identity {
                    uid: "in flight: a -> b".to_owned(),
                    me: 0,
                    parallelism: 2,
                    max_parallelism: 16,
                },
                dealing: Repartition::RoundRobin,
                record: std::marker::PhantomData,
                overtakes: true,
                participant: participant.clone(),
            };
            let settings = ChannelSettings {
                initial_credits: 4,
                batch_records,
                flush_interval_ms: 0,
                ..ChannelSettings::default()
            };
            let outputs = Outputs::new(EdgeId(0), 0, 1..2, 2, settings);
            let outputs =
                outputs.with_state_writer(Some(ChannelStateWriter::new(descriptor, SENT)));
            let mut sender = Sender { outputs, participant };
            sender.push(100..102);
            assert_eq!(sender.turn(), [records(100..102)]);
            sender
        }

        fn push(&mut self, values: std::ops::Range<u32>) {
            for value in values {
                let (at, hash) = (Timestamp(0), 0);
                self.outputs.push(1, StreamRecord { at, hash, value });
            }
        }

        fn barrier(&mut self, passing: AlignmentType) {
            let barrier = Barrier { alignment: passing, ..Barrier::checkpoint(1) };
            self.outputs.signal(Signal::Barrier(barrier));
            self.participant.triggered(barrier);
        }

        fn turn(&mut self) -> Vec<Left> {
            let mut sent = Sent::default();
            let mut turn = Turn::new(Timestamp(0), &mut sent);
            self.outputs.turn(&mut turn, &Sampling::default()).expect("numbers are encoded");
            sent.0
        }

        fn credit(&mut self, records: u32) {
            let window = self.outputs.channels[0].window;
            self.outputs.credit(1, records, window, &mut Vec::new());
        }

        /// Returns the records in the snapshot, once it is complete.
        fn image(&self) -> Option<Vec<u32>> {
            let TaskStateSnapshot { operators, .. } = self.participant.take_snapshot(0)?;
            let states = operators.into_iter().flat_map(|operator| operator.states);
            let elements = states.flat_map(|state| match state.data {
                StateData::Elements(elements) => elements,
                _ => unreachable!("they are dealt out in turns"),
            });
            // After a time and a hash, small numbers take one byte.
            let values = |element: Vec<u8>| -> Vec<u32> {
                element.chunks(17).map(|record| record[16].into()).collect()
            };
            Some(elements.flat_map(values).collect())
        }
    }

    fn records(values: std::ops::Range<u32>) -> Left {
        Left::Records(values.collect(), Vec::new())
    }

    #[test]
    fn an_unaligned_barrier_leaves_first_and_overtaken_records_are_persisted() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..5);
        assert_eq!(sender.turn(), [records(0..2)]);
        sender.barrier(AlignmentType::Unaligned);
        sender.push(5..6);
        assert_eq!(sender.turn(), [Left::Barrier(1)], "there is no credit");
        assert_eq!(sender.image(), Some(vec![2, 3, 4]), "with what was filling");
    }

    #[test]
    fn overtaken_records_are_encoded_once_over_several_turns() {
        let mut sender = Sender::new(1);
        sender.push(0..9);
        sender.barrier(AlignmentType::Unaligned);
        let first = [Left::Barrier(1), records(0..2)];
        assert_eq!(sender.turn(), first, "with the credit that there was");
        assert_eq!(sender.image(), None, "two are encoded, and two that left");
        sender.credit(3);
        // The first batch is encoded already, and a part of the next one.
        assert_eq!(sender.turn(), [records(2..4)]);
        sender.turn();
        sender.turn();
        assert_eq!(sender.image(), Some((0..9).collect()));
    }

    #[test]
    fn a_split_batch_is_persisted_completely() {
        let mut sender = Sender::with_batches(1, 4);
        sender.outputs.credit(1, 14, 16, &mut Vec::new());
        // Batches of four, filled while more was granted than is left.
        sender.push(0..8);
        sender.outputs.channels[0].window = 4;
        sender.outputs.channels[0].credit = 3;
        sender.barrier(AlignmentType::Unaligned);
        assert_eq!(sender.turn(), [Left::Barrier(1), records(0..3)]);
        for _ in 0..4 {
            sender.turn();
        }
        assert_eq!(sender.image(), Some((0..8).collect()));
    }

    /// An outbox with memory for this many frames of one record each.
    struct Frames(usize, Sent);

    impl Outbox for Frames {
        fn send(&mut self, edge: EdgeId, to: u32, message: Message) -> Option<AnyBatch> {
            let Message::Batch { batch, .. } = message else {
                return self.1.send(edge, to, message);
            };
            self.0 -= 1;
            let mut batch = batch.downcast::<Batch<u32>>().expect("of this type");
            let first = batch.records.drain(..1).map(|record| record.value).collect();
            let signals = batch.records.is_empty().then(|| std::mem::take(&mut batch.signals));
            self.1.0.push(Left::Records(first, signals.unwrap_or_default()));
            Some(batch)
        }

        fn can_send(&mut self, _: EdgeId, _: u32) -> bool {
            self.0 > 0
        }
    }

    impl Sender {
        fn turn_with_frames(&mut self, frames: usize) -> Vec<Left> {
            let mut outbox = Frames(frames, Sent::default());
            let mut turn = Turn::new(Timestamp(0), &mut outbox);
            let turned = self.outputs.turn(&mut turn, &Sampling::default());
            turned.expect("numbers are encoded");
            outbox.1.0
        }
    }

    #[test]
    fn the_rest_of_a_batch_waits_for_memory_and_keeps_its_credit() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..2);
        assert_eq!(sender.turn_with_frames(0), []);
        assert_eq!(sender.turn_with_frames(1), [records(0..1)]);
        let outputs = &sender.outputs;
        assert_eq!((outputs.credits(), outputs.records_sent), (1, 3));
        assert!(!outputs.room(), "as if the receiver were full");
        assert_eq!(sender.turn_with_frames(9), [records(1..2)]);
        assert!(sender.outputs.room());
    }

    #[test]
    fn an_overtaken_batch_that_leaves_in_parts_is_persisted_once() {
        let mut sender = Sender::new(1);
        sender.credit(9);
        sender.push(0..6);
        sender.barrier(AlignmentType::Unaligned);
        assert_eq!(sender.turn_with_frames(1), [Left::Barrier(1), records(0..1)]);
        sender.turn_with_frames(2);
        sender.turn_with_frames(9);
        assert_eq!(sender.image(), Some((0..6).collect()));
    }

    #[test]
    fn a_barrier_overtakes_the_rest_of_a_batch_after_its_timeout() {
        let mut sender = Sender::with_batches(usize::MAX, 4);
        sender.credit(14);
        sender.push(0..3);
        sender.barrier(AlignmentType::AlignedWithTimeout);
        assert_eq!(sender.turn_with_frames(1), [records(0..1)]);
        assert_eq!(sender.image(), None, "it has not left");
        let barrier = Barrier::checkpoint(1).to_unaligned();
        sender.outputs.overtake(barrier);
        assert_eq!(sender.turn_with_frames(0), [Left::Barrier(1)]);
        assert_eq!(sender.image(), Some(vec![1, 2]));
    }

    #[test]
    fn an_aligned_barrier_overtakes_waiting_records_after_its_timeout() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..5);
        sender.barrier(AlignmentType::AlignedWithTimeout);
        sender.push(5..7);
        assert_eq!(sender.turn(), [records(0..2)]);
        assert_eq!(sender.image(), None, "it has not left");
        sender.outputs.overtake(Barrier::checkpoint(1).to_unaligned());
        assert_eq!(sender.turn(), [Left::Barrier(1)]);
        assert_eq!(sender.image(), Some(vec![2, 3, 4]));
        sender.credit(9);
        assert_eq!(sender.turn(), [records(2..4), records(4..5), records(5..7)]);
    }

    #[test]
    fn an_aligned_barrier_that_leaves_in_time_persists_nothing() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..1);
        sender.barrier(AlignmentType::AlignedWithTimeout);
        let left = sender.turn();
        assert!(matches!(&left[..], [Left::Records(_, signals)] if signals.len() == 1), "{left:?}");
        assert_eq!(sender.image(), Some(vec![]));
        sender.outputs.overtake(Barrier::checkpoint(1).to_unaligned());
        assert_eq!(sender.turn(), [], "it has left");
    }

    #[test]
    fn the_end_of_input_is_overtaken_like_a_record() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..3);
        sender.outputs.signal(Signal::EndOfInput);
        sender.turn();
        sender.barrier(AlignmentType::AlignedWithTimeout);
        assert_eq!(sender.turn(), [], "no consumer waits for it after the end");
        assert_eq!(sender.image(), None, "the end has not left");
        sender.outputs.overtake(Barrier::checkpoint(1).to_unaligned());
        assert_eq!(sender.turn(), [Left::Barrier(1)]);
        assert_eq!(sender.image(), Some(vec![2]));
        sender.credit(1);
        let end = Left::Records(vec![2], vec![Signal::EndOfInput]);
        assert_eq!(sender.turn(), [end]);
    }

    #[test]
    fn the_barrier_of_an_aborted_checkpoint_never_leaves() {
        let mut sender = Sender::new(usize::MAX);
        sender.push(0..4);
        sender.barrier(AlignmentType::Unaligned);
        sender.outputs.abort(CheckpointId(1));
        assert_eq!(sender.turn(), [records(0..2)], "and no barrier");
        assert_eq!(sender.image(), None);
    }
}
