//! A `redis-server` of one test.

use integration_tests::processes::Running;
use integration_tests::this_test::skip;
use integration_tests::{ports, until};
use std::fs::{self, File};
use std::process::{Command, Stdio};
use tidegate::testing::TempDir;
use tidegate::testing::connectors::PASSWORD;

pub struct Server {
    /// The next ports are its own, too.
    pub port: u16,
    command: Command,
    process: Option<Running>,
    folder: TempDir,
}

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

    /// Kills the server, and starts it with the data in its log.
    pub fn restart(&mut self) {
        self.process = None;
        self.process = Some(Running(self.command.spawn().expect("it is installed")));
        until("Redis answers", || self.ask("PING") == "PONG");
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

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
