//! Tests of whole window operators against models.

mod calendar;
mod co_group;
mod cuts;
pub(crate) mod sliced;
