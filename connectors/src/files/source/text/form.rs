//! Recognizes files whose bytes must be converted before their lines are records: text in other encodings than UTF-8,
//! and JSON arrays.
//!
//! Positions count converted bytes, as they count decompressed ones. So such a file is read by one subtask, and from its
//! beginning after a recovery.

use super::decoded::Decoded;
use super::elements::{self, Elements};
use super::line_end::LineEnd;
use crate::files::source::input::Input;
use crate::files::source::plan::Split;
use crate::files::source::read_options::ReadOptions;
use crate::files::source::source_file::SourceFile;
use encoding_rs::{Encoding, UTF_8};
use std::fs::{self};
use std::io::{self, Read};

/// The conversion of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Form {
    /// The encoding of its text; `None` for UTF-8.
    pub(crate) encoding: Option<&'static Encoding>,
    /// `true` if its records are the elements of a JSON array.
    pub(crate) is_array: bool,
}

impl Form {
    /// Recognizes a file by its first bytes. A byte order mark is more certain than the source's option.
    pub(crate) fn of(split: &Split, options: ReadOptions) -> io::Result<Self> {
        let mut form = Form {
            encoding: options.encoding.filter(|encoding| *encoding != UTF_8),
            is_array: false,
        };
        if split.version.is_none() && !fs::metadata(&split.path)?.is_file() {
            return Ok(form);
        }

        let open = || SourceFile::open(split).and_then(Input::new);
        let mut first = Vec::new();
        // Damaged data are reported when the file is read.
        let _ = open()?.take(3).read_to_end(&mut first);
        if let Some((encoding, _)) = Encoding::for_bom(&first) {
            form.encoding = Some(encoding).filter(|encoding| *encoding != UTF_8);
        }

        if let Some(is_record) = options.is_record {
            let text = form.convert(open()?, false);
            form.is_array = elements::is_array(text, is_record, options.rules.max_record_bytes);
        }
        Ok(form)
    }

    /// Returns `true` if the file is read as it is.
    pub(crate) fn is_plain(self) -> bool {
        self == Form::default()
    }

    /// Converts a file while it is read. With `is_followed`, a plain file may get more bytes.
    pub(crate) fn convert(self, mut input: Input, is_followed: bool) -> Input {
        let can_grow = is_followed && !input.is_compressed();
        if let Some(encoding) = self.encoding {
            input = Input::Decoded(Box::new(Decoded::new(input, encoding, can_grow)));
        }
        if self.is_array {
            input = Input::Elements(Box::new(Elements::new(input, can_grow)));
        }
        input
    }

    /// Returns the offset at which a line of a file begins, in converted bytes.
    pub(crate) fn offset_of_line(
        self,
        split: &Split,
        line: u64,
        line_end: LineEnd,
    ) -> io::Result<u64> {
        let mut text = self.convert(SourceFile::open(split).and_then(Input::new)?, false);
        let mut piece = vec![0; 64 << 10];
        let mut offset = 0;
        let mut left = line - 1;

        while left > 0 {
            let count = text.read(&mut piece)?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }

            let mut at = 0;
            while left > 0
                && let Some(end) = line_end.find(&piece[at..count])
            {
                at += end + 1;
                left -= 1;
            }
            offset += if left == 0 { at } else { count } as u64;
        }
        Ok(offset)
    }
}
