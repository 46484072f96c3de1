//! Processes of a cluster on this machine, which outlive the process that has started them.

use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tidegate_actors::private_file;
use tidegate_actors::processes::ProcessStatus;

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

    /// Returns `true` if the process has begun to exit, and may still hold its ports and locks. It is not alive then.
    pub fn is_exiting(&self) -> bool {
        ProcessStatus::read(self.pid).is_some_and(|status| status.is_exiting)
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
        if let Some(pid) = rustix::process::Pid::from_raw(self.pid as i32)
            && self.is_alive()
        {
            let _ = rustix::process::kill_process(pid, signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::time::{Duration, Instant};
    use tidegate_actors::pause::pause;

    fn until(what: &str, holds: impl Fn() -> bool) {
        let began = Instant::now();
        while !holds() {
            assert!(began.elapsed() < Duration::from_secs(60), "in vain: {what}");
            pause(Duration::from_millis(2));
        }
    }

    #[test]
    fn a_process_is_exiting_from_the_end_of_its_main_thread_to_that_of_its_last() {
        // Each line on the standard input ends one thread, the main thread first.
        let script = "import ctypes, os, threading; os.read(0, 1); \
                      threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start(); \
                      ctypes.CDLL(None).pthread_exit(None)";
        let arguments = vec!["-c".to_owned(), script.to_owned()];
        let mut command = Command::new("python3");
        let command = command.args(&arguments).stdin(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let pid = child.id();
        let process = LocalProcess { pid, arguments };
        until("it runs", || process.is_alive());
        assert!(!process.is_exiting());

        input.write_all(b"\n").unwrap();
        until("its main thread ends", || process.is_exiting());
        until("it has no command line", || !process.is_alive());
        assert!(process.is_exiting());

        input.write_all(b"\n").unwrap();
        until("its last thread ends", || !process.is_exiting());
        assert!(child.wait().unwrap().success());
        assert!(!process.is_exiting());
    }
}
