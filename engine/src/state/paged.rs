//! Sorted lists and maps of one key that may be larger than memory.
//!
//! A collection begins as an ordinary one in its key's entry: the *head*. Once that is full, further items go into the *tail*, a
//! B+ tree whose pages are the entries of a second table. Caches, snapshots and handovers then work by the page.
//!
//! A head is never shorter than [`Limits::head`] while it has a tail. So a small key costs no further lookup, and its entry needs
//! no link. A head may be longer, as after a restore from a version without pages; it is cut when it is next used.
//! There are two exceptions. After a restore by another build, some of its items may be equal; it is filled when it is next used.
//! And a table that can spill may have shorter heads, whose least length it saves beside its pages.

mod cursor;
mod hashed;
mod list;
mod map;
mod page;
mod queue;
mod repair;
mod routes;
mod sizing;
#[cfg(test)]
mod tests;
mod timeline;
mod tree;
mod whole;

pub use cursor::Cursor;
pub(crate) use hashed::{HashHead, Hashed, HashedMap, HashedPages};
pub use list::{ListOrder, MAX_SCANNED_ITEMS, PagedList, Place, TailIndex};
pub use map::{Edit, PagedMap};
pub(super) use page::{Page, PageId};
pub(crate) use queue::{ByArrival, QUEUE_LIMITS, Queue, QueuePages, QueueTail};
pub use routes::Search;
pub use timeline::{ByTime, Timeline, TimelinePages, TimelineTail};
pub(crate) use tree::{LIMITS, owner_of_tails};
pub use tree::{Limits, Pages, Tree, owner_of};
pub(crate) use whole::Tails;
