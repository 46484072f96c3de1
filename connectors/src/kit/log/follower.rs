//! The thread that reads one partition of a log, and waits for its system when that is down.

use super::{Log, Page};
use crate::kit::connect::Link;
use crate::kit::reader_thread::Outlet;
use std::time::{Duration, Instant};
use tidegate_engine::error::Result;

/// The least time between two calls after an empty page. It doubles while the partition is quiet.
const FIRST_INTERVAL: Duration = Duration::from_millis(2);
const MAX_INTERVAL: Duration = Duration::from_millis(100);

pub(super) type PageOf<L> = Page<<L as Log>::Record, <L as Log>::Position>;

pub(super) fn follow<L: Log>(
    mut link: Link<L>,
    partition: &str,
    mut position: Option<L::Position>,
    outlet: &Outlet<PageOf<L>>,
) -> Result {
    link.end_with(outlet.closed());
    let action = format!("read '{partition}'");
    let mut interval = FIRST_INTERVAL;

    loop {
        let began = Instant::now();
        let page = link.retry(&action, |link| {
            let partition = partition.to_owned();
            let after = position.clone();
            link.call(move |log, connection| {
                let mut page = Page::default();
                log.read(connection, &partition, after.as_ref(), &mut page).map(|()| page)
            })
        })?;

        let is_quiet = page.is_quiet();
        let is_last = page.is_last;
        position = page.entries.back().map(|(last, _)| last.clone()).or(position);
        outlet.send(page)?;

        if is_last {
            return Ok(());
        } else if !is_quiet {
            interval = FIRST_INTERVAL;
        } else {
            outlet.pause(interval.saturating_sub(began.elapsed()))?;
            interval = (interval * 2).min(MAX_INTERVAL);
        }
    }
}
