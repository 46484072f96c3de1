//! One test body, two ways: in this process, and over two workers that exchange records through sockets.
//!
//! A worker is the test program, started again for this test and this case alone. Results come back through files, as a
//! worker shares no memory with the test.

use crate::processes::children;
use crate::this_test;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::fs;
use std::marker::PhantomData;
use std::path::PathBuf;
use tidegate::actors::remote::{WorkerCommand, WorkerSettings};
use tidegate::connectors::files::{FileWriter, JsonLinesOut};
use tidegate::engine::sink::{LockContext, OutputLock, RecoveryContext};
use tidegate::operator::{OpenContext, Sink};
use tidegate::prelude::*;

/// Tells a worker its case, and the folder for results.
const CASE: &str = "TIDEGATE_TEST_CASE";

/// The cases of a test, each of which runs both ways.
pub struct Cases {
    test: String,
    next: Cell<u32>,
}

impl Cases {
    /// Returns the cases of the running test.
    pub fn of_this_test() -> Self {
        Cases { test: this_test::name(), next: Cell::new(0) }
    }

    /// Runs a body, which executes one job, in this process and over two workers.
    ///
    /// # Panics
    ///
    /// If the body does, or if a worker comes to the end of it.
    pub fn run(&self, body: impl Fn(&Way)) {
        let case = self.next.replace(self.next.get() + 1);
        if let Ok(assigned) = std::env::var(CASE) {
            let (number, folder) = assigned.split_once(' ').expect("a number and a folder");
            if number == case.to_string() {
                let (folder, workers) = (PathBuf::from(folder), None);
                body(&Way { folder, workers });
                unreachable!("a worker ends with its job");
            }
            return;
        }
        for distributed in [false, true] {
            let folder = tempfile::tempdir().expect("there is room for files");
            let environment = format!("{case} {}", folder.path().display());
            let command = WorkerCommand {
                arguments: [&self.test, "--exact", "--test-threads=1"].map(str::to_owned).into(),
                environment: vec![(CASE.to_owned(), environment)],
            };
            body(&Way {
                folder: folder.path().to_owned(),
                workers: distributed.then_some(command),
            });
        }
    }
}

/// One way to run a job.
pub struct Way {
    folder: PathBuf,
    workers: Option<WorkerCommand>,
}

impl Way {
    /// Returns an environment. Its job has two workers, if it goes that way and has two subtasks.
    pub fn env(&self, parallelism: u32) -> StreamEnv {
        let mut env = StreamEnv::with_parallelism(parallelism);
        env.run_settings_mut().workers = self.workers.clone().map(|command| WorkerSettings {
            command: Some(command),
            ..WorkerSettings::new(parallelism.min(2))
        });
        env
    }

    /// Returns `true` if the job has workers.
    pub fn is_distributed(&self) -> bool {
        self.workers.is_some()
    }

    /// Returns the path of a file that the test and its workers share.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Returns the processes of this case's workers. Other tests may run beside it and have some, too.
    pub fn workers(&self) -> Vec<u32> {
        let mut workers = children(std::process::id());
        workers.retain(|process| {
            let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
            let folder = self.folder.to_string_lossy();
            String::from_utf8_lossy(&environment).contains(&*folder)
        });
        workers
    }

    /// Returns a sink that collects records in files.
    pub fn gather<T>(&self, name: &str) -> Gather<T> {
        Gather { folder: self.folder.join(name), record: PhantomData }
    }
}

/// Collects records of any process.
pub struct Gather<T> {
    folder: PathBuf,
    record: PhantomData<fn(T)>,
}

impl<T> Clone for Gather<T> {
    fn clone(&self) -> Self {
        Gather { folder: self.folder.clone(), record: PhantomData }
    }
}

impl<T: DeserializeOwned> Gather<T> {
    /// Returns the records of a job that has ended, in no order.
    ///
    /// # Panics
    ///
    /// If there are none to read.
    pub fn values(&self) -> Vec<T> {
        let entries = fs::read_dir(&self.folder).expect("the job wrote the folder");
        let mut values = Vec::new();
        for entry in entries {
            let path = entry.expect("nobody removes it").path();
            let name = path.file_name().unwrap_or_default();
            if !name.as_encoded_bytes().starts_with(b".") {
                let text = fs::read_to_string(&path).expect("a part is text");
                let lines = text.lines().map(serde_json::from_str);
                values.extend(lines.map(|value| value.expect("a line is a record")));
            }
        }
        values
    }
}

impl<T> Gather<T> {
    fn files(&self) -> FileSink<JsonLinesOut> {
        FileSink::json_lines(&self.folder).sync(false)
    }
}

impl<T: Serialize + 'static> Sink<T> for Gather<T> {
    type Writer = FileWriter<JsonLinesOut>;

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        Sink::<T>::lock(&self.files(), context)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        Sink::<T>::recover_in(&self.files(), context, committables)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<FileWriter<JsonLinesOut>> {
        Sink::<T>::open(&self.files(), context)
    }
}
