//! The parts that all routes share: their description, who may call them, and how they fail.

pub(crate) mod audit;
pub(crate) mod certificates;
pub(crate) mod failure;
pub(crate) mod guard;
pub(crate) mod permission;
pub(crate) mod route;
