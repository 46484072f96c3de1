//! Tests for the order of local records, and for their channel state.

use super::*;
use crate::channel::{AnyBatch, EdgeId, Message, Outbox};
use crate::checkpoint::{
    CheckpointId, CheckpointMode, Identity, Notice, Participant, ParticipantSettings, RestoredJob,
    StateData, TaskStateSnapshot,
};
use crate::clock::Clock;
use crate::error::catch;
use crate::exchange::channel_state::{ChannelStateDescriptor, Repartition};
use crate::exchange::{ByKey, ChannelSettings, EdgeParallelism, Global, Target};
use crate::observe::{EdgeMeter, SubtaskStats, VertexMeter};
use crate::stage::{Delivery, Turn};
use crate::testing::Collected;
use std::cell::Cell;
use std::sync::Arc;

const EDGE: EdgeId = EdgeId(0);

/// Drops all messages: no other subtask runs.
struct Others;

impl Outbox for Others {
    fn send(&mut self, _edge: EdgeId, _to: u32, _message: Message) -> Option<AnyBatch> {
        None
    }
}

/// Subtask 0 of an exchange.
struct Subtask<P: StreamPartitioner<u32> = Global> {
    exchange: Exchange<u32, P, Collected<P::Local>>,
    down: Collected<P::Local>,
    participant: Participant,
}

impl Subtask {
    /// Creates a subtask that sends all records to itself.
    fn new(producers: u32, restored: Option<RestoredJob>) -> Self {
        Subtask::of(Global, producers, 1, restored)
    }

    fn seen(&self) -> (Vec<u32>, Vec<Signal>) {
        let records = self.down.records.borrow();
        let records = records.iter().map(|(_, value)| *value).collect();
        (records, self.down.signals.borrow().clone())
    }
}

impl<P: StreamPartitioner<u32>> Subtask<P> {
    fn of(partition: P, producers: u32, consumers: u32, restored: Option<RestoredJob>) -> Self {
        let mode = CheckpointMode::ExactlyOnce;
        let participant = Participant::new(ParticipantSettings {
            mode,
            restored: restored.map(Arc::new),
            ..ParticipantSettings::default()
        });
        let down = Collected::leaf(participant.clone());
        let placement = EdgeParallelism { me: 0, producers, consumers, max_parallelism: 16 };
        let descriptor = ChannelStateDescriptor {
            identity: Identity {
                uid: "in flight: a -> b".to_owned(),
                me: 0,
                parallelism: 1,
                max_parallelism: 16,
            },
            dealing: Repartition::ByKeyGroup,
            record: std::marker::PhantomData,
            overtakes: true,
            participant: participant.clone(),
        };
        let stats = || Arc::new(SubtaskStats::default());
        let meters = (EdgeMeter::new(stats(), Arc::default(), 4), VertexMeter::new(stats(), 4));
        let settings = ChannelSettings::default();
        let down_of_it = down.clone();
        let exchange = Exchange::new(EDGE, placement, partition, settings, meters, down_of_it);
        Subtask {
            exchange: exchange
                .participate(participant.clone(), Clock::System, Some(descriptor))
                .expect("it is restored"),
            down,
            participant,
        }
    }

    fn collect(&mut self, value: u32) {
        let collected = self.exchange.collect(Timestamp(1), value);
        collected.expect("it is taken");
    }

    fn signal(&mut self, signal: Signal) {
        Stage::signal(&mut self.exchange, signal).expect("it passes");
    }

    /// Delivers a barrier of the other subtask, ahead of `ahead_of` batches. Returns `true` if these must be
    /// persisted.
    fn barrier_of_other(&mut self, barrier: Barrier, ahead_of: usize) -> bool {
        let mut record = false;
        let mut delivery = Delivery::Barrier { from: 1, barrier, ahead_of, record: &mut record };
        let delivered = self.exchange.deliver(EDGE, &mut delivery);
        assert!(delivered.expect("it passes"));
        record
    }

    fn turn(&mut self) {
        let mut outbox = Others;
        let mut turn = Turn::new(Timestamp(1), &mut outbox);
        Stage::turn(&mut self.exchange, &mut turn).expect("a turn");
    }

    fn image(&mut self, id: u64) -> Option<TaskStateSnapshot> {
        self.participant.triggered(Barrier::checkpoint(id));
        self.participant.take_snapshot(0)
    }
}

