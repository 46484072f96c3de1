//! First step of every attempt: it takes the output over from all earlier attempts. It sends the output that the
//! checkpoint covers and they did not commit, and becomes the owner of every slot.
//!
//! The order makes this safe. First it fences all slots that ever existed. Then it reads their markers, which only
//! this attempt can change from now on. At last it sends the missing output of each slot and its new marker in one
//! transaction.

use super::committable::{Committable, Owner, Segments};
use super::committer::{reach_failpoint, taken_over};
use super::protocol::{Broker, CommitError, Instance, Marker, Markers};
use crate::kit::advice::ALLOW_REEMIT;
use std::cell::Cell;
use std::collections::BTreeMap;
use tidegate_engine::error::{Error, Result};

/// The slots that are fenced at a time. Each mostly waits for its connections.
const FENCED_AT_ONCE: usize = 16;

/// Takes the sink's output over from earlier attempts.
pub(crate) struct Takeover {
    /// The new owner.
    pub(crate) owner: Owner,
    /// The number of its subtasks.
    pub(crate) parallelism: u32,
    /// The restored checkpoint, or `None` for a start without one.
    pub(crate) restored: Option<u64>,
    /// `true` if output that a later checkpoint has covered may be sent again.
    pub(crate) allow_reemit: bool,
    /// The output that the checkpoint covers, by slot, in the order of its checkpoints.
    committables: BTreeMap<u32, Vec<Committable>>,
}

impl Takeover {
    pub(crate) fn new(
        owner: Owner,
        parallelism: u32,
        restored: Option<u64>,
        committables: Vec<Committable>,
    ) -> Self {
        let mut by_slot: BTreeMap<u32, Vec<Committable>> = BTreeMap::new();
        for committable in committables {
            by_slot.entry(committable.slot).or_default().push(committable);
        }
        for slot in by_slot.values_mut() {
            // Records of one key must reach Kafka in their order.
            slot.sort_by_key(|committable| committable.checkpoint);
        }
        Takeover { owner, parallelism, restored, allow_reemit: false, committables: by_slot }
    }

    pub(crate) fn allow_reemit(mut self, allow: bool) -> Self {
        self.allow_reemit = allow;
        self
    }

    /// Takes over all slots. `segments` reads the spilled output from the checkpoint.
    pub(crate) fn run<B: Broker>(&self, broker: &B, segments: &dyn Segments) -> Result {
        let (mut slots, known) = self.retried(broker, || broker.read_visible())?;
        slots.extend(self.committables.keys());
        // A committer refuses to work without a marker, so new slots need one too.
        slots.extend(0..self.parallelism);

        // A fence ends the open transaction of its slot, so the markers that are read next show the outcome.
        let fenced = self.fence(broker, &slots.into_iter().collect::<Vec<_>>())?;
        self.reach("takeover_fenced")?;

        let before = self.retried(broker, || broker.markers())?;
        // `known` was read before the fences. Another owner since then means that another run was active.
        let has_new_owner =
            |slot: &u32, now: &Marker| known.get(slot).is_none_or(|old| old.owner != now.owner);
        if before.iter().any(|(slot, now)| has_new_owner(slot, now)) {
            return Err(overtaken());
        }
        self.check(&before)?;

        for (slot, instance) in fenced {
            self.recover_slot(broker, segments, slot, instance, before.get(&slot))?;
            self.reach("between_takeovers")?;
        }
        Ok(())
    }

    /// Fences these slots, and returns their new instances.
    fn fence<B: Broker>(&self, broker: &B, slots: &[u32]) -> Result<BTreeMap<u32, B::Instance>> {
        let mut fenced = BTreeMap::new();
        for slots in slots.chunks(FENCED_AT_ONCE) {
            for (slot, first_try) in slots.iter().zip(broker.fence_all(slots)) {
                let first_try = Cell::new(Some(first_try));
                let fence = || first_try.take().unwrap_or_else(|| broker.fence(*slot));
                fenced.insert(*slot, self.retried(broker, fence)?);
            }
        }
        Ok(fenced)
    }

    /// Repeats a step until it succeeds. The step must be idempotent.
    fn retried<B: Broker, R>(
        &self,
        broker: &B,
        step: impl Fn() -> Result<R, CommitError>,
    ) -> Result<R> {
        let mut tries = 0;
        loop {
            match step() {
                Ok(done) => return Ok(done),
                Err(CommitError::Fatal(error)) => return Err(error),
                Err(CommitError::Unsure(why)) if !broker.pause(tries) => {
                    return Err(given_up(&why));
                }
                Err(CommitError::Unsure(why)) => tracing::warn!(
                    "could not take over the output to Kafka from the previous attempt, retrying: {why}"
                ),
            }
            tries += 1;
        }
    }

    fn reach(&self, name: &str) -> Result {
        match reach_failpoint(name) {
            Err(CommitError::Fatal(error)) => Err(error),
            Err(CommitError::Unsure(_)) | Ok(()) => Ok(()),
        }
    }

