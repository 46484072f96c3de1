//! The parts that all routes share: their description, who may call them, and how they fail.

mod audit;
pub(crate) mod certificates;
mod failure;
mod fields;
mod guard;
mod permission;
mod route;

pub(crate) use audit::Audit;
pub(crate) use failure::{Answer, Failure};
pub(crate) use fields::{Fields, IgnoredFields};
pub(crate) use guard::{Guard, hash_of, hash_of_token};
pub(crate) use permission::{ANONYMOUS, Caller, Permission, Refusal};
pub(crate) use route::{
    Answers, CALLER_NAME, CALLER_ROLE, Content, Entry, FORWARDED, IGNORED_FIELDS, IGNORED_SETTINGS,
    name_ignored, part, routes,
};
