//! Decodes text in other encodings, such as the UTF-16 that Excel saves as "Unicode text".

use crate::files::source::input::Input;
use encoding_rs::{Decoder, DecoderResult, Encoding};
use std::io::{self, Read};

/// Takes the place of bytes that the encoding doesn't have. It is invalid in UTF-8 too, so their record is a bad one.
const MALFORMED_BYTE: u8 = 0xff;
const PIECE_BYTES: usize = 16 << 10;

/// The text of a file as UTF-8, without a byte order mark.
pub(crate) struct Decoded {
    pub(crate) input: Input,
    decoder: Decoder,
    /// `true` if more bytes may follow the present end.
    can_grow: bool,
    has_ended: bool,
    /// The bytes of the file; those in `begin..end` are not decoded yet.
    bytes: Vec<u8>,
    begin: usize,
    end: usize,
    text: Vec<u8>,
    /// The number of bytes of `text` that were returned.
    returned: usize,
}

impl Decoded {
    pub(crate) fn new(input: Input, encoding: &'static Encoding, can_grow: bool) -> Self {
        Decoded {
            input,
            decoder: encoding.new_decoder(),
            can_grow,
            has_ended: false,
            bytes: vec![0; PIECE_BYTES],
            begin: 0,
            end: 0,
            text: Vec::new(),
            returned: 0,
        }
    }

    /// Decodes the next piece. Returns `false` if the file has no more bytes.
    fn decode(&mut self) -> io::Result<bool> {
        if self.begin == self.end {
            self.end = self.input.read(&mut self.bytes)?;
            self.begin = 0;
        }
        let is_last = self.end == 0;
        if is_last && (self.can_grow || self.has_ended) {
            return Ok(false);
        }

        let bytes = &self.bytes[self.begin..self.end];
        // A character of one or two bytes has three bytes in UTF-8 at most. Some remain from the last piece.
        self.text.resize(3 * bytes.len() + 16, 0);
        self.returned = 0;
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, is_last);
        self.begin += read;
        self.text.truncate(written);

        match result {
            DecoderResult::Malformed(..) => self.text.push(MALFORMED_BYTE),
            DecoderResult::InputEmpty => self.has_ended = is_last,
            DecoderResult::OutputFull => {}
        }
        Ok(true)
    }
}

impl Read for Decoded {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.returned == self.text.len() {
            if !self.decode()? {
                return Ok(0);
            }
        }

        let count = (&self.text[self.returned..]).read(into)?;
        self.returned += count;
        Ok(count)
    }
}
