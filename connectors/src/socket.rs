//! Lines of text over TCP, to feed a job by hand and to watch its output.

mod lines;
mod read;
mod sink;
mod source;

pub use sink::{EncodedSocketSink, SocketSink, SocketWriter};
pub use source::{Reconnect, SocketLines, SocketReader};

#[cfg(test)]
mod tests;
