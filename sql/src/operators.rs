//! The operators of queries. A row may have more columns than an operator needs, after those that it does.

pub mod accumulator;
pub mod aggregate;
mod arrivals;
pub mod as_of;
pub mod calc;
pub mod exact_floats;
pub mod found_pairs;
pub mod frames;
pub mod held;
pub mod held_deletions;
pub mod history;
pub mod initial_content;
pub mod join;
pub mod join_order;
pub mod latest;
pub mod lifetimes;
pub mod lookup;
pub mod outliving;
mod paged_rows;
pub mod pairing;
pub mod rejects;
mod runs;
pub mod slots;
pub mod sorting;
pub mod stateful;
pub mod summaries;
pub mod top;
pub mod unnest;
pub mod windows;

#[cfg(test)]
mod tests;
