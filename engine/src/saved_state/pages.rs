//! The pages of a state's large keys. People see each key as one entry, so tools read and drop these together with it.

use super::blocks::Blocks;
use crate::checkpoint::EntryType;
use crate::checkpoint::codec::decode;
use crate::checkpoint::entry_type::RawEntry;
use crate::checkpoint::schema::Input;
use crate::error::Result;
use crate::state::paged::Tails;
use std::borrow::Cow;
use std::collections::HashMap;

/// The stored pages of one key, by their numbers.
#[derive(Default)]
struct KeyPages {
    unread: usize,
    read: HashMap<u64, Vec<u8>>,
}

/// The pages of one subtask. They are read only as far as the entries need them, which come in the same order of key groups.
pub(super) struct SavedPages<'a> {
    owner_type: &'a EntryType,
    page_type: EntryType,
    blocks: Blocks,
    by_key: HashMap<Vec<u8>, KeyPages>,
}

impl<'a> SavedPages<'a> {
    /// Counts the pages of each key, in a first pass.
    pub fn open(
        blocks: impl Fn() -> Blocks,
        page_type: EntryType,
        owner_type: &'a EntryType,
    ) -> Result<Self> {
        let mut by_key = HashMap::<_, KeyPages>::new();
        for block in blocks() {
            page_type.each(&block?.bytes, &mut |page| {
                let (key, _) = split_id(page, owner_type)?;
                by_key.entry(key.to_vec()).or_default().unread += 1;
                Ok(())
            })?;
        }
        Ok(SavedPages { owner_type, page_type, blocks: blocks(), by_key })
    }

    fn take(&mut self, key: &[u8]) -> Result<Option<KeyPages>> {
        while self.by_key.get(key).is_some_and(|pages| pages.unread > 0)
            && let Some(block) = self.blocks.next()
        {
            self.page_type.each(&block?.bytes, &mut |page| {
                let (key, number) = split_id(page, self.owner_type)?;
                if let Some(pages) = self.by_key.get_mut(key) {
                    pages.unread -= 1;
                    pages.read.insert(number, page.value.to_vec());
                }
                Ok(())
            })?;
        }
        Ok(self.by_key.remove(key))
    }

    /// Adds all that the pages of a key have to its stored value.
    pub fn append_to(&mut self, key: &[u8], value: &mut Cow<'_, [u8]>) -> Result {
        let Some(mut pages) = self.take(key)? else { return Ok(()) };
        let mut tails = Tails {
            page_shape: &self.page_type.value,
            read: &mut |number| Ok(pages.read.remove(&number)),
            max_bytes: usize::MAX,
        };
        tails.append_to(value.to_mut(), &self.owner_type.value)
    }
}

/// Returns the stored key to which a page belongs, and its number.
pub(super) fn split_id<'a>(page: RawEntry<'a>, owner_type: &EntryType) -> Result<(&'a [u8], u64)> {
    let mut id = Input(page.key);
    Ok((id.value(&owner_type.key)?, decode(id.0)?))
}
