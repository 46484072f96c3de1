//! Simulates exactly-once output with a broker that kills processes between any two requests, loses answers,
//! applies requests late and revives old processes. The seed determines everything.

use crate::kafka::sink::committable::{About, Committable, HEADER, Owner, Segment, Segments};
use crate::kafka::sink::committer::Committer;
use crate::kafka::sink::protocol::{Broker, CommitError, Instance, Marker, Markers};
use crate::kafka::sink::record::{Frames, KafkaRecord};
use crate::kafka::sink::takeover::Takeover;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::testing::short_or_long;

const KEYS: u32 = 6;

/// Each key counts up to this number.
const NUMBERS: u32 = 60;

struct Dice(Cell<u64>);

impl Dice {
    fn below(&self, n: u64) -> u64 {
        let mut x = self.0.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.0.set(x);
        (x >> 11) % n
    }
}

struct Open {
    epoch: u64,
    records: Vec<(u32, u32)>,
    marker: Option<Marker>,
}

/// The simulated Kafka cluster.
#[derive(Default)]
pub(super) struct Kafka {
    pub(super) epochs: BTreeMap<u32, u64>,
    open: BTreeMap<u32, Open>,
    pub(super) markers: Markers,
    /// The number of times that the markers were read.
    pub(super) reads: u64,
    /// Committed records: key and number.
    pub(super) log: Vec<(u32, u32)>,
    /// Commits that were sent and may arrive at any time.
    late: Vec<(u32, u64)>,
}

impl Kafka {
    /// Commits a transaction. Returns `false` if its epoch is outdated.
    fn end(&mut self, slot: u32, epoch: u64) -> bool {
        let current = self.open.get(&slot).is_some_and(|open| open.epoch == epoch);
        if current && let Some(open) = self.open.remove(&slot) {
            self.log.extend(open.records);
            self.markers.extend(open.marker.map(|marker| (slot, marker)));
        }
        current
    }
}

/// The newest complete checkpoint.
#[derive(Clone, Default)]
pub(super) struct Checkpoint {
    pub(super) id: u64,
    /// The next number of each key.
    positions: BTreeMap<u32, u32>,
    committables: Vec<Vec<u8>>,
    /// The segments of the committables.
    files: Disk,
}

/// Segments by name: those of one process, or their copies in a checkpoint.
#[derive(Clone, Default)]
pub(super) struct Disk(BTreeMap<String, Vec<u8>>);

impl Segments for Disk {
    fn read(&self, name: &str, _: Vec<u8>) -> Result<Vec<u8>> {
        let found = self.0.get(name).cloned();
        found.ok_or_else(|| Error::user(format_args!("'{name}' is lost")))
    }
}

type Interruption = Box<dyn FnOnce(Rc<World>)>;

pub(super) struct World {
    pub(super) kafka: RefCell<Kafka>,
    dice: Dice,
    pub(super) latest: RefCell<Option<Checkpoint>>,
    next_id: Cell<u64>,
    /// The number of the latest process. Older ones can't complete checkpoints.
    pub(super) youngest: Cell<u64>,
    /// The number of requests until another process starts, while the present one hangs.
    pub(super) interruption: RefCell<Option<(u32, Interruption)>>,
    /// `true` after the failures have ended.
    pub(super) calm: Cell<bool>,
}

/// A process of the job.
pub(super) struct Process {
    pub(super) world: Rc<World>,
    pub(super) number: u64,
    /// The number of requests until it dies.
    pub(super) dies_in: Cell<u32>,
}

fn dead() -> CommitError {
    CommitError::Fatal(Error::internal("the process is dead"))
}

