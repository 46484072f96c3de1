//! A `redis-server` of one test.

use crate::processes::Running;
use crate::this_test::skip;
use crate::{ports, until};
use serde_json::Value;
use std::fs::{self, File};
use std::process::{Command, Stdio};
use tidegate::testing::TempDir;
use tidegate::testing::connectors::PASSWORD;

/// The options of a server that can join a cluster.
pub const CLUSTER_NODE: &str = "--cluster-enabled yes --cluster-port NEXT_PORT";

/// The server. All methods panic if it fails.
pub struct Server {
    /// The next ports are its own, too.
    pub port: u16,
    command: Command,
    process: Option<Running>,
    folder: TempDir,
}

#[allow(clippy::missing_panics_doc, reason = "the type says it once")]
impl Server {
    /// Starts a server with more options, in which `NEXT_PORT` stands for that.
    pub fn start(options: &str) -> Option<Self> {
        if Command::new("redis-server").arg("--version").output().is_err() {
            skip("Redis", "install redis-server");
            return None;
        }

        let port = ports::lease();
        let folder = TempDir::new().expect("there is room");
        let options = options.replace("NEXT_PORT", &(port + 1).to_string());
        let options = format!(
            "--bind 127.0.0.1 --port {port} --requirepass {PASSWORD} --appendonly yes --appendfsync no {options}"
        );
        let mut command = Command::new("redis-server");
        command.args(options.split_whitespace()).current_dir(folder.path()).stdout(Stdio::null());

        let mut server = Server { port, command, process: None, folder };
        server.restart();
        Some(server)
    }

    /// Starts a cluster of two nodes. The first has the upper half of the slots, with that of the key `1`.
    pub fn cluster(options: &str) -> Option<[Self; 2]> {
        let start = || Server::start(&format!("{CLUSTER_NODE} {options}"));
        let [upper, lower] = [start()?, start()?];

        upper.ask("CLUSTER ADDSLOTSRANGE 8192 16383");
        lower.ask(&format!(
            "CLUSTER ADDSLOTSRANGE 0 8191\nCLUSTER MEET 127.0.0.1 {} {}",
            upper.port,
            upper.port + 1
        ));
        until("the cluster is whole", || {
            [&upper, &lower].iter().all(|node| node.ask("CLUSTER INFO").contains("state:ok"))
        });
        Some([upper, lower])
    }

    /// Kills the server, and starts it with the data in its log.
    pub fn restart(&mut self) {
        self.process = None;
        self.process = Some(Running(self.command.spawn().expect("it is installed")));
        until("Redis answers", || self.ask("PING") == "PONG");
    }

    /// Returns its `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Returns its URL, with the password.
    pub fn url(&self) -> String {
        format!("redis://:{PASSWORD}@{}", self.address())
    }

    /// Runs a command from each line, and returns their answers.
    pub fn ask(&self, commands: &str) -> String {
        let path = self.folder.path().join("commands");
        let input =
            fs::write(&path, commands).and_then(|()| File::open(&path)).expect("there is room");

        let mut client = Command::new("redis-cli");
        client
            .args(["-h", "127.0.0.1", "-p", &self.port.to_string()])
            .env("REDISCLI_AUTH", PASSWORD);
        let output = client.stdin(input).output().expect("it is installed");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

/// Returns the rows that `shop_changes mirror --redis` has written to some servers, in the form of `Shop::items`.
///
/// # Panics
///
/// Panics if a value is no JSON.
pub fn items_in(servers: &[Server]) -> String {
    let mut rows: Vec<Value> = Vec::new();
    for server in servers {
        let reads: String =
            server.ask("KEYS item:*").lines().map(|key| format!("GET {key}\n")).collect();
        let values = server.ask(&reads);
        let present = values.lines().filter(|line| !line.is_empty());
        rows.extend(present.map(|line| line.parse::<Value>().expect("it is JSON")));
    }
    rows.sort_by_key(|row| row["id"].as_i64());

    let values = rows.iter().flat_map(|row| ["id", "n", "note"].map(|name| &row[name]));
    let texts = values.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    texts.collect::<Vec<_>>().join(" ")
}