    /// Returns an error if the checkpoint does not fit the committed output.
    fn check(&self, markers: &Markers) -> Result {
        if self.allow_reemit {
            return Ok(());
        }

        let newest = markers.values().map(|marker| marker.checkpoint).max();
        let Some(restored) = self.restored else {
            // Checkpoint 0 means that earlier starts from scratch have committed nothing.
            let newest = newest.filter(|newest| *newest > 0);
            return newest.map_or(Ok(()), |newest| Err(started_from_scratch(newest)));
        };
        if let Some(newest) = newest.filter(|newest| *newest > restored) {
            return Err(checkpoint_too_old(restored, newest));
        }

        // Uncommitted output must come from an attempt that the slot's marker names.
        for (slot, committables) in &self.committables {
            let Some(marker) = markers.get(slot) else {
                return Err(marker_missing(*slot));
            };
            let open = committables.iter().find(|output| output.checkpoint > marker.checkpoint);
            if open.is_some_and(|open| !marker.is_continued_by(open.owner)) {
                return Err(checkpoint_superseded(restored));
            }
        }
        Ok(())
    }

    /// Sends the missing output of a slot and its new marker, until that succeeds.
    fn recover_slot<B: Broker>(
        &self,
        broker: &B,
        segments: &dyn Segments,
        slot: u32,
        instance: B::Instance,
        before: Option<&Marker>,
    ) -> Result {
        // Only the first try uses this instance. Each later one fences the slot again.
        let mut instance = Some(instance);
        let mut tries = 0;
        loop {
            let instance = instance.take();
            let why = match self.transact(broker, segments, slot, instance, before) {
                Ok(()) => return Ok(()),
                Err(CommitError::Fatal(error)) => return Err(error),
                Err(CommitError::Unsure(why)) => why,
            };

            tracing::warn!(slot, "the outcome of a takeover is unknown; reads the marker: {why}");
            if !broker.pause(tries) {
                return Err(given_up(&why));
            }
            tries += 1;
        }
    }

    /// Returns an error if an older run has changed the marker in the meantime.
    fn check_again(&self, slot: u32, before: Option<&Marker>, now: Option<&Marker>) -> Result {
        let owner = |marker: &Marker| marker.owner;
        if now.map(owner) != before.map(owner) {
            return Err(taken_over(slot));
        }
        if now != before && !self.allow_reemit {
            return Err(overtaken());
        }
        Ok(())
    }

    fn transact<B: Broker>(
        &self,
        broker: &B,
        segments: &dyn Segments,
        slot: u32,
        instance: Option<B::Instance>,
        before: Option<&Marker>,
    ) -> Result<(), CommitError> {
        let mut now = before.cloned();
        let mut instance = match instance {
            Some(instance) => instance,
            None => {
                // The outcome of the last attempt is unknown. The marker tells it, after a new fence.
                let instance = broker.fence(slot)?;
                now = broker.markers()?.remove(&slot);
                if now.as_ref().is_some_and(|now| now.owner == self.owner) {
                    return Ok(());
                }
                self.check_again(slot, before, now.as_ref())?;
                instance
            }
        };

        let before = now.as_ref();
        let done = before.map_or(0, |marker| marker.checkpoint);
        instance.begin()?;
        reach_failpoint("takeover_begun")?;
        let all = self.committables.get(&slot).into_iter().flatten();
        for committable in all.filter(|output| output.checkpoint > done) {
            committable.for_each(segments, |records| {
                instance.produce(records)?;
                reach_failpoint("takeover_part")
            })?;
        }

        let checkpoint = self.restored.unwrap_or(0);
        instance.mark(&match before {
            Some(before) if before.checkpoint <= checkpoint => {
                Marker::take_over(checkpoint, self.owner, before)
            }
            // Forget earlier owners if the output starts from scratch or from an older checkpoint: their later
            // checkpoints don't continue it, and hold output that was committed.
            _ => Marker::new(checkpoint, self.owner),
        })?;
        reach_failpoint("takeover_produced")?;
        instance.commit()
    }
}

/// Temporary error: the restart reads the newest checkpoint, which may cover this output.
#[cold]
fn overtaken() -> Error {
    Error::external(
        "another run of this job wrote its output to Kafka while this one took that over",
    )
}

#[cold]
fn given_up(why: &str) -> Error {
    Error::external(format_args!(
        "could not take over the output to Kafka from the previous attempt: {why}"
    ))
}

#[cold]
fn checkpoint_too_old(restored: u64, newest: u64) -> Error {
    Error::user(format_args!(
        "the job resumes from checkpoint {restored}, and its output up to checkpoint {newest} is in Kafka \
         already: what lies between would be there twice. Restore the newest checkpoint, or allow it with \
         {ALLOW_REEMIT}"
    ))
}

#[cold]
fn started_from_scratch(newest: u64) -> Error {
    Error::user(format_args!(
        "the job begins from scratch, and its output up to checkpoint {newest} is in Kafka already: all of it would \
         be there twice. Restore the newest checkpoint, give another job another transactional id prefix, or allow \
         it with {ALLOW_REEMIT}"
    ))
}

#[cold]
fn marker_missing(slot: u32) -> Error {
    Error::user(format_args!(
        "the checkpoint holds output for Kafka, and the progress topic knows nothing of subtask {slot}: \
         whether that output was committed can't be told. Was the topic deleted, or is this another \
         cluster or another transactional id? Send it (again) with {ALLOW_REEMIT}"
    ))
}

#[cold]
fn checkpoint_superseded(restored: u64) -> Error {
    Error::user(format_args!(
        "checkpoint {restored} was taken by a run of the job that another run has taken over from since: \
         its output may be in Kafka already. Restore a checkpoint of the later run, or allow it with \
         {ALLOW_REEMIT}"
    ))
}