impl Process {
    /// Lets failures happen before or after a request.
    fn moment(&self) -> Result<(), CommitError> {
        let world = &self.world;
        let due = {
            let mut interruption = world.interruption.borrow_mut();
            match &mut *interruption {
                Some((0, _)) => interruption.take(),
                Some((left, _)) => {
                    *left -= 1;
                    None
                }
                None => None,
            }
        };
        if let Some((_, run)) = due {
            run(world.clone());
        }
        if !world.kafka.borrow().late.is_empty() && world.dice.below(3) == 0 {
            let (slot, epoch) = world.kafka.borrow_mut().late.remove(0);
            world.kafka.borrow_mut().end(slot, epoch);
        }
        self.dies_in.set(self.dies_in.get().saturating_sub(1));
        if self.dies_in.get() == 0 && !world.calm.get() {
            return Err(dead());
        }
        Ok(())
    }

    /// Sends a request. It may have its effect but no answer, or neither.
    fn request<R>(
        &self,
        effect: impl FnOnce(&mut Kafka) -> Result<R, CommitError>,
    ) -> Result<R, CommitError> {
        self.moment()?;
        let lost = !self.world.calm.get() && self.world.dice.below(25) == 0;
        if lost && self.world.dice.below(2) == 0 {
            return Err(CommitError::Unsure("the request was lost".into()));
        }
        let done = effect(&mut self.world.kafka.borrow_mut());
        self.moment()?;
        if lost { Err(CommitError::Unsure("the answer was lost".into())) } else { done }
    }
}

impl Broker for Rc<Process> {
    type Instance = FakeInstance;

    fn fence(&self, slot: u32) -> Result<FakeInstance, CommitError> {
        let epoch = self.request(|kafka| {
            kafka.open.remove(&slot);
            let epoch = kafka.epochs.entry(slot).or_default();
            *epoch += 1;
            Ok(*epoch)
        })?;
        Ok(FakeInstance { process: self.clone(), slot, epoch, has_repeated: false })
    }

    fn read_visible(&self) -> Result<(BTreeSet<u32>, Markers), CommitError> {
        self.request(|kafka| Ok((kafka.epochs.keys().copied().collect(), kafka.markers.clone())))
    }

    fn markers(&self) -> Result<Markers, CommitError> {
        self.request(|kafka| {
            kafka.reads += 1;
            Ok(kafka.markers.clone())
        })
    }

    fn is_check_due(&self) -> bool {
        !self.world.calm.get() && self.world.dice.below(5) == 0
    }

    fn servers(&self) -> &str {
        "the simulation"
    }

    fn pause(&self, tries: u32) -> bool {
        tries < 50
    }
}

pub(super) struct FakeInstance {
    process: Rc<Process>,
    slot: u32,
    epoch: u64,
    has_repeated: bool,
}

impl FakeInstance {
    fn in_epoch<R>(&self, effect: impl FnOnce(&mut Kafka) -> R) -> Result<R, CommitError> {
        self.process.request(|kafka| {
            if kafka.epochs.get(&self.slot) == Some(&self.epoch) {
                Ok(effect(kafka))
            } else {
                Err(CommitError::Unsure("fenced".into()))
            }
        })
    }
}

impl Instance for FakeInstance {
    fn begin(&mut self) -> Result<(), CommitError> {
        let open = Open { epoch: self.epoch, records: Vec::new(), marker: None };
        self.in_epoch(|kafka| drop(kafka.open.insert(self.slot, open)))
    }

    fn produce(&mut self, segment: &[u8]) -> Result<(), CommitError> {
        for frame in Frames::new(segment) {
            let frame = frame?;
            let number =
                |bytes: Option<&[u8]>| bytes.map(|b| u32::from_le_bytes(b.try_into().unwrap()));
            let record = (number(frame.key).unwrap(), number(frame.value).unwrap());
            self.in_epoch(|kafka| {
                kafka.open.get_mut(&self.slot).expect("it was begun").records.push(record);
            })?;
        }
        Ok(())
    }

    fn mark(&mut self, marker: &Marker) -> Result<(), CommitError> {
        self.in_epoch(|kafka| {
            kafka.open.get_mut(&self.slot).expect("it was begun").marker = Some(marker.clone());
        })
    }

