//! Estimates the memory of a value from its fields, which serde lists.

use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use serde::Serialize;

/// Tags, lengths and short texts all take at least a word in memory.
const WORD: usize = 8;

/// The estimated size of a value.
#[derive(Clone, Copy, Default)]
pub struct Size {
    /// Its bytes in memory.
    pub bytes: usize,
    /// The number of its fields, which is the cost of the estimate. Single bytes are counted in bulk, and left out.
    pub fields: usize,
}

impl Size {
    /// Estimates the size of a value, and copies none of it.
    pub fn of(value: &impl Serialize) -> Size {
        let mut size = Size::default();
        // The checkpoint reports a value that can't be encoded.
        _ = bincode::serde::encode_into_writer(value, &mut size, bincode::config::legacy());
        size
    }
}

impl Writer for Size {
    #[inline]
    fn write(&mut self, field: &[u8]) -> Result<(), EncodeError> {
        if field.len() == 1 {
            self.bytes += 1;
        } else {
            self.bytes += field.len().next_multiple_of(WORD);
            self.fields += 1;
        }
        Ok(())
    }
}
