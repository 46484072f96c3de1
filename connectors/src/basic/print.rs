//! A sink that prints: the quickest way to see a stream.

use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use std::fmt::{self, Debug, Display};
use std::io::{self, Write};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::Sink;

/// Prints each record on a line of standard output. If several subtasks print, each line begins with the subtask's
/// number, as in `2> record`.
///
/// A checkpoint waits until the records before it are printed. After a recovery, the records after the checkpoint are
/// printed again.
///
/// The job ends without an error if the reader of the standard output exits: `program | head -3` shows three lines.
pub struct Print<T> {
    show: fn(&T, &mut fmt::Formatter<'_>) -> fmt::Result,
}

/// Records that [`Print::new`] can print.
#[diagnostic::on_unimplemented(
    message = "records of type `{Self}` can't be printed",
    label = "`Print::new` asks for `Display`",
    note = "make text of them first, with `.map(|record| format!(..))`, or derive `Debug` and take `Print::debug()`"
)]
pub trait Printable: Display {}

#[diagnostic::do_not_recommend]
impl<T: Display> Printable for T {}

impl<T: Printable> Print<T> {
    /// Creates a sink that prints records with `{}`.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("levels", Values::new([3.2, 4.1])).sink("print", Print::new());
    /// env.execute("tide table")?; // prints two lines: 3.2 and 4.1
    /// # Ok::<(), Error>(())
    /// ```
    #[allow(clippy::new_without_default, reason = "what a default prints would be a guess")]
    pub fn new() -> Self {
        Print { show: <T as Display>::fmt }
    }
}

impl<T: Debug> Print<T> {
    /// Creates a sink that prints records with `{:?}`.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// #[derive(Clone, Debug)]
    /// struct Ship { name: &'static str }
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("ships", Values::new([Ship { name: "Beagle" }])).sink("print", Print::debug());
    /// env.execute("harbour")?; // prints: Ship { name: "Beagle" }
    /// # Ok::<(), Error>(())
    /// ```
    pub fn debug() -> Self {
        Print { show: T::fmt }
    }
}

impl<T: 'static> Sink<T> for Print<T> {
    type Writer = PrintWriter<T>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<PrintWriter<T>> {
        let prefix = if context.parallelism() > 1 {
            format!("{}> ", context.subtask())
        } else {
            String::new()
        };
        // A full pipe blocks this thread until its reader continues, and the job must still be able to end.
        let thread = WriterThread::start(Stdout(io::stdout()), context.waker())?.detached();
        let lines = PrintedLines { show: self.show, prefix };
        Ok(BufferedWriter::new(lines, thread).with_tap(context.record_tap()))
    }
}

/// Writes and flushes lines; standard output but for tests.
struct Stdout<W>(W);

impl<W: Write + Send + 'static> BlockingWriter for Stdout<W> {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        self.0.write_all(bytes).and_then(|()| self.0.flush()).map_err(|error| match error.kind() {
            // After `| head`, a restart could not print either, so this doesn't count as a failure.
            io::ErrorKind::BrokenPipe => {
                Error::unread("could not print: the reader of the standard output has exited")
            }
            _ => Error::external(format_args!("could not print: {error}")),
        })
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}

/// Prints the records of one subtask.
pub type PrintWriter<T> = BufferedWriter<PrintedLines<T>>;

/// Formats records as lines.
pub struct PrintedLines<T> {
    show: fn(&T, &mut fmt::Formatter<'_>) -> fmt::Result,
    prefix: String,
}

impl<T: 'static> FillBuffer<T> for PrintedLines<T> {
    const BUFFER_ITEMS: usize = 16 * 1024;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer) -> Result {
        let show = fmt::from_fn(|f| (self.show)(&record, f));
        buffer
            .append(|bytes| writeln!(bytes, "{}{show}", self.prefix))
            .map_err(|error| Error::user(format_args!("a record can't be printed: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::sink::SinkWriter;
    use tidegate_engine::time::Timestamp;
    use tidegate_engine::waker::Waker;

    struct Gone;

    impl Write for Gone {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn writer<T: 'static>(
        show: Print<T>,
        prefix: &str,
        to: impl Write + Send + 'static,
    ) -> PrintWriter<T> {
        let thread = WriterThread::start(Stdout(to), Waker::none()).unwrap();
        let lines = PrintedLines { show: show.show, prefix: prefix.to_owned() };
        BufferedWriter::new(lines, thread)
    }

    #[test]
    fn each_record_is_printed_on_a_line_with_its_subtask() {
        let (mut read, to) = io::pipe().unwrap();
        let mut writer = writer(Print::debug(), "1> ", to);
        writer.write(Timestamp::MIN, "a").unwrap();
        writer.write(Timestamp::MIN, "b\n").unwrap();
        SinkWriter::<&str>::close(&mut writer).unwrap();
        writer.buffer.thread.finish().unwrap();
        let mut text = String::new();
        io::Read::read_to_string(&mut read, &mut text).unwrap();
        assert_eq!(text, "1> \"a\"\n1> \"b\\n\"\n");
    }

    #[test]
    fn a_closed_standard_output_is_reported() {
        let mut writer = writer(Print::new(), "", Gone);
        writer.write(Timestamp::MIN, 1).unwrap();
        SinkWriter::<i32>::close(&mut writer).unwrap();
        let error = writer.buffer.thread.finish().unwrap_err().to_string();
        assert_eq!(error, "could not print: the reader of the standard output has exited");
    }
}
