//! The meaning that a file gives to a column beyond its type in Arrow.

use crate::mapping::calendar::Calendar;
use crate::mapping::tree::Spelling;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Meaning {
    Plain,
    Spelled(Spelling),
    Time(Calendar),
    /// The meanings of the parts of a struct, a list or a map.
    Parts(Vec<Meaning>),
}

impl Meaning {
    pub fn part(&self, position: usize) -> &Meaning {
        match self {
            Meaning::Parts(parts) => &parts[position],
            _ => &Meaning::Plain,
        }
    }
}
