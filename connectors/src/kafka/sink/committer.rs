//! Commits the output of complete checkpoints, each record once: a marker in the same transaction says what it
//! covers.
//!
//! A producer instance fences the slot, and then reads the slot's marker. No other instance can commit without fencing this
//! one, so the marker that it has read or written last is valid if its next transaction commits. If the answer to a commit is
//! lost, the marker also tells whether it happened, after a new fence. The client's errors are never trusted.

use super::committable::{Committable, Owner, Segments};
use super::protocol::{Broker, CommitError, Instance, Marker, Markers};
use crate::kit::failpoints::failpoint;
use tidegate_engine::error::{Error, Result};

/// Commits the output of one slot.
pub(crate) struct Committer<B: Broker> {
    broker: B,
    slot: u32,
    owner: Owner,
    /// An instance that can begin a transaction, and the slot's marker.
    ready: Option<(B::Instance, Marker)>,
    /// The instance that has committed last, with the marker that it wrote. A new one needs new connections, and so DNS.
    used: Option<(B::Instance, Marker)>,
    /// `true` once it has read a marker of its owner, so that any other owner is a later one.
    has_seen_owner: bool,
}

impl<B: Broker> Committer<B> {
    /// Creates a committer for the attempt `owner`, which has taken over the slot.
    pub(crate) fn new(broker: B, slot: u32, owner: Owner) -> Self {
        Committer { broker, slot, owner, ready: None, used: None, has_seen_owner: false }
    }

    /// Prepares the next instance before it is needed. A temporary error is ignored.
    pub(crate) fn warm_up(&mut self) -> Result {
        if self.ready.is_none() {
            match self.next_instance() {
                Ok(ready) => self.ready = Some(ready),
                Err(CommitError::Fatal(error)) => return Err(error),
                Err(CommitError::Unsure(why)) => {
                    tracing::debug!(slot = self.slot, "no producer is ready yet: {why}");
                }
            }
        }
        Ok(())
    }

    /// Commits the output of complete checkpoints in one transaction, unless this was done before. `all` is in the
    /// order of the checkpoints.
    pub(crate) fn commit(&mut self, all: &[Committable], segments: &dyn Segments) -> Result {
        debug_assert!(all.iter().all(|committable| committable.slot == self.slot));
        let Some(last) = all.last() else {
            return Ok(());
        };

        for tries in 0.. {
            match self.attempt(all, last.checkpoint, segments) {
                Ok(()) => break,
                Err(CommitError::Fatal(error)) => return Err(error),
                Err(CommitError::Unsure(why)) => {
                    let slot = self.slot;
                    let checkpoint = last.checkpoint;
                    tracing::warn!(
                        slot,
                        checkpoint,
                        "the outcome of a commit is unknown; reads its marker: {why}"
                    );
                    if !self.broker.pause(tries) {
                        return Err(Error::external(format_args!(
                            "the output of checkpoint {checkpoint} can't be committed to Kafka at {}: {why}",
                            self.broker.servers()
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    fn attempt(
        &mut self,
        all: &[Committable],
        upto: u64,
        segments: &dyn Segments,
    ) -> Result<(), CommitError> {
        // After an error, the instance must be dropped, because the outcome of its transaction is unknown.
        let (mut instance, marker) = match self.ready.take() {
            Some(ready) => ready,
            None => self.next_instance()?,
        };
        if marker.checkpoint >= upto {
            // The commit had happened. The instance has made no transaction, so it can be used for the next one.
            self.ready = Some((instance, marker));
            return Ok(());
        }

        reach_failpoint("before_begin")?;
        instance.begin()?;
        reach_failpoint("in_transaction")?;
        for committable in all.iter().filter(|output| output.checkpoint > marker.checkpoint) {
            committable.for_each(segments, |records| {
                instance.produce(records)?;
                reach_failpoint("after_part")
            })?;
        }
        reach_failpoint("after_produce")?;

        // The marker is part of the transaction, so it becomes visible exactly if the records do.
        let marker = Marker::new(upto, self.owner);
        instance.mark(&marker)?;
        reach_failpoint("before_commit")?;
        instance.commit()?;
        self.used = Some((instance, marker));
        reach_failpoint("after_commit")?;
        Ok(())
    }

    /// Takes an instance that has fenced all older ones, and then reads the marker unless it has written that. In the other
    /// order, an older instance could commit in between.
    fn next_instance(&mut self) -> Result<(B::Instance, Marker), CommitError> {
        let instance = match self.used.take().filter(|(instance, _)| instance.is_reusable()) {
            Some(known) if !self.broker.is_check_due() => return Ok(known),
            Some((instance, _)) => instance,
            None => self.fence()?,
        };
        reach_failpoint("after_fence")?;

        let marker = self.own_marker(self.broker.markers()?)?;
        self.has_seen_owner = true;
        Ok((instance, marker))
    }

    /// Creates an instance. The last one may have failed because a later run has taken over, which must not be fenced in turn.
    fn fence(&self) -> Result<B::Instance, CommitError> {
        if self.has_seen_owner {
            let (_, visible) = self.broker.read_visible()?;
            self.own_marker(visible)?;
        }
        self.broker.fence(self.slot)
    }

    fn own_marker(&self, mut markers: Markers) -> Result<Marker> {
        let marker = markers.remove(&self.slot).ok_or_else(|| no_marker(self.slot))?;
        if marker.owner == self.owner { Ok(marker) } else { Err(taken_over(self.slot)) }
    }
}

#[cold]
pub(super) fn taken_over(slot: u32) -> Error {
    Error::fenced(format_args!(
        "another run of this job has taken over its output to Kafka (subtask {slot}); this one stops"
    ))
}

#[cold]
fn no_marker(slot: u32) -> Error {
    Error::user(format_args!(
        "the progress record of subtask {slot} is gone; was the progress topic deleted or changed?"
    ))
}

/// Runs a failpoint, at which a test can make the process fail.
pub(super) fn reach_failpoint(name: &str) -> Result<(), CommitError> {
    let reach = || -> Result {
        failpoint!(format!("kafka_sink::{name}").as_str());
        let _ = name;
        Ok(())
    };
    reach().map_err(CommitError::Fatal)
}
