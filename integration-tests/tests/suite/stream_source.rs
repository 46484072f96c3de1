//! The example of `docs/connectors/custom-sources.md`.

use redis::{Client, Connection, RedisError, cmd};
use std::io::{BufRead, BufReader};
use std::marker::PhantomData;
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use tidegate::connectors::format::fields::read_json;
use tidegate::connectors::kit::{Connect, Log, LogSource, Page};
use tidegate::prelude::*;
use tidegate::testing::connectors::*;

/// A stream in Redis. Each entry has one field, with a record as JSON.
struct Stream<T> {
    address: String,
    password: String,
    key: String,
    records: PhantomData<fn() -> T>,
}

impl<T> Stream<T> {
    /// Tells an outage, which the kit waits for, from a mistake.
    fn explain(&self, error: &RedisError) -> Error {
        let message = format!("could not read '{}' at {}: {error}", self.key, self.address);
        let is_outage = error.is_io_error() || error.code() == Some("LOADING");
        if is_outage { Error::external(message) } else { Error::user(message) }
    }
}

impl<T: 'static> Connect for Stream<T> {
    const SYSTEM: &'static str = "Redis";
    type Connection = Connection;

    fn address(&self) -> String {
        self.address.clone()
    }

    fn connect(&self) -> Result<Connection> {
        let client = Client::open(format!("redis://:{}@{}", self.password, self.address));
        client.and_then(|client| client.get_connection()).map_err(|error| self.explain(&error))
    }
}

impl<T: serde::de::DeserializeOwned + Send + 'static> Log for Stream<T> {
    type Record = T;
    /// The id of an entry.
    type Position = String;

    fn target(&self) -> String {
        self.key.clone()
    }

    fn read(
        &self,
        connection: &mut Connection,
        _partition: &str,
        after: Option<&String>,
        page: &mut Page<T, String>,
    ) -> Result {
        let start = after.map_or("-", String::as_str);
        let range = cmd("XRANGE").arg(&[&self.key, start, "+", "COUNT", "500"]).query(connection);
        let range: Vec<(String, (String, Vec<u8>))> =
            range.map_err(|error| self.explain(&error))?;

        // The range begins with the entry that was read last. If that is trimmed away, later ones may be too.
        let mut entries = range.into_iter();
        if after.is_some() && entries.next().is_none_or(|(id, _)| id != start) {
            return Err(Error::user(format!("'{}' has lost its entries after {start}", self.key)));
        }

        for (id, (_field, json)) in entries {
            match read_json(&json) {
                Ok(record) => page.push(id, record),
                Err(reason) => page.reject(id, reason, json),
            }
        }
        Ok(())
    }
}

source_suite!(Server);

struct Server {
    process: Child,
    address: String,
    client: Connection,
}

impl Server {
    /// Returns `None` if another program has taken the port first.
    fn try_start() -> Option<Self> {
        let address = TcpListener::bind(("127.0.0.1", 0)).ok()?.local_addr().ok()?;
        let options =
            format!("--bind 127.0.0.1 --port {} --requirepass {PASSWORD}", address.port());
        let mut command = Command::new("redis-server");
        command.args(options.split(' ')).args(["--save", ""]).stdout(Stdio::piped());

        let mut process = command.spawn().expect("redis-server is installed");
        let log = BufReader::new(process.stdout.as_mut().expect("it is piped"));
        if !log.lines().map_while(Result::ok).any(|line| line.contains("Ready to accept")) {
            process.wait().expect("it has ended");
            return None;
        }

        let client = Client::open(format!("redis://:{PASSWORD}@{address}"));
        let client = client.and_then(|client| client.get_connection()).expect("it answers");
        Some(Server { process, address: address.to_string(), client })
    }

    fn add(&mut self, key: &str, json: &str) {
        cmd("XADD").arg(&[key, "*", "json", json]).exec(&mut self.client).expect("it runs");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

impl Fixture for Server {
    fn start() -> Option<Self> {
        Some((0..10).find_map(|_| Server::try_start()).expect("redis-server starts"))
    }

    fn address(&self) -> Option<String> {
        Some(self.address.clone())
    }

    fn create(&mut self, unique: &str) -> String {
        unique.to_owned()
    }
}

impl SourceFixture for Server {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        let stream = Stream {
            address: target.address.clone(),
            password: target.password.clone(),
            key: target.table.clone(),
            records: PhantomData,
        };
        let source = LogSource::new(stream).outage_timeout(target.outage_timeout);
        Ok(env.source("stream", source.on_error(target.on_error())).boxed())
    }

    fn fill(&mut self, key: &str, samples: &[Sample]) {
        for sample in samples {
            self.add(key, &serde_json::json!(sample).to_string());
        }
    }

    fn fill_bad(&mut self, key: &str, id: i64) {
        self.add(key, &format!(r#"{{"id": {id}}}"#));
    }

    fn expire(&mut self, key: &str) {
        cmd("XTRIM").arg(&[key, "MAXLEN", "1"]).exec(&mut self.client).expect("it runs");
    }
}
