//! State of operators: keyed state with typed handles, timers, broadcast state and operator state.

mod backed;
mod broadcast;
pub(crate) mod cache;
mod changes;
mod checkpointed;
mod chunked;
mod combining;
mod context;
mod deadlines;
mod elements;
mod entry;
mod expiry;
mod list;
mod map;
mod map_table;
mod migration;
#[doc(hidden)]
pub mod paged;
mod registry;
mod settings;
mod size;
mod sorted;
mod store;
mod table;
mod table_snapshot;
#[cfg(test)]
mod tests;
mod timers;
mod tracked;
mod ttl;
mod unseen;
mod upgraded;
mod value;

pub use backed::BackedTable;
pub use broadcast::{BroadcastState, BroadcastStates};
pub(crate) use changes::max_changes;
pub(crate) use chunked::{ChunkedList, Position};
pub use combining::{AggregatingState, ReducingState};
pub use context::{BroadcastContext, RecordContext};
pub(crate) use deadlines::SpilledDeadlines;
pub use elements::{ElementsState, OperatorStates};
pub use list::ListState;
pub use map::MapState;
pub(crate) use registry::Address;
pub use registry::{KeyScope, KeyedStates, StateTable};
pub use settings::{AutoState, RocksDbSettings, StateBackend};
#[doc(hidden)]
pub use size::Size;
pub use sorted::SortedState;
pub use table::KeyTable;
pub use timers::{Timer, Timers};
pub(crate) use timers::{TimerFormat, TimerQueue};
pub use ttl::{Expiring, Forever, Lifetime, StateTtl};
pub use unseen::Unseen;
pub use value::ValueState;