    fn is_reusable(&self) -> bool {
        !self.has_repeated
    }

    fn commit(&mut self) -> Result<(), CommitError> {
        if !self.process.world.calm.get() && self.process.world.dice.below(12) == 0 {
            self.process.world.kafka.borrow_mut().late.push((self.slot, self.epoch));
            // The client may repeat the request, and report only the second outcome.
            self.has_repeated = self.process.world.dice.below(2) == 0;
            if !self.has_repeated {
                return Err(CommitError::Unsure("no answer yet".into()));
            }
        }
        let ended = self.in_epoch(|kafka| kafka.end(self.slot, self.epoch))?;
        if ended { Ok(()) } else { Err(CommitError::Unsure("the transaction is gone".into())) }
    }
}

/// Writes the output of one subtask since the last checkpoint, sometimes with segments. Returns `None` without
/// output.
fn epoch(
    process: &Process,
    disk: &mut Disk,
    parallelism: u32,
    mut about: About,
    positions: &mut BTreeMap<u32, u32>,
) -> Option<Vec<u8>> {
    let (mut bytes, mut record, mut count) = (Committable::buffer(), KafkaRecord::default(), 0);
    let (mut segments, spills) = (Vec::new(), process.world.dice.below(2) == 0);
    for key in (0..KEYS).filter(|key| key % parallelism == about.slot) {
        let next = positions.entry(key).or_default();
        for _ in 0..process.world.dice.below(4) {
            if *next < NUMBERS {
                record.clear();
                record.key().extend(key.to_le_bytes());
                record.value().extend(next.to_le_bytes());
                record.write(&mut bytes);
                *next += 1;
                count += 1;
            }
            if spills && bytes.len() > HEADER && process.world.dice.below(2) == 0 {
                let records =
                    std::mem::replace(&mut bytes, Committable::buffer()).split_off(HEADER);
                let name = about.segment(segments.len());
                segments.push(Segment::of(&records));
                disk.0.insert(name, records);
            }
        }
    }
    about.records = count;
    (count > 0).then(|| Committable::close(bytes, about, &segments))
}

/// Committables of each subtask that are not known to be committed.
type Uncommitted = Vec<Vec<Vec<u8>>>;

/// Takes a checkpoint with the open committables and copies of their segments.
fn checkpoint(
    id: u64,
    positions: &BTreeMap<u32, u32>,
    open: &Uncommitted,
    disk: &Disk,
) -> Result<Checkpoint> {
    let committables: Vec<Vec<u8>> = open.iter().flatten().cloned().collect();
    let mut files = Disk::default();
    for bytes in &committables {
        for name in Committable::decode(bytes.clone())?.segments() {
            files.0.insert(name.clone(), disk.read(&name, Vec::new())?);
        }
    }
    Ok(Checkpoint { id, positions: positions.clone(), committables, files })
}

/// Commits the output of one subtask, in one or several transactions.
fn commit(
    committer: &mut Committer<Rc<Process>>,
    open: &mut Vec<Vec<u8>>,
    disk: &Disk,
    dice: &Dice,
) -> Result {
    let all = open.iter().cloned().map(Committable::decode);
    let all = all.collect::<Result<Vec<_>>>()?;
    let per_transaction = 1 + dice.below(3) as usize;
    for some in all.chunks(per_transaction) {
        committer.commit(some, disk)?;
    }
    // The next checkpoint may begin before the commit is confirmed.
    if dice.below(4) > 0 {
        open.clear();
    }
    Ok(())
}

