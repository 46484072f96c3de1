//! Relays the output of workers to the master's own output, in whole lines.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::thread::{self, JoinHandle};

/// The output before a worker's job starts that is kept, for the error message of a worker that can't start it.
const MAX_STARTUP_BYTES: usize = 64 << 10;

/// The stream of this process to which a worker's output goes.
#[derive(Clone, Copy)]
pub(super) enum Stream {
    Output,
    Error,
}

impl Stream {
    fn write(self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Output => {
                let mut output = io::stdout().lock();
                output.write_all(bytes)?;
                output.flush()
            }
            Stream::Error => io::stderr().lock().write_all(bytes),
        }
    }
}

/// Returns the line that a worker prints before its job starts. All output before it is dropped: the master runs the same
/// code, and has printed it already.
pub(super) fn start_marker(worker: u32) -> String {
    format!("tidegate: worker {worker} begins\n")
}

/// Starts a thread that copies the output after `marker` to a stream of this process, in whole lines. The thread ends
/// when the worker closes the pipe. If there was no marker, it returns the last output.
pub(super) fn relay(
    from: impl Read + Send + 'static,
    to: Stream,
    marker: String,
) -> io::Result<JoinHandle<Vec<u8>>> {
    thread::Builder::new().name("tidegate-output".into()).spawn(move || {
        let mut from = BufReader::with_capacity(MAX_STARTUP_BYTES, from);
        let mut early = Vec::new();
        loop {
            let line = early.len();
            match from.read_until(b'\n', &mut early) {
                Ok(0) | Err(_) => return early,
                Ok(_) if early[line..] == *marker.as_bytes() => break,
                Ok(_) => drop(early.drain(..early.len().saturating_sub(MAX_STARTUP_BYTES))),
            }
        }

        // An error means that this process's output was closed. Dropping the pipe lets the worker fail, too.
        let _ = copy_lines(&mut from, to);
        Vec::new()
    })
}

fn copy_lines(from: &mut impl BufRead, to: Stream) -> io::Result<()> {
    let mut unfinished = Vec::new();
    loop {
        let bytes = from.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            return if unfinished.is_empty() { Ok(()) } else { to.write(&unfinished) };
        }

        // Workers share this stream, so incomplete lines would mix.
        match bytes.iter().rposition(|byte| *byte == b'\n') {
            Some(end) => {
                unfinished.extend_from_slice(&bytes[..=end]);
                to.write(&unfinished)?;
                unfinished.clear();
                unfinished.extend_from_slice(&bytes[end + 1..]);
            }
            None => unfinished.extend_from_slice(bytes),
        }
        from.consume(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_before_the_marker_is_kept_for_error_messages() {
        let printed: &[u8] = b"starting\nerror: no such option\n";
        let thread = relay(printed, Stream::Error, start_marker(1)).expect("a thread");
        assert_eq!(thread.join().expect("it ends"), printed);
        let printed: &[u8] = b"starting\ntidegate: worker 1 begins\n";
        let thread = relay(printed, Stream::Error, start_marker(1)).expect("a thread");
        assert!(thread.join().expect("it ends").is_empty());
    }
}
