//! The parts that all routes share: their description, who may call them, and how they fail.

mod audit;
pub(crate) mod certificates;
mod failure;
mod guard;
mod permission;
mod route;

pub(crate) use audit::Audit;
pub(crate) use failure::{Answer, Failure};
pub(crate) use guard::{Guard, hash_of};
pub(crate) use permission::{ANONYMOUS, Caller, Permission, Refusal};
pub(crate) use route::{
    Answers, CALLER_ROLE, Content, Entry, FORWARDED, IGNORED_SETTINGS, part, routes,
};
