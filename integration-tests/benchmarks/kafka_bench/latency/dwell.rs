//! The time that records spend in a relay, from socket to socket. The preloaded library of `dwell.c` measures it.

use crate::quantiles::Quantiles;
use std::fs;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// One record in this many gets a tag. A prime number doesn't keep step with the batches.
const SAMPLED_RECORDS: u64 = 17;

/// Tags some records, after the number with which they begin. No two get the same tag.
pub fn tag(record: &mut [u8], number: u64) {
    static TAGS: AtomicU32 = AtomicU32::new(0);
    if !number.is_multiple_of(SAMPLED_RECORDS) {
        return;
    }

    let tag = [b"dwell:".as_slice(), &TAGS.fetch_add(1, Relaxed).to_ne_bytes()].concat();
    if let Some(room) = record[size_of::<u64>()..].get_mut(..tag.len()) {
        room.copy_from_slice(&tag);
    }
}

/// Returns the times since the last call; `None` without the library, or without a relay.
pub fn take_times() -> Option<Quantiles> {
    let path = std::env::var_os("TIDEGATE_DWELL_FILE")?;
    let bytes = fs::read(&path).ok()?;
    fs::write(&path, []).ok()?;
    Quantiles::of(bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect())
}