/// Returns the records in a snapshot. Small numbers take one byte, after a time and a hash.
fn kept(image: &TaskStateSnapshot) -> Vec<u8> {
    let states = image.operators.iter().flat_map(|o| &o.states);
    let groups = states.flat_map(|state| match &state.data {
        StateData::Groups(groups) => groups.as_slice(),
        _ => unreachable!("they are dealt out by hash"),
    });
    let pieces = groups.flat_map(|group| group.bytes.iter());
    let records = pieces.flat_map(|bytes| bytes.chunks(17));
    records.map(|record| record[16]).collect()
}

fn ahead(id: u64) -> Barrier {
    Barrier::checkpoint(id).to_unaligned()
}

/// Takes a checkpoint for which 7 waited, and 8 came before this subtask's own barrier.
fn taken() -> (Subtask, TaskStateSnapshot) {
    let mut subtask = Subtask::new(2, None);
    subtask.signal(Signal::Barrier(Barrier::checkpoint(1)));
    subtask.collect(7);
    assert!(subtask.seen().0.is_empty(), "it waits for the other");
    assert!(subtask.barrier_of_other(ahead(2), 0), "the first one was aborted");
    let barrier = Signal::Barrier(ahead(2));
    assert_eq!(subtask.seen(), (vec![7], vec![barrier]));
    subtask.collect(8);
    assert!(subtask.image(2).is_none(), "its own barrier has not come");
    subtask.signal(barrier);
    subtask.collect(9);
    subtask.turn();
    assert_eq!(subtask.seen(), (vec![7, 8, 9], vec![barrier]));
    let image = subtask.image(2).expect("it is whole");
    (subtask, image)
}

#[test]
fn local_records_before_the_own_barrier_are_persisted() {
    let (_, image) = taken();
    assert_eq!(kept(&image), [7, 8]);
    assert!(image.timing.unaligned_checkpoint);
    assert_eq!(image.timing.persisted, 2 * 17);
}

#[test]
fn waiting_signals_keep_their_order_and_are_not_persisted() {
    let mut subtask = Subtask::new(2, None);
    subtask.signal(Signal::Barrier(Barrier::checkpoint(1)));
    subtask.collect(7);
    subtask.signal(Signal::Watermark(Timestamp::MAX));
    subtask.signal(Signal::EndOfInput);
    subtask.barrier_of_other(ahead(2), 0);
    assert!(subtask.exchange.local_ended, "the end has crossed");
    subtask.signal(Signal::Barrier(ahead(2)));
    subtask.turn();
    assert_eq!(kept(&subtask.image(2).expect("it is whole")), [7]);
}

#[test]
fn only_records_before_a_waiting_local_barrier_are_persisted() {
    let mut subtask = Subtask::new(2, None);
    subtask.signal(Signal::Barrier(Barrier::checkpoint(1)));
    subtask.collect(7);
    subtask.signal(Signal::Barrier(Barrier::checkpoint(2)));
    subtask.collect(8);
    subtask.barrier_of_other(ahead(2), 0);
    assert_eq!(subtask.seen().0, [7, 8]);
    subtask.turn();
    assert_eq!(kept(&subtask.image(2).expect("it is whole")), [7]);
}

#[test]
fn a_checkpoint_waits_for_overtaken_batches() {
    let mut subtask = Subtask::new(2, None);
    subtask.signal(Signal::Barrier(ahead(1)));
    assert!(subtask.barrier_of_other(ahead(1), 1));
    subtask.turn();
    assert!(subtask.image(1).is_none(), "a batch of the other waits");
    let mut batch = crate::channel::Batch::with_capacity(1);
    batch.records.push(StreamRecord { at: Timestamp(1), hash: 0, value: 5u32 });
    let batch: AnyBatch = Box::new(batch);
    let mut records = 0;
    let mut delivery =
        Delivery::Record { id: CheckpointId(1), batch: &batch, records: &mut records };
    assert_eq!(subtask.exchange.deliver(EDGE, &mut delivery), Ok(true));
    assert_eq!(records, 1);
    assert_eq!(kept(&subtask.image(1).expect("it is whole")), [5]);
    assert!(subtask.seen().0.is_empty(), "it still waits");
}

#[test]
fn restored_records_come_first_and_are_persisted_again_until_they_are_replayed() {
    let (_, image) = taken();
    let images = image.operators.into_iter().map(|operator| (0, operator));
    let mut later = Subtask::new(1, Some(RestoredJob::new(CheckpointId(2), images)));
    assert!(!later.exchange.room(), "nothing else comes in between");
    later.down.room.set(false);
    later.signal(Signal::Watermark(Timestamp(5)));
    later.turn();
    assert_eq!(later.seen(), (vec![], vec![]), "without room");
    later.signal(Signal::Barrier(ahead(3)));
    let image = later.image(3).expect("it is whole");
    assert_eq!(kept(&image), [7, 8], "as before");
    later.down.room.set(true);
    later.turn();
    let signals = [Signal::Barrier(ahead(3)), Signal::Watermark(Timestamp(5))];
    assert_eq!(later.seen(), (vec![7, 8], signals.to_vec()));
    assert!(later.exchange.room());
    later.collect(9);
    assert_eq!(later.seen().0, [7, 8, 9]);
}

