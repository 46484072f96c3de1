//! Received batches that wait for the chain.

use crate::channel::{AnyBatch, EdgeId};
use crate::checkpoint::{Barrier, CheckpointId};
use crate::stage::Accept;
use std::collections::VecDeque;

/// A waiting batch.
pub(super) struct QueuedBatch {
    /// The producer's subtask number.
    pub from: u32,
    pub batch: AnyBatch,
    /// The barrier after its records.
    barrier: Option<Barrier>,
    /// The checkpoint whose barrier has overtaken the batch, until its records are persisted.
    pub overtaken_by: Option<CheckpointId>,
}

impl QueuedBatch {
    pub fn new(from: u32, batch: AnyBatch, barrier: Option<Barrier>) -> Self {
        QueuedBatch { from, batch, barrier, overtaken_by: None }
    }

    fn brings(&self, id: CheckpointId) -> bool {
        self.barrier.is_some_and(|barrier| barrier.id == id)
    }
}

/// Waiting batches by edge.
#[derive(Default)]
pub(super) struct InputQueues {
    edges: Vec<(EdgeId, VecDeque<QueuedBatch>)>,
    /// Index of the edge that is served next, if it has a batch that the chain accepts.
    next: usize,
    /// Number of all waiting batches.
    length: usize,
    /// Number of overtaken batches that are not persisted yet.
    overtaken: usize,
}

impl InputQueues {
    pub fn push(&mut self, edge: EdgeId, queued: QueuedBatch) {
        // A subtask has few edges, so a search is cheaper than a map.
        let at = self.edges.iter().position(|(id, _)| *id == edge).unwrap_or_else(|| {
            self.edges.push((edge, VecDeque::new()));
            self.edges.len() - 1
        });

        self.edges[at].1.push_back(queued);
        self.length += 1;
    }

    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns the number of batches that wait on one edge.
    pub fn waiting(&self, edge: EdgeId) -> usize {
        self.edges.iter().find(|(id, _)| *id == edge).map_or(0, |(_, queue)| queue.len())
    }

    /// Removes a batch that the chain accepts. Serves the edges in turn, so that a fast one doesn't starve the others.
    /// Sets `pressed` if an edge has batches and none is accepted.
    pub fn pop_ready(
        &mut self,
        accepts: impl Fn(EdgeId, u32) -> Option<Accept>,
        pressed: &mut bool,
    ) -> Option<(EdgeId, QueuedBatch)> {
        let edges = self.edges.len();
        for at in (self.next..self.next + edges).map(|at| at % edges) {
            let (edge, queue) = &mut self.edges[at];
            let Some(index) = takeable(&accepts, *edge, queue) else {
                *pressed |= !queue.is_empty();
                continue;
            };

            if let Some(queued) = queue.remove(index) {
                self.next = at + 1;
                self.length -= 1;
                self.overtaken -= usize::from(queued.overtaken_by.is_some());
                return Some((*edge, queued));
            }
        }
        None
    }

    /// Returns `true` if the chain accepts a waiting batch.
    pub fn has_ready(&self, accepts: impl Fn(EdgeId, u32) -> Option<Accept>) -> bool {
        self.length > 0
            && self.edges.iter().any(|(edge, queue)| takeable(&accepts, *edge, queue).is_some())
    }

    /// Returns the channels in which the checkpoint's barrier waits after records.
    pub fn channels_with(&self, id: CheckpointId) -> Vec<(EdgeId, u32)> {
        self.edges
            .iter()
            .flat_map(|(edge, queue)| {
                queue
                    .iter()
                    .filter(|queued| queued.brings(id))
                    .map(|queued| (*edge, queued.from))
                    .collect::<Vec<_>>()
            })
            .collect()
    }

    /// Returns the number of a channel's batches that precede a checkpoint's barrier: those up to the barrier if it
    /// waits here, otherwise all.
    pub fn before(&self, edge: EdgeId, from: u32, id: CheckpointId) -> usize {
        let Some((_, queue)) = self.edges.iter().find(|(known, _)| *known == edge) else {
            return 0;
        };

        let mut of_channel = queue.iter().filter(|queued| queued.from == from);
        let all = of_channel.clone().count();
        of_channel.position(|queued| queued.brings(id)).map_or(all, |index| index + 1)
    }

    /// Marks the first `batches` of a channel as overtaken by a checkpoint's barrier.
    pub fn mark_overtaken(&mut self, edge: EdgeId, from: u32, id: CheckpointId, batches: usize) {
        let Some((_, queue)) = self.edges.iter_mut().find(|(known, _)| *known == edge) else {
            return;
        };

        for queued in queue.iter_mut().filter(|queued| queued.from == from).take(batches) {
            // A batch may still have the mark of an aborted checkpoint, and then it is counted already.
            self.overtaken += usize::from(queued.overtaken_by.is_none());
            queued.overtaken_by = Some(id);
        }
    }

    /// Returns `true` if overtaken batches must be persisted.
    pub fn has_overtaken(&self) -> bool {
        self.overtaken > 0
    }

    /// Returns the oldest overtaken batch, and clears its mark.
    pub fn next_overtaken(&mut self) -> Option<(EdgeId, CheckpointId, &QueuedBatch)> {
        for (edge, queue) in &mut self.edges {
            for queued in queue {
                if let Some(id) = queued.overtaken_by.take() {
                    self.overtaken -= 1;
                    return Some((*edge, id, queued));
                }
            }
        }
        None
    }
}

/// Returns the index of an edge's first batch that the chain can take now. Batches of one channel stay in order. Those
/// of a blocked channel don't stop the others.
fn takeable(
    accepts: &impl Fn(EdgeId, u32) -> Option<Accept>,
    edge: EdgeId,
    queue: &VecDeque<QueuedBatch>,
) -> Option<usize> {
    for (index, queued) in queue.iter().enumerate() {
        match accepts(edge, queued.from)? {
            Accept::Now => return Some(index),
            // A lack of room concerns all channels of the edge.
            Accept::NoRoom => return None,
            Accept::Blocked => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::Batch;

    #[test]
    fn edges_are_served_in_turn_and_channels_in_order() {
        let mut queues = InputQueues::default();
        let batches = [(0, 1), (0, 2), (0, 3), (1, 4), (2, 5), (1, 6)];
        for (edge, from) in batches {
            let batch = Box::new(Batch::<u32>::with_capacity(1));
            queues.push(EdgeId(edge), QueuedBatch::new(from, batch, None));
        }
        let accepts = |edge, _| match edge {
            EdgeId(2) => Some(Accept::NoRoom),
            _ => Some(Accept::Now),
        };
        let mut pressed = false;
        let served = std::iter::from_fn(|| queues.pop_ready(accepts, &mut pressed));
        let served: Vec<_> = served.map(|(edge, queued)| (edge.0, queued.from)).collect();
        assert_eq!(served, [(0, 1), (1, 4), (0, 2), (1, 6), (0, 3)]);
        assert!(pressed, "the last edge has to wait");
    }
}
