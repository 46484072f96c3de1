//! The pages of the manual. Their Rust blocks are doctests of this crate, which has all features.

use crate::processes::root;
use std::fs;
use std::path::{Path, PathBuf};

macro_rules! compile_pages {
    ($($name:ident: $page:literal,)*) => {
        /// The pages in `docs/` whose Rust blocks are compiled.
        pub const COMPILED_PAGES: &[&str] = &[$($page),*];

        $(
            #[cfg(doctest)]
            #[doc = include_str!(concat!("../../docs/", $page))]
            mod $name {}
        )*
    };
}

compile_pages! {
    custom: "connectors/custom.md",
    custom_sources: "connectors/custom-sources.md",
    formats: "connectors/formats.md",
    hosted_kafka: "connectors/hosted-kafka.md",
    http: "connectors/http.md",
    iceberg: "connectors/iceberg.md",
    following: "connectors/changes.md",
    kafka: "connectors/kafka.md",
    lakes: "connectors/lakes.md",
    lookups: "connectors/lookups.md",
    mirrors: "connectors/mirrors.md",
    postgres: "connectors/postgres.md",
    actor_graphs: "jobs/actor-graphs.md",
    aggregates: "jobs/aggregates.md",
    changes: "jobs/changes.md",
    frames: "jobs/frames.md",
    in_an_application: "jobs/in-an-application.md",
    joins: "jobs/joins.md",
    keyed_actors: "jobs/keyed-actors.md",
    operators: "jobs/operators.md",
    order: "jobs/order.md",
    process_functions: "jobs/process-functions.md",
    quiet_topics: "jobs/quiet-topics.md",
    slow_services: "jobs/slow-services.md",
    state: "jobs/state.md",
    streams: "jobs/streams.md",
    testing: "jobs/testing.md",
    time_and_windows: "jobs/time-and-windows.md",
    a_then_no_b: "recipes/a-then-no-b.md",
    count_by_status: "recipes/count-by-status.md",
    deduplication: "recipes/deduplication.md",
    early_results: "recipes/early-results.md",
    foreign_key_join: "recipes/foreign-key-join.md",
    history_then_live: "recipes/history-then-live.md",
    previous_record: "recipes/previous-record.md",
    price_at_the_time: "recipes/price-at-the-time.md",
    rolling_average: "recipes/rolling-average.md",
    running_total: "recipes/running-total.md",
    sessions: "recipes/sessions.md",
    top_n: "recipes/top-n.md",
    tutorial: "tutorial.md",
}

/// Returns the path and the text of each page in `docs/`.
pub fn pages() -> Vec<(PathBuf, String)> {
    let mut pages = Vec::new();
    let mut paths = vec![root().join("docs")];

    while let Some(path) = paths.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            paths.extend(entries.flatten().map(|entry| entry.path()));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            let text = fs::read_to_string(&path).expect("a page is text");
            pages.push((path, text));
        }
    }
    pages
}

/// Checks that a page has this text. Under `make manual`, writes it instead.
///
/// # Panics
///
/// Panics with the first line that differs.
pub fn check_page(path: &Path, expected: &str) {
    if std::env::var_os("TIDEGATE_WRITE_MANUAL").is_some() {
        fs::write(path, expected).expect("the page can be written");
    }

    let text = fs::read_to_string(path).unwrap_or_default();
    let difference = text.lines().zip(expected.lines()).find(|(old, new)| old != new);
    assert!(text == expected, "{} is stale; run `make manual`: {difference:?}", path.display());
}
