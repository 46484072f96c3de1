//! The sink for the rows of a job: each subtask computes a digest of its rows, and adds it to the job's when it closes.
//! Optionally, the rows are also written to files, exactly once.

use crate::digest::{Outcome, Row, RowSink};
use std::io::{self, Write};
use std::path::PathBuf;
use tidegate::connectors::files::{FileWriter, LinesOut};
use tidegate::metrics::Counter;
use tidegate::operator::{
    LockContext, OpenContext, OutputLock, RecoveryContext, Sink, SinkWriter, TwoPhaseCommit,
};
use tidegate::prelude::*;

/// The counters that each subtask adds its outcome to, in whichever process it runs.
const RESULTS: &str = "nexmark.results";
const DIGEST: &str = "nexmark.digest";

/// Returns the rows that came in, once the job has ended.
pub fn outcome(result: &JobResult) -> Outcome {
    Outcome { results: result.counter(RESULTS), digest: result.counter(DIGEST) }
}

/// The rows of a job.
#[derive(Clone, Default)]
pub struct RowsOut {
    unused: RowSink,
    output: Option<PathBuf>,
}

impl RowsOut {
    /// Rows of which each subtask's go to a clone of `unused`, and to a folder of parts.
    pub fn new(unused: RowSink, output: Option<PathBuf>) -> Self {
        RowsOut { unused, output }
    }

    fn files<R: Row + 'static>(&self) -> Option<FileSink<Lines<R>>> {
        let folder = self.output.as_ref()?;
        let write: WriteLine<R> = write_row;
        Some(FileSink::lines_with(folder, write))
    }
}

type WriteLine<R> = fn(&R, &mut dyn Write) -> io::Result<()>;
type Lines<R> = LinesOut<R, WriteLine<R>>;

fn write_row<R: Row>(row: &R, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(row.csv().as_bytes())
}

impl<R: Row + 'static> Sink<R> for RowsOut {
    type Writer = RowWriter<R>;

    fn check(&self) -> Result {
        self.files::<R>().map_or(Ok(()), |files| files.check())
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        let files = self.files::<R>();
        files.map_or(Ok(None), |files| files.lock(context))
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        let files = self.files::<R>();
        files.map_or(Ok(Vec::new()), |files| files.recover_in(context, committables))
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<RowWriter<R>> {
        Ok(RowWriter {
            sink: self.unused.clone(),
            file: self.files().map(|f| f.open(context)).transpose()?,
            results: context.metrics().counter(RESULTS),
            digest: context.metrics().counter(DIGEST),
        })
    }
}

/// The rows of one subtask.
pub struct RowWriter<R: Row + 'static> {
    sink: RowSink,
    file: Option<FileWriter<Lines<R>>>,
    results: Counter,
    digest: Counter,
}

impl<R: Row + 'static> RowWriter<R> {
    /// Out of the way of runs that only digest their rows.
    #[cold]
    fn write_to_file(&mut self, at: Timestamp, row: R) -> Result {
        let file = self.file.as_mut();
        file.map_or(Ok(()), |file| file.write(at, row))
    }
}

impl<R: Row + 'static> SinkWriter<R> for RowWriter<R> {
    #[inline(always)]
    fn write(&mut self, at: Timestamp, row: R) -> Result {
        self.sink.emit(&row);
        if self.file.is_some() {
            return self.write_to_file(at, row);
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.file.as_ref().is_none_or(SinkWriter::has_room)
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        let file = self.file.as_mut();
        file.map_or(Ok(Timestamp::MAX), |file| file.turn(now))
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        self.file.as_mut().and_then(SinkWriter::two_phase)
    }

    fn close(&mut self) -> Result {
        let Outcome { results, digest } = self.sink.outcome();
        self.results.add(results);
        // Digests are added up modulo 2^64, as counters are.
        self.digest.add(digest);
        self.file.as_mut().map_or(Ok(()), SinkWriter::close)
    }

    fn closed(&self) -> bool {
        self.file.as_ref().is_none_or(SinkWriter::closed)
    }
}