#[test]
fn an_aligned_barrier_waits_until_restored_records_are_replayed() {
    let (_, image) = taken();
    let images = image.operators.into_iter().map(|operator| (0, operator));
    let mut later = Subtask::new(1, Some(RestoredJob::new(CheckpointId(2), images)));
    let barrier = Signal::Barrier(Barrier::checkpoint(3));
    later.signal(barrier);
    assert_eq!(later.seen(), (vec![], vec![]));
    later.turn();
    assert_eq!(later.seen(), (vec![7, 8], vec![barrier]));
    assert!(kept(&later.image(3).expect("it is whole")).is_empty());
}

type Key = fn(&u32) -> u32;

thread_local! {
    /// A value whose key can't be read.
    static BROKEN: Cell<Option<u32>> = const { Cell::new(None) };
}

impl Subtask<ByKey<Key, u32>> {
    /// Creates one of two subtasks that share the keys.
    fn keyed() -> Self {
        let key: Key = |value| {
            assert!(BROKEN.get() != Some(*value), "no key");
            *value
        };
        Subtask::of(ByKey::new(key), 2, 2, None)
    }

    fn values(&self) -> Vec<u32> {
        let records = self.down.records.borrow();
        records.iter().map(|(_, local)| local.value).collect()
    }

    /// Returns keys that this subtask owns.
    fn own_keys(&self, count: usize) -> Vec<u32> {
        let mut partition = self.exchange.partition.clone();
        let mine = |key: &u32| partition.route(*key).0 == Target::One(0);
        (0..).filter(mine).take(count).collect()
    }

    fn collect_all(&mut self, keys: &[u32]) {
        keys.iter().for_each(|key| self.collect(*key));
    }
}

#[test]
fn the_local_buffer_is_processed_when_full_and_at_the_end_of_a_turn() {
    let mut subtask = Subtask::keyed();
    let keys = subtask.own_keys(600);
    subtask.collect_all(&keys);
    let at_once = subtask.values().len();
    assert!((1..600).contains(&at_once), "{at_once}");
    subtask.turn();
    assert_eq!(subtask.values(), keys);
}

#[test]
fn no_signal_overtakes_the_local_buffer() {
    let mut subtask = Subtask::keyed();
    let keys = subtask.own_keys(4);
    subtask.collect_all(&keys[..2]);
    subtask.signal(Signal::Watermark(Timestamp(5)));
    assert_eq!(subtask.values(), keys[..2]);
    subtask.collect_all(&keys[2..3]);
    subtask.signal(Signal::Barrier(Barrier::checkpoint(1)));
    subtask.collect_all(&keys[3..]);
    subtask.turn();
    assert_eq!(subtask.values(), keys[..3], "the last waits behind it");
    let given_up = Notice::Aborted { id: CheckpointId(1) };
    let told = Stage::notify(&mut subtask.exchange, given_up);
    told.expect("it continues");
    assert_eq!(subtask.values(), keys);
}

#[test]
fn buffered_records_before_the_own_barrier_are_persisted() {
    let mut subtask = Subtask::keyed();
    let keys = subtask.own_keys(3);
    subtask.barrier_of_other(ahead(1), 0);
    subtask.collect_all(&keys[..2]);
    subtask.signal(Signal::Barrier(ahead(1)));
    subtask.collect_all(&keys[2..]);
    subtask.turn();
    assert_eq!(subtask.values(), keys);
    let small = |key: &u32| u8::try_from(*key).expect("they begin with the least");
    let image = subtask.image(1).expect("it is whole");
    let mut kept = kept(&image);
    kept.sort();
    assert_eq!(kept, keys[..2].iter().map(small).collect::<Vec<_>>());
}

#[test]
fn an_error_names_the_buffered_record_that_caused_it() {
    let mut subtask = Subtask::keyed();
    let keys = subtask.own_keys(3);
    subtask.collect_all(&keys);
    BROKEN.set(Some(keys[1]));
    let taken = catch(|| subtask.exchange.process_local_buffer());
    BROKEN.set(None);
    let text = taken.expect_err("it panics").to_string();
    assert!(text.contains("record 2 of a batch from subtask 0"), "{text}");
}
