//! Flink's SQL on Tidegate. The program `tidegate-sql` runs scripts, and [`Sql`] makes a query a part of a job in Rust.
//!
//! DataFusion parses, resolves names and evaluates expressions. Types, time and state are ours, and no stored byte depends
//! on DataFusion. A script goes through `parse`, `catalog` and `steps` to a `plan`, whose `operators` and `tables` become a `job`.

mod answer;
mod calc;
mod catalog;
#[doc(hidden)]
pub mod command;
mod functions;
mod job;
mod operators;
mod options;
mod parse;
mod plan;
mod problem;
mod program;
mod row;
mod script;
mod settings;
mod shown;
mod steps;
mod tables;

pub use program::{RustFunction, Sql};
pub use row::layout::TableRow;
pub use tables::{Connector, DeclaredTable, OptionKind, TableOption};
