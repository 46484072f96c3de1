//! Processes of a cluster on this machine, which outlive the process that has started them.

use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tidegate_actors::private_file;

/// A process that runs this program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalProcess {
    /// Its id; 0 before its start.
    pub pid: u32,
    /// The arguments with which it was started.
    pub arguments: Vec<String>,
}

impl LocalProcess {
    /// Returns `true` if the process runs. Compares the command line, because another process may have the same id by now.
    pub fn is_alive(&self) -> bool {
        // A process that has exited has no command line, even before its parent has waited for it.
        let command = fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        let command = String::from_utf8_lossy(&command);
        let arguments = self.arguments.iter().map(String::as_str);
        command.split('\0').skip(1).eq(arguments.chain([""]))
    }

    /// Starts or restarts the process, with one more environment variable if given. Its output is appended to a log.
    pub fn start(&mut self, log: &Path, variable: Option<(&str, String)>) -> io::Result<Child> {
        let log = private_file::open(log, fs::OpenOptions::new().create(true).append(true))?;
        // A separate process group keeps Ctrl-C in the terminal from ending the cluster.
        let child = Command::new(std::env::current_exe()?)
            .args(&self.arguments)
            .envs(variable)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.pid = child.id();
        Ok(child)
    }

    /// Sends a signal to the process, if it still runs.
    pub fn signal(&self, signal: rustix::process::Signal) {
        if let Some(pid) =
            rustix::process::Pid::from_raw(self.pid as i32).filter(|_| self.is_alive())
        {
            let _ = rustix::process::kill_process(pid, signal);
        }
    }
}
