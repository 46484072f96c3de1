//! Reads the checksums of table files from RocksDB's manifest. The crate has no call for them.
//!
//! A manifest is a sequence of blocks, which hold the fragments of records. Each record is an edit of the set of files.

use std::collections::HashMap;

const BLOCK_BYTES: usize = 32 << 10;
/// A fragment begins with its checksum, its length and its kind.
const HEADER_BYTES: usize = 7;
const WHOLE_RECORD: u8 = 1;
const LAST_FRAGMENT: u8 = 4;
/// RocksDB rotates the checksum of a fragment, and adds this.
const CHECKSUM_MASK: u32 = 0xa282_ead8;

/// The tags of the fields that can precede the new files in an edit, by their content.
const NUMBER_TAGS: [u64; 6] = [2, 3, 4, 9, 10, 203];
const TEXT_TAGS: [u64; 2] = [1, 8193];
const DELETED_FILE_TAG: u64 = 6;
const NEW_FILE_TAG: u64 = 103;

/// The tags of a new file's optional fields.
const END_TAG: u64 = 1;
const CHECKSUM_TAG: u64 = 7;

/// The CRC-32C of table files, by their numbers. Files of version 0.1 have none.
pub(super) type TableChecksums = HashMap<u64, u32>;

/// Returns `None` if the manifest is damaged.
pub(super) fn table_checksums(manifest: &[u8]) -> Option<TableChecksums> {
    let mut checksums = TableChecksums::new();
    let mut record = Vec::new();

    for mut block in manifest.chunks(BLOCK_BYTES) {
        while block.len() >= HEADER_BYTES {
            let (kind, fragment) = take_fragment(&mut block)?;
            record.extend_from_slice(fragment);

            if kind == WHOLE_RECORD || kind == LAST_FRAGMENT {
                Edit(&record).add_checksums(&mut checksums);
                record.clear();
            }
        }
    }
    record.is_empty().then_some(checksums)
}

/// Returns the kind and the content of the first fragment, if its checksum is right.
fn take_fragment<'a>(block: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (masked, rest) = block.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (checked, rest) = rest.split_at_checked(1 + usize::from(u16::from_le_bytes(*length)))?;
    *block = rest;

    let checksum = u32::from_le_bytes(*masked).wrapping_sub(CHECKSUM_MASK).rotate_left(15);
    (crc32c::crc32c(checked) == checksum).then(|| (checked[0], &checked[1..]))
}

/// The unread rest of a record.
struct Edit<'a>(&'a [u8]);

impl<'a> Edit<'a> {
    /// Stops at the first field that follows the new files.
    fn add_checksums(mut self, checksums: &mut TableChecksums) {
        while self.field(checksums).is_some() {}
    }

    fn field(&mut self, checksums: &mut TableChecksums) -> Option<()> {
        match self.number()? {
            NEW_FILE_TAG => self.new_file(checksums),
            DELETED_FILE_TAG => self.skip_numbers(2),
            tag if NUMBER_TAGS.contains(&tag) => self.skip_numbers(1),
            tag if TEXT_TAGS.contains(&tag) => self.text().map(drop),
            _ => None,
        }
    }

    fn new_file(&mut self, checksums: &mut TableChecksums) -> Option<()> {
        let (_level, number, _size) = (self.number()?, self.number()?, self.number()?);
        let (_first_key, _last_key) = (self.text()?, self.text()?);
        let (_first_change, _last_change) = (self.number()?, self.number()?);

        loop {
            match self.number()? {
                END_TAG => return Some(()),
                CHECKSUM_TAG => {
                    let checksum = self.text()?.try_into().map(u32::from_be_bytes);
                    checksums.extend(checksum.map(|checksum| (number, checksum)));
                }
                _ => _ = self.text()?,
            }
        }
    }

    fn skip_numbers(&mut self, count: usize) -> Option<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// Reads a number, of which each byte has seven bits.
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?.try_into().ok()?;
        self.0.split_off(..length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fragment(kind: u8, content: &[u8]) -> Vec<u8> {
        let checked = [&[kind], content].concat();
        let masked = crc32c::crc32c(&checked).rotate_right(15).wrapping_add(CHECKSUM_MASK);
        [&masked.to_le_bytes()[..], &(content.len() as u16).to_le_bytes(), &checked].concat()
    }

    #[test]
    fn a_record_continues_in_the_next_block() {
        let file = [103, 0, 42, 9, 1, b'a', 1, b'z', 0, 0, 7, 4, 0, 0, 1, 2, 1];
        let (start, end) = file.split_at(5);

        // The first record leaves room for that start, or too little for any fragment.
        for (left, continued) in [
            (
                HEADER_BYTES + start.len(),
                [fragment(2, start), fragment(LAST_FRAGMENT, end)].concat(),
            ),
            (3, [vec![0; 3], fragment(WHOLE_RECORD, &file)].concat()),
        ] {
            let first = fragment(WHOLE_RECORD, &vec![0; BLOCK_BYTES - HEADER_BYTES - left]);
            let manifest = [first, continued].concat();
            assert_eq!(table_checksums(&manifest), Some([(42, 258)].into()));
        }
    }
}
