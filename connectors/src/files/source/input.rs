//! Reads plain, compressed and converted files alike.

use super::source_file::SourceFile;
use super::text::decoded::Decoded;
use super::text::elements::Elements;
use crate::format::compression::{Compression, ZstdFrames};
use flate2::bufread::GzDecoder;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};

/// An open file or device.
pub(crate) enum Input {
    Plain(SourceFile),
    Gzip(Box<GzipMembers>),
    Zstd(Box<ZstdFrames<BufReader<SourceFile>>>),

    Decoded(Box<Decoded>),
    Elements(Box<Elements>),
}

impl Input {
    /// Opens a file with the compression that its first bytes show.
    pub(crate) fn new(file: impl Into<SourceFile>) -> io::Result<Self> {
        let mut file = file.into();
        Ok(match Compression::of_file(&mut file)? {
            None | Some(Compression::Other(_)) => Input::Plain(file),
            Some(Compression::Gzip) => Input::Gzip(Box::new(GzipMembers::new(file))),
            Some(Compression::Zstd) => Input::Zstd(Box::new(ZstdFrames::new(BufReader::new(file)))),
        })
    }

    /// Returns `true` for compressed data.
    pub(crate) fn is_compressed(&self) -> bool {
        match self {
            Input::Plain(_) => false,
            Input::Gzip(_) | Input::Zstd(_) => true,
            Input::Decoded(decoded) => decoded.input.is_compressed(),
            Input::Elements(elements) => elements.input.is_compressed(),
        }
    }

    /// Returns a local file if it isn't compressed.
    pub(crate) fn plain_file(&self) -> Option<&File> {
        match self {
            Input::Plain(file) => file.local(),
            Input::Gzip(_) | Input::Zstd(_) => None,
            Input::Decoded(decoded) => decoded.input.plain_file(),
            Input::Elements(elements) => elements.input.plain_file(),
        }
    }

    /// Returns the read position in the stored, possibly compressed, bytes.
    pub(crate) fn position(&mut self) -> u64 {
        let file = match self {
            Input::Plain(file) => Some(file),
            Input::Gzip(members) => {
                members.member.as_mut().map(|member| member.get_mut().get_mut())
            }
            Input::Zstd(frames) => Some(frames.input.get_mut()),

            Input::Decoded(decoded) => return decoded.input.position(),
            Input::Elements(elements) => return elements.input.position(),
        };
        file.and_then(|file| file.stream_position().ok()).unwrap_or(0)
    }
}

impl Read for Input {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Input::Plain(file) => file.read(into),
            Input::Gzip(members) => members.read(into),
            Input::Zstd(frames) => frames.read(into),

            Input::Decoded(decoded) => decoded.read(into),
            Input::Elements(elements) => elements.read(into),
        }
    }
}

/// Decompresses all members of a gzip file as one stream. Zeros after a member are padding: tapes, block devices and
/// some archives add them.
pub(crate) struct GzipMembers {
    /// `None` only inside `next_member`.
    member: Option<GzDecoder<BufReader<SourceFile>>>,
}

impl GzipMembers {
    fn new(file: SourceFile) -> Self {
        let file = BufReader::with_capacity(1 << 16, file);
        GzipMembers { member: Some(GzDecoder::new(file)) }
    }

    /// Begins the next member. Returns `false` at the end of the file.
    fn next_member(&mut self) -> io::Result<bool> {
        let Some(member) = &mut self.member else {
            return Ok(false);
        };

        // Skip the padding up to 0x1f, the first byte of a gzip header.
        let file = member.get_mut();
        loop {
            let bytes = file.fill_buf()?;
            let Some(&first) = bytes.first() else {
                return Ok(false);
            };
            if first == 0x1f {
                break;
            }
            if first != 0 {
                let reason = "something else than gzip follows the end of its data";
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }

            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            file.consume(zeros);
        }

        self.member = self.member.take().map(GzDecoder::into_inner).map(GzDecoder::new);
        Ok(true)
    }
}

impl Read for GzipMembers {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.member {
            let count = member.read(into)?;
            // An empty buffer also gets no bytes, which doesn't mean that the member has ended.
            if count > 0 || into.is_empty() || !self.next_member()? {
                return Ok(count);
            }
        }
        Ok(0)
    }
}
