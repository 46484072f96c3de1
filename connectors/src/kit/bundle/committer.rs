//! The thread that publishes bundles, so that no barrier waits for the target.

use super::committable::find_bundles;
use super::{Bundle, Cause, Committable, Segment, Target};
use crate::kit::advice::OUTAGE_TIMEOUT;
use crate::kit::client::Client;
use crate::kit::failpoints::failpoint;
use crate::kit::outage::{ExternalSystem, Outage};
use crossbeam_channel::{Receiver, Sender, unbounded};
use std::convert::Infallible;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::metrics::Counter;
use tidegate_engine::sink::Inherited;

const TARGET: ExternalSystem = ExternalSystem {
    name: "the target of a sink",
    no_server: "nothing at",
    timeout_option: OUTAGE_TIMEOUT,
};

/// A subtask's handle to the thread. Dropping it stops the thread after its current request.
pub(crate) struct Committer {
    bundles: Sender<Bundle>,
    results: Receiver<Result<u64>>,
    _alive: Sender<Infallible>,
    /// The number of this attempt's segments that are visible; `None` until the inherited ones are.
    pub published: Option<u64>,
}

impl Committer {
    /// Starts the thread. `address` names the target in messages.
    pub fn start(
        mut target: impl Target,
        address: &str,
        timeout: Duration,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        let (bundles, queue) = unbounded::<Bundle>();
        let (sender, results) = unbounded();
        let (_alive, closed) = unbounded();

        let metrics = context.metrics().add_group("bundles");
        let outage = Outage::with_system(
            TARGET,
            address,
            timeout,
            metrics.gauge("silence.seconds"),
            Some(context.stats()),
        );
        let progress = Progress {
            client: Client { outage, closed },
            files: metrics.counter("files"),
            bytes: metrics.counter("file.bytes"),
        };

        let inherited = Inherited::of(context);
        let share = (context.subtask(), context.parallelism());
        let waker = context.waker();
        let report = move |result| {
            // An error means that the subtask has ended.
            let _ = sender.send(result);
            waker.wake();
        };

        let run = move || {
            let ended = catch(|| {
                if let Some(inherited) = inherited {
                    publish_inherited(&inherited, share, &mut target, &progress)?;
                }
                report(Ok(0));

                for bundle in &queue {
                    target.publish(&bundle, &progress)?;
                    report(Ok(bundle.end()));
                }
                Ok(())
            });
            if let Err(error) = ended {
                report(Err(error));
            }
        };
        std::thread::Builder::new().name("tidegate-commit".into()).spawn(run).map_err(|error| {
            Error::external(format_args!("could not start a thread to write files: {error}"))
        })?;

        Ok(Committer { bundles, results, _alive, published: None })
    }

    pub fn publish(&self, bundle: Bundle) {
        // If the thread has failed, `poll` returns its error.
        let _ = self.bundles.send(bundle);
    }

    /// Updates [`Committer::published`]. Returns the thread's error if it has failed.
    pub fn poll(&mut self) -> Result {
        for result in self.results.try_iter() {
            self.published = Some(result?);
        }
        Ok(())
    }
}

/// Publishes one subtask's share of the bundles in the restored checkpoint.
fn publish_inherited(
    inherited: &Inherited,
    (me, parallelism): (u32, u32),
    target: &mut impl Target,
    progress: &Progress,
) -> Result {
    let mut committables = Committable::decode_all(&inherited.committables()?)?;
    committables.retain(|committable| committable.subtask % parallelism == me);

    for (subtask, numbers) in find_bundles(&committables) {
        let run = committables[0].run;
        let mut segments = Vec::new();
        for number in numbers.clone() {
            let bytes = progress.retry(|| inherited.read(&run.segment_name(subtask, number)))?;
            segments.push(Segment::store(&bytes, segments.last())?);
        }

        failpoint!("bundle::before_inherited");
        target.publish(
            &Bundle { run, subtask, first: numbers.start, segments, cause: Cause::Recovery },
            progress,
        )?;
        failpoint!("bundle::after_inherited");
    }
    Ok(())
}

/// The services of the thread for its target.
pub(crate) struct Progress {
    pub client: Client,
    files: Counter,
    bytes: Counter,
}

impl Progress {
    /// Repeats a step while it fails for external reasons, until the timeout.
    pub fn retry<R>(&self, step: impl FnMut() -> Result<R>) -> Result<R> {
        // Once the subtask has ended, the next attempt publishes its bundles.
        self.client.pause(Duration::ZERO)?;
        self.client.run("publish rows", step)
    }

    pub fn count_file(&self, bytes: u64) {
        self.files.inc();
        self.bytes.add(bytes);
    }
}
