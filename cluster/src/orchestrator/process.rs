//! Starts and stops TaskManagers as processes of this machine. Each has a file with its process, and a folder, both named
//! after it. All JobManagers of the machine share them.

use super::{
    Call, InstancePhase, InstanceSettings, InstanceSpec, InstanceStatus, Orchestrator,
    OrchestratorError,
};
use crate::local_process::LocalProcess;
use crate::log_file::read_end;
use rustix::process::Signal;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;
use tidegate_actors::private_file;
use tidegate_actors::remote::last_words;

/// The time after which a TaskManager without a process counts as ended: its JobManager died while it started it.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The bytes at the end of a log in which the reason for an exit is searched.
const LAST_OUTPUT_BYTES: u64 = 4096;

/// The settings of TaskManagers that are processes.
#[derive(Clone, Debug)]
pub struct ProcessSettings {
    /// The folder for their files.
    pub folder: PathBuf,
}

pub(super) struct Processes {
    folder: PathBuf,
    instance: InstanceSettings,
    /// The processes that this one has started. Without a wait for their exit, they would stay as zombies.
    children: RefCell<Vec<Child>>,
}

impl Processes {
    pub fn new(settings: ProcessSettings, instance: InstanceSettings) -> Self {
        Processes { folder: settings.folder, instance, children: RefCell::default() }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.json"))
    }

    fn log(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.log"))
    }

    fn list(&self) -> Vec<InstanceStatus> {
        // `try_wait` reaps the children that have exited.
        self.children.borrow_mut().retain_mut(|child| !matches!(child.try_wait(), Ok(Some(_))));

        processes(&self.folder)
            .into_iter()
            .map(|(name, process)| self.status(name, &process))
            .collect()
    }

    fn status(&self, name: String, process: &LocalProcess) -> InstanceStatus {
        let runs = process.is_alive() || process.pid == 0 && is_recent(&self.file(&name));
        let (phase, message) = if runs {
            (InstancePhase::Running, String::new())
        } else {
            let output = last_words(&read_end(&self.log(&name), LAST_OUTPUT_BYTES));
            (InstancePhase::Failed, format!("its process has exited; its last output: {output}"))
        };
        InstanceStatus { name, phase, message, ..InstanceStatus::default() }
    }

    fn create(&self, spec: &InstanceSpec) -> io::Result<()> {
        let name = &spec.name;
        private_file::create_private_dir_all(&self.folder)?;
        // A replaced leader may do the same at this moment.
        match File::create_new(self.file(name)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            created => created?,
        };

        let arguments = self.instance.command(spec, &self.folder.join(name).to_string_lossy());
        let mut process = LocalProcess { pid: 0, arguments };
        let memory = self.instance.memory.map(|bytes| ("TIDEGATE_MEMORY", bytes.to_string()));
        let child = process.start(&self.log(name), memory)?;
        self.children.borrow_mut().push(child);
        private_file::write(&self.file(name), &serde_json::to_vec(&process)?)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        if let Some(process) = processes(&self.folder).remove(name) {
            process.signal(Signal::KILL);
        }

        // JobManagers have the end of the log.
        ignore_missing(fs::remove_file(self.log(name)))?;
        ignore_missing(fs::remove_dir_all(self.folder.join(name)))?;
        // This file goes last: without it, the others would stay forever.
        ignore_missing(fs::remove_file(self.file(name)))
    }

    fn error(&self, action: &str, error: &io::Error) -> OrchestratorError {
        OrchestratorError::Rejected(format!(
            "could not {action} in {}: {error}",
            self.folder.display()
        ))
    }
}

impl Orchestrator for Processes {
    fn template_hash(&self) -> Call<'_, String> {
        Box::pin(async { Ok(String::new()) })
    }

    fn list_instances(&self) -> Call<'_, Vec<InstanceStatus>> {
        Box::pin(async { Ok(self.list()) })
    }

    fn create_instance<'a>(&'a self, spec: &'a InstanceSpec) -> Call<'a, ()> {
        Box::pin(async { self.create(spec).map_err(|error| self.error("start a process", &error)) })
    }

    fn delete_instance<'a>(&'a self, name: &'a str) -> Call<'a, ()> {
        Box::pin(async { self.delete(name).map_err(|error| self.error("delete files", &error)) })
    }
}

fn ignore_missing(deleted: io::Result<()>) -> io::Result<()> {
    match deleted {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn is_recent(file: &Path) -> bool {
    fs::metadata(file)
        .and_then(|data| data.modified())
        .is_ok_and(|at| at.elapsed().is_ok_and(|age| age < START_TIMEOUT))
}

/// Returns the processes of all TaskManagers in this folder, by name. One that is just being started has the id 0.
pub fn processes(folder: &Path) -> BTreeMap<String, LocalProcess> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files
        .filter_map(|file| {
            let name = file.file_name().to_string_lossy().strip_suffix(".json")?.to_owned();
            let text = fs::read(file.path()).ok()?;
            Some((name, serde_json::from_slice(&text).unwrap_or_default()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[test]
    fn a_taskmanager_that_was_never_started_counts_as_ended_after_a_while() {
        let folder = tempfile::tempdir().expect("a folder");
        let settings = ProcessSettings { folder: folder.path().to_owned() };
        let orchestrator = Processes::new(settings, InstanceSettings::default());
        let file = File::create_new(folder.path().join("tm-1.json")).expect("a file");
        let phase = || orchestrator.list().first().map(|one| one.phase);
        assert_eq!(phase(), Some(InstancePhase::Running));
        // Another JobManager is starting it, so this one must not.
        let spec = InstanceSpec { name: "tm-1".to_owned(), ..InstanceSpec::default() };
        orchestrator.create(&spec).expect("nothing to do");
        let earlier = SystemTime::now() - 2 * START_TIMEOUT;
        file.set_modified(earlier).expect("sets the time");
        assert_eq!(phase(), Some(InstancePhase::Failed));
        orchestrator.delete("tm-1").expect("deletes");
        assert_eq!(phase(), None);
    }
}
