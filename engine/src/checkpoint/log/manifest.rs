//! The facts about a logged state that belong to one checkpoint, and not to the pieces that it shares with others.

use crate::checkpoint::codec::{decode, decode_from, encode_into};
use crate::checkpoint::incremental::IncrementalSnapshot;
use crate::checkpoint::schema::Input;
use crate::error::Result;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The slices of a window at a barrier.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LiveSlices {
    /// The oldest slice. Earlier ones were dropped, although the log may still have their entries.
    pub first: i64,
    /// The first window that has not fired.
    pub unfired: i64,
}

/// The manifest of a state that has nothing but its log.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogManifest {
    /// The estimated size of the entries that were neither replaced nor removed.
    pub live_bytes: u64,
    pub slices: Option<LiveSlices>,
}

impl LogManifest {
    pub fn of(image: &IncrementalSnapshot) -> Result<Self> {
        decode(&image.manifest)
    }

    /// Returns logged entries as a whole snapshot would have had them at this checkpoint.
    pub fn bring_up_to_date<'a>(&self, entries: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        let Some(LiveSlices { first, unfired }) = self.slices else {
            return Ok(entries.into());
        };

        let mut live = Vec::with_capacity(entries.len());
        let mut input = Input(entries);
        while !input.0.is_empty() {
            let ((number, _), header_bytes) = decode_from::<(i64, i64)>(input.0)?;
            input.take(header_bytes)?;
            let slice = input.bytes()?;

            if number >= first {
                encode_into(&(number, unfired, slice.len()), &mut live)?;
                live.extend_from_slice(slice);
            }
        }
        Ok(live.into())
    }
}
