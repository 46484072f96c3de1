//! A service for HTTP. Its sink can't check anything before the first record, and counts retries instead of time.

#[path = "../../../connectors/src/http/tests/server.rs"]
#[allow(dead_code, reason = "some of it is for the connector's own tests")]
mod server;

use crate::{from_json, new_rows};
use server::{Server, status};
use tidegate::connectors::http::HttpClient;
use tidegate::prelude::*;
use tidegate::testing::connectors::*;

mod sink {
    super::sink_suite!(super::Service: values, kills, cuts, old_run, outage, silence, long_rows, bad_record, other_target);
}

struct Service(Server);

impl Fixture for Service {
    fn start() -> Option<Self> {
        Some(Service(Server::start(|_, _| status("200 OK", ""))))
    }

    fn address(&self) -> Option<String> {
        self.0.url.split('/').nth(2).map(str::to_owned)
    }

    fn create(&mut self, unique: &str) -> String {
        format!("/{unique}")
    }
}

impl SinkFixture for Service {
    fn promise(&self) -> Promise {
        Promise::AtLeastOnce
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        let client = HttpClient::json(format!("http://{}{}", target.address, target.table));
        let sink = HttpSink::new(client.allow_local(true).bearer_token(&target.password));
        let retries = target.outage_timeout.as_secs() as u32 / 5;
        new_rows(changes).sink("service", sink.retries(retries).on_error(target.on_error()));
        Ok(())
    }

    fn read(&mut self, path: &str) -> Vec<Sample> {
        let requests = self.0.requests().into_iter().filter(|request| request.line.ends_with(path));
        requests.map(|request| from_json(&request.body)).collect()
    }
}
