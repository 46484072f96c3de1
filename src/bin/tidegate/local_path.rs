//! The parser of options that name a file or folder of this machine.

use clap::builder::{PathBufValueParser, TypedValueParser};
use std::path::PathBuf;

/// Returns a parser that accepts paths and `file:` URLs, and rejects other URLs.
pub(crate) fn local_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(tidegate_engine::location::local_path)
}
