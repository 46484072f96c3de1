//! Recognizes compressed files by their first bytes, and reads zstd.

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, Read};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Compression {
    Gzip,
    Zstd,
    /// One that can't be read, with its name.
    Other(&'static str),
}

impl Compression {
    pub(crate) fn of(start: &[u8]) -> Option<Self> {
        Some(match start {
            [0x1f, 0x8b, ..] => Compression::Gzip,
            // The second one starts a frame without data, as `pzstd` writes it.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Compression::Zstd,
            [b'B', b'Z', b'h', b'1'..=b'9', block @ ..]
                if block.starts_with(b"1AY&SY") || block.starts_with(b"\x17rE8") =>
            {
                Compression::Other("bzip2")
            }
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Compression::Other("xz"),
            [b'P', b'K', 3, 4, ..] => Compression::Other("zip, as Excel's workbooks are"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Compression::Other("lz4"),
            [b'7', b'z', 0xbc, 0xaf, ..] => Compression::Other("7z"),
            [0xff, 6, 0, 0, b's', b'N', ..] => Compression::Other("snappy"),
            _ => return None,
        })
    }

    /// Returns the error of a source that can't read this compression.
    pub(crate) fn refuse(self) -> io::Error {
        let name = match self {
            Compression::Gzip => "gzip",
            Compression::Zstd => "zstd",
            Compression::Other(name) => name,
        };
        io::Error::other(format!("it is compressed with {name}"))
    }
}

/// Fails if a file is compressed as a whole.
pub(crate) fn expect_plain(input: &mut impl BufRead) -> io::Result<()> {
    Compression::of(input.fill_buf()?).map_or(Ok(()), |compression| Err(compression.refuse()))
}

/// Decompresses all frames of zstd as one stream.
pub(crate) struct ZstdFrames<R> {
    pub(crate) input: R,
    frame: FrameDecoder,
}

impl<R: BufRead> ZstdFrames<R> {
    pub(crate) fn new(input: R) -> Self {
        ZstdFrames { input, frame: FrameDecoder::new() }
    }

    /// Decodes a block, or starts a frame. Returns `false` at the end of the input.
    fn advance(&mut self) -> io::Result<bool> {
        let decoded = if self.frame.is_finished() {
            let stored = self.frame.get_checksum_from_data();
            if stored.is_some() && stored != self.frame.get_calculated_checksum() {
                return Err(io::Error::other("a frame of zstd has a wrong checksum"));
            }
            if self.input.fill_buf()?.is_empty() {
                return Ok(false);
            }
            self.frame.reset(&mut self.input)
        } else {
            self.frame
                .decode_blocks(&mut self.input, BlockDecodingStrategy::UptoBlocks(1))
                .map(drop)
        };

        match decoded {
            Ok(()) => Ok(true),
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => self.skip(length.into()).map(|()| true),
            // This kind tells a source that follows the file to wait for the rest.
            Err(_) if self.input.fill_buf()?.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn skip(&mut self, length: u64) -> io::Result<()> {
        if io::copy(&mut self.input.by_ref().take(length), &mut io::sink())? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if !self.advance()? {
                return Ok(0);
            }
        }
        self.frame.read(into)
    }
}