/// Runs the job to its end, or until the process dies.
fn life(world: &Rc<World>, parallelism: u32, dies_in: u32) -> Result {
    let number = world.youngest.get() + 1;
    world.youngest.set(number);
    let process = Process { world: world.clone(), number, dies_in: Cell::new(dies_in) };
    let process = Rc::new(process);
    let latest = world.latest.borrow().clone();
    let restored = latest.as_ref().map(|checkpoint| checkpoint.id);
    let latest = latest.unwrap_or_default();
    let committables = latest.committables.into_iter().map(Committable::decode);
    let committables = committables.collect::<Result<Vec<_>>>()?;
    let owner = Owner(number);
    Takeover::new(owner, parallelism, restored, committables).run(&process, &latest.files)?;
    let mut disk = Disk::default();
    let mut positions = latest.positions;
    let mut committers: Vec<_> =
        (0..parallelism).map(|slot| Committer::new(process.clone(), slot, owner)).collect();
    let mut open: Uncommitted = vec![Vec::new(); parallelism as usize];
    loop {
        let id = world.next_id.get();
        world.next_id.set(id + 1);
        for slot in 0..parallelism {
            let about = About { slot, checkpoint: id, owner, records: 0 };
            let bytes = epoch(&process, &mut disk, parallelism, about, &mut positions);
            open[slot as usize].extend(bytes);
            if world.dice.below(2) == 0 {
                committers[slot as usize].warm_up()?;
            }
        }
        let ended =
            positions.len() == KEYS as usize && positions.values().all(|next| *next == NUMBERS);
        // A checkpoint may be aborted. The next one covers its output.
        if process.number < world.youngest.get() || (!ended && world.dice.below(5) == 0) {
            if process.number < world.youngest.get() && world.dice.below(4) == 0 {
                return Ok(());
            }
            continue;
        }
        let checkpoint = checkpoint(id, &positions, &open, &disk)?;
        *world.latest.borrow_mut() = Some(checkpoint);
        for (committer, open) in committers.iter_mut().zip(&mut open) {
            commit(committer, open, &disk, &world.dice)?;
        }
        if ended {
            return Ok(());
        }
    }
}

pub(super) fn simulate(seed: u64) -> Rc<World> {
    let world = Rc::new(World {
        kafka: RefCell::default(),
        dice: Dice(Cell::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)),
        latest: RefCell::default(),
        next_id: Cell::new(1),
        youngest: Cell::new(0),
        interruption: RefCell::default(),
        calm: Cell::new(false),
    });
    for _ in 0..12 {
        if world.dice.below(3) == 0 {
            let (after, parallelism) =
                (1 + world.dice.below(120) as u32, 1 + world.dice.below(4) as u32);
            let dies_in = 20 + world.dice.below(300) as u32;
            let run: Interruption = Box::new(move |world| drop(life(&world, parallelism, dies_in)));
            *world.interruption.borrow_mut() = Some((after, run));
        }
        let (parallelism, dies_in) =
            (1 + world.dice.below(4) as u32, 5 + world.dice.below(250) as u32);
        if let Err(error) = life(&world, parallelism, dies_in) {
            let expected = [ErrorKind::Fenced, ErrorKind::Internal, ErrorKind::External];
            let stale = error.message().contains("would be there twice");
            assert!(expected.contains(&error.kind()) || stale, "seed {seed}: {error}");
        }
    }
    world.interruption.borrow_mut().take();
    world.calm.set(true);
    // A late commit looks like another run. A restart solves that.
    let ended = (0..5)
        .map(|_| life(&world, 2, u32::MAX))
        .find(|life| !matches!(life, Err(f) if f.kind() == ErrorKind::External));
    match ended {
        Some(Ok(())) => {}
        other => panic!("seed {seed}: {other:?}"),
    }
    world
}

#[test]
fn every_record_is_committed_once_and_in_order_despite_failures() {
    for seed in 1..=short_or_long(500, 3000) {
        let world = simulate(seed);
        let kafka = world.kafka.borrow();
        for key in 0..KEYS {
            let numbers = kafka.log.iter().filter(|(k, _)| *k == key).map(|(_, n)| *n);
            assert!(
                numbers.clone().eq(0..NUMBERS),
                "seed {seed}, key {key}: {:?}",
                numbers.collect::<Vec<_>>()
            );
        }
        assert!(kafka.open.is_empty(), "seed {seed}: a transaction is left open");
    }
}
