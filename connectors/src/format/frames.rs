//! Separates messages in files and sockets. Text ends with a newline. Other messages follow their length, as Protobuf's
//! `writeDelimitedTo` writes them.

use super::{Encoder, varint};
use memchr::memchr;
use std::io::{self, BufRead, BufReader, Read};

/// Appends the frame of a record.
#[inline]
pub(crate) fn append<T, E: Encoder<T>>(
    encoder: &mut E,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let start = out.len();
    encoder.encode(value, out)?;

    if !E::IS_TEXT {
        varint::insert((out.len() - start) as u64, start, out);
    } else if memchr(b'\n', &out[start..]).is_some() {
        return Err("it has a line break, and each message must be one line".to_owned());
    } else {
        out.push(b'\n');
    }
    Ok(())
}

/// Returns the first message of some whole frames, and the length of its frame. The last line needs no newline.
#[inline]
pub(crate) fn first(frames: &[u8], is_text: bool) -> (&[u8], usize) {
    let (message, length) = first_complete(frames, is_text).unwrap_or((frames, frames.len()));
    let message = if is_text { message.strip_suffix(b"\r").unwrap_or(message) } else { message };
    (message, length)
}

#[inline]
fn first_complete(bytes: &[u8], is_text: bool) -> Option<(&[u8], usize)> {
    if is_text {
        return memchr(b'\n', bytes).map(|end| (&bytes[..end], end + 1));
    }

    let mut rest = bytes;
    let length = usize::try_from(varint::take(&mut rest)?).ok()?;
    Some((rest.get(..length)?, bytes.len() - rest.len() + length))
}

/// Returns the whole frames that have arrived, or waits for one. The result is empty at the end of the input.
pub(crate) fn read(
    input: &mut BufReader<impl Read>,
    is_text: bool,
    max_bytes: usize,
) -> io::Result<Vec<u8>> {
    while let Err(error) = input.fill_buf() {
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }

    let buffer = input.buffer();
    let mut end = 0;
    while let Some((_, length)) = first_complete(&buffer[end..], is_text) {
        end += length;
    }

    let mut frames = buffer[..end].to_vec();
    if end > 0 || buffer.is_empty() {
        input.consume(end);
    } else if is_text {
        let length = input.take(max_bytes as u64 + 1).read_until(b'\n', &mut frames)?;
        check_length(length as u64, max_bytes)?;
    } else {
        let length = varint::read(input)?;
        varint::append(length, &mut frames);
        read_exactly(input, length, max_bytes, &mut frames)?;
    }
    Ok(frames)
}

/// Appends `length` bytes of the input. Memory grows with the bytes that arrive, because the length may be wrong.
pub(crate) fn read_exactly(
    input: &mut impl Read,
    length: u64,
    max_bytes: usize,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    check_length(length, max_bytes)?;
    if (input.take(length).read_to_end(out)? as u64) < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

pub(crate) fn check_length(length: u64, max_bytes: usize) -> io::Result<()> {
    if length > max_bytes as u64 {
        return Err(io::Error::other(format!(
            "a length of {length} bytes exceeds the limit of {max_bytes}"
        )));
    }
    Ok(())
}
