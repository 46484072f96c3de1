//! Turns the bytes of a file into records of text: encodings, line ends and headers.

pub(crate) mod cutter;
pub(crate) mod decoded;
pub(crate) mod elements;
pub(crate) mod form;
pub(crate) mod header;
pub(crate) mod line_end;
