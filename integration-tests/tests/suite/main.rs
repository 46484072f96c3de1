//! All connectors in the suite of `tidegate::testing::connectors`: one fixture each, with the cases that its promises include.

mod broken;
mod files;
mod folder_store;
mod http;
mod kafka;
mod kit;
mod lakes;
mod logs;
mod postgres;
mod redis;
mod stream_source;

use std::fmt::Debug;
use tidegate::prelude::*;
use tidegate::testing::connectors::Sample;

/// Returns the rows for a sink that only appends.
fn new_rows(changes: DataStream<Change<i64, Sample>>) -> DataStream<Sample> {
    changes.filter_map(|change| change.after).boxed()
}

fn to_json(sample: &Sample) -> String {
    serde_json::to_string(sample).expect("JSON has its values")
}

fn from_json(json: &str) -> Sample {
    serde_json::from_str(json).expect("it is a sample")
}

#[track_caller]
fn assert_fails<T: Debug>(result: Result<T>, words: &str) {
    assert!(result.as_ref().is_err_and(|error| error.to_string().contains(words)), "{result:?}");
}
