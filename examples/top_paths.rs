//! Finds the two busiest paths of each minute, with their visitors and errors.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;
use tidegate::window::{Count, Windowed, count_if, distinct, top};

#[derive(Clone, Serialize, Deserialize)]
struct Request {
    path: String,
    user: u32,
    status: u16,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;

    let log = [
        ("/", 7, 200),
        ("/cart", 7, 200),
        ("/", 8, 200),
        ("/cart", 7, 503),
        ("/help", 7, 200),
        ("/", 9, 200),
    ];
    let requests = log.map(|(path, user, status)| Request { path: path.to_owned(), user, status });

    let visitors = distinct(|request: &Request| request.user);
    let errors = count_if(|request: &Request| request.status >= 500);

    env.source("requests", Values::timestamped((0..).zip(requests)))
        .watermarks(WatermarkStrategy::monotonous())
        .key_by(|request| request.path.clone())
        .window(Tumbling::event_time(Duration::from_secs(60)))
        .aggregate((Count, visitors, errors))
        .window_all(SameWindow)
        .aggregate(top(2, |path: &Windowed<String, (u64, u64, u64)>| path.value.0))
        .flat_map(|minute| minute.value)
        .map(|path| format!("{} {}: {:?}", path.window.start, path.key, path.value))
        .sink("print", Print::new());

    env.execute("top paths")?;
    Ok(())
}
