//! Remembers which keys mean which fields. Most records of a stream have the same keys, and matching them takes longer than
//! reading a record.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The most lists of keys that a thread remembers, and the size of each.
const MAX_LISTS: usize = 32;
const MAX_BYTES: usize = 64 << 10;

/// The positions of keys that mean a field with another name.
pub(super) type Renames = Rc<[(usize, &'static str)]>;

struct Known {
    fields: &'static [&'static str],
    keys: Vec<String>,
    renames: Renames,
}

thread_local! {
    static KNOWN: RefCell<VecDeque<Known>> = const { RefCell::new(VecDeque::new()) };
}

pub(super) fn recall<'a>(
    fields: &'static [&'static str],
    keys: impl Iterator<Item = Cow<'a, str>> + Clone,
) -> Option<Renames> {
    KNOWN.with_borrow(|known| {
        known
            .iter()
            .find(|known| {
                std::ptr::eq(known.fields, fields)
                    && keys.clone().eq(known.keys.iter().map(String::as_str))
            })
            .map(|known| known.renames.clone())
    })
}

pub(super) fn remember(fields: &'static [&'static str], keys: Vec<Cow<'_, str>>, renames: Renames) {
    let bytes: usize = keys.iter().map(|key| size_of::<String>() + key.len()).sum();
    if bytes > MAX_BYTES {
        return;
    }

    let keys = keys.into_iter().map(Cow::into_owned).collect();
    KNOWN.with_borrow_mut(|known| {
        known.push_front(Known { fields, keys, renames });
        known.truncate(MAX_LISTS);
    });
}
