//! Groups the clicks of each visitor into sessions.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Click {
    ts: Timestamp,
    visitor: String,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|click: &Click| click.ts);

    env.source("clicks", FileSource::csv::<Click>(folder.join("clicks.csv")))
        .watermarks(watermarks)
        .key_by(|click| click.visitor.clone())
        .window(Session::event_time(Duration::from_mins(10)))
        .count()
        .map(|visit| {
            format!("{},{},{},{}", visit.key, visit.window.start, visit.window.end, visit.value)
        })
        .boxed()
}
