//! The signals that ask a TaskManager to stop.

use super::Event;
use std::io;
use std::sync::mpsc::Sender;
use std::thread;
use tokio::signal::unix::{SignalKind, signal};

/// Catches SIGTERM and SIGINT from now on.
pub(super) fn catch(events: Sender<Event>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    drop(entered);

    let wait = move || {
        runtime.block_on(async {
            loop {
                let event = tokio::select! {
                    _ = terminate.recv() => Event::Terminated,
                    _ = interrupt.recv() => Event::Interrupted,
                };
                if events.send(event).is_err() {
                    return;
                }
            }
        });
    };
    thread::Builder::new().name("tidegate-signals".into()).spawn(wait).map(drop)
}
