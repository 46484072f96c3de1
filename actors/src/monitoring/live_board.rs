//! Keeps the metrics of the last ten minutes, and publishes those of each second.

use crate::monitoring::edge_samples::EdgeSamples;
use crate::monitoring::figures::{JobFigures, SubtaskFigures};
use crate::monitoring::state_queries::StateQueries;
use std::collections::VecDeque;
use std::sync::Arc;
use tidegate_engine::sync::Mutex;
use tokio::sync::watch;

/// The number of intervals that are kept: ten minutes.
const MAX_INTERVALS: usize = 600;
/// The number of rows of all kept metrics, which limits their memory to some 20 MB.
const MAX_ROWS: usize = 150_000;

/// The metrics of a job, for readers outside of actors. Clones share them.
#[derive(Clone, Debug)]
pub struct LiveBoard {
    latest: Arc<watch::Sender<Arc<JobFigures>>>,
    kept: Arc<Mutex<Kept>>,
    state: StateQueries,
    samples: EdgeSamples,
}

#[derive(Debug, Default)]
struct Kept {
    history: VecDeque<Arc<JobFigures>>,
    rows: usize,
    subtasks: Arc<Vec<SubtaskFigures>>,
}

impl Default for LiveBoard {
    fn default() -> Self {
        LiveBoard {
            latest: Arc::new(watch::Sender::default()),
            kept: Arc::default(),
            state: StateQueries::default(),
            samples: EdgeSamples::default(),
        }
    }
}

impl LiveBoard {
    /// Returns the latest metrics; empty before the first interval has ended.
    pub fn latest(&self) -> Arc<JobFigures> {
        self.latest.borrow().clone()
    }

    /// Returns a receiver of all later metrics.
    pub fn subscribe(&self) -> watch::Receiver<Arc<JobFigures>> {
        self.latest.subscribe()
    }

    /// Returns the number of receivers.
    pub(crate) fn readers(&self) -> usize {
        self.latest.receiver_count()
    }

    /// Returns the way to the state of the running subtasks.
    pub(crate) fn state(&self) -> &StateQueries {
        &self.state
    }

    /// Returns the sampled records of the edges.
    pub(crate) fn samples(&self) -> &EdgeSamples {
        &self.samples
    }

    /// Returns the metrics of the last ten minutes, oldest first.
    pub fn history(&self) -> Vec<Arc<JobFigures>> {
        self.kept.lock().history.iter().cloned().collect()
    }

    /// Returns the latest metrics of all subtasks, by vertex and number.
    pub fn subtasks(&self) -> Arc<Vec<SubtaskFigures>> {
        self.kept.lock().subtasks.clone()
    }

    pub(crate) fn publish(&self, figures: JobFigures, subtasks: Vec<SubtaskFigures>) {
        let figures = Arc::new(figures);
        {
            let mut kept = self.kept.lock();
            kept.subtasks = Arc::new(subtasks);
            kept.add(figures.clone());
        }

        // Unlike `send`, this also keeps the metrics without a receiver.
        self.latest.send_replace(figures);
    }
}

impl Kept {
    fn add(&mut self, figures: Arc<JobFigures>) {
        self.rows += figures.rows();
        self.history.push_back(figures);

        while self.history.len() > MAX_INTERVALS {
            self.remove(0);
        }
        if self.rows > MAX_ROWS {
            // Thin out the older half, so that large jobs also have a history of ten minutes.
            for index in (0..self.history.len() / 4).rev() {
                self.remove(2 * index + 1);
            }
        }
    }

    fn remove(&mut self, index: usize) {
        let removed = self.history.remove(index);
        self.rows -= removed.map_or(0, |figures| figures.rows());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::figures::VertexFigures;

    #[test]
    fn the_history_of_a_large_job_gets_coarser_and_stays_long() {
        let mut kept = Kept::default();
        let figures = |at| {
            Arc::new(JobFigures {
                at,
                vertices: vec![VertexFigures::default(); 1000],
                ..JobFigures::default()
            })
        };
        for at in 0..MAX_INTERVALS as i64 {
            kept.add(figures(at));
        }
        let times: Vec<i64> = kept.history.iter().map(|figures| figures.at).collect();
        assert!(kept.rows <= MAX_ROWS, "{}", kept.rows);
        assert!(times.is_sorted() && times.len() > 70, "{times:?}");
        assert!(times[0] < 50, "{times:?}");
        assert_eq!(times.last(), Some(&(MAX_INTERVALS as i64 - 1)));
    }
}
