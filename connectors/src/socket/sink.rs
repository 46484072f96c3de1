//! A sink that sends lines to a TCP server.

use super::read::connect;
use crate::format::{Encoder, FormatContext, frames};
use crate::kit::buffered_writer::{BufferedWriter, FillBuffer, ThreadBuffer};
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use std::fmt::Display;
use std::io::Write;
use std::net::{Shutdown, TcpStream};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{RecoveryContext, Sink};

/// Sends each record as a line to a TCP server, formatted with `{}`. Each subtask has its own connection.
///
/// A connection that breaks fails the job, because it is unknown which lines have arrived.
///
/// A checkpoint waits until the lines before it are sent. The server may still lose them: it doesn't acknowledge lines.
/// After a recovery, the lines after the checkpoint are sent again.
#[derive(Clone, Debug)]
pub struct SocketSink {
    address: String,
}

impl SocketSink {
    /// Creates a sink that sends lines to the server at `host:port`.
    ///
    /// ```
    /// # use std::{io, net::TcpListener, thread};
    /// # use tidegate::{connectors::SocketSink, prelude::*};
    /// # let server = TcpListener::bind("127.0.0.1:0")?;
    /// # let address = server.local_addr()?.to_string();
    /// let received = thread::spawn(move || io::read_to_string(server.accept()?.0));
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("levels", Values::new([3, 5])).sink("gauge", SocketSink::connect(address));
    /// env.execute("gauge")?;
    /// assert_eq!(received.join().unwrap()?, "3\n5\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn connect(address: impl Into<String>) -> Self {
        SocketSink { address: address.into() }
    }

    /// Sends records in a [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{SocketSink, format::CsvRow};
    ///
    /// let points = SocketSink::connect("localhost:9000").encoder(CsvRow::<(u32, u32)>::new(["x", "y"]));
    /// ```
    pub fn encoder<E>(self, encoder: E) -> EncodedSocketSink<E> {
        EncodedSocketSink { socket: self, encoder }
    }

    fn start(&self, context: &OpenContext<'_>) -> Result<WriterThread> {
        let connection = Connection { address: self.address.clone(), stream: None };
        // A server that doesn't read blocks this thread for ever, and the job must still be able to end.
        Ok(WriterThread::start(connection, context.waker())?.detached())
    }
}

impl<T: Display + 'static> Sink<T> for SocketSink {
    type Writer = SocketWriter;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<SocketWriter> {
        Ok(BufferedWriter::new(SocketText, self.start(context)?).with_tap(context.record_tap()))
    }
}

/// A [`SocketSink`] with a message format.
#[derive(Clone, Debug)]
pub struct EncodedSocketSink<E> {
    socket: SocketSink,
    encoder: E,
}

impl<T: 'static, E: Encoder<T>> Sink<T> for EncodedSocketSink<E> {
    type Writer = BufferedWriter<SocketFrames<E>>;

    fn recover_in(&self, _: &RecoveryContext<'_>, _: Option<Vec<Vec<u8>>>) -> Result<Vec<u8>> {
        self.encoder.begin(&FormatContext::default())
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let mut encoder = self.encoder.clone();
        encoder.open(context.begun().unwrap_or_default())?;
        Ok(BufferedWriter::new(SocketFrames(encoder), self.socket.start(context)?)
            .with_tap(context.record_tap()))
    }
}

/// Encodes records as frames.
pub struct SocketFrames<E>(E);

impl<T, E: Encoder<T>> FillBuffer<T> for SocketFrames<E> {
    const BUFFER_ITEMS: usize = 64 * 1024;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer) -> Result {
        buffer
            .append(|bytes| frames::append(&mut self.0, &record, bytes))
            .map_err(|reason| Error::user(format_args!("could not encode a record: {reason}")))
    }
}

struct Connection {
    address: String,
    stream: Option<TcpStream>,
}

impl Connection {
    #[cold]
    fn failed(&self, error: &std::io::Error) -> Error {
        Error::external(format_args!(
            "can't send to {}: {error}; is the server running there?",
            self.address
        ))
    }
}

impl BlockingWriter for Connection {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            // On this thread, because it may take seconds to connect.
            None => connect(&self.address).map_err(|error| self.failed(&error))?,
        };
        self.stream.insert(stream).write_all(bytes).map_err(|error| self.failed(&error))
    }

    fn end(&mut self) -> Result {
        let Some(stream) = self.stream.take() else {
            return Ok(());
        };
        stream.shutdown(Shutdown::Write).map_err(|error| self.failed(&error))
    }
}

/// Sends the records of one subtask.
pub type SocketWriter = BufferedWriter<SocketText>;

/// Formats records as lines.
pub struct SocketText;

impl<T: Display + 'static> FillBuffer<T> for SocketText {
    const BUFFER_ITEMS: usize = 64 * 1024;

    fn write(&mut self, record: T, buffer: &mut ThreadBuffer) -> Result {
        buffer.append(|bytes| writeln!(bytes, "{record}")).map_err(Error::internal)
    }
}
