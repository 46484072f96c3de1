//! The names and result types of aggregates. `operators::accumulator` computes them.

use crate::problem::{PlanResult, refuse};
use crate::row::decimal::{MAX_DIGITS, MIN_SCALE};
use crate::row::{maps, types};
use arrow::datatypes::DataType;

/// A function of all rows in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Aggregate {
    Count,
    Sum,
    Average,
    Min,
    Max,
    First,
    Last,
    List,
    Array,
    Collect,
    Spread { is_sample: bool, is_root: bool },
}

/// The number of first names in [`ALL`] that a program can't give to its own functions.
pub const RESERVED: usize = 12;

pub const ALL: [(&str, Aggregate); 17] = [
    ("count", Aggregate::Count),
    ("sum", Aggregate::Sum),
    ("avg", Aggregate::Average),
    ("min", Aggregate::Min),
    ("max", Aggregate::Max),
    ("first_value", Aggregate::First),
    ("last_value", Aggregate::Last),
    ("listagg", Aggregate::List),
    ("var_pop", Aggregate::Spread { is_sample: false, is_root: false }),
    ("var_samp", Aggregate::Spread { is_sample: true, is_root: false }),
    ("stddev_pop", Aggregate::Spread { is_sample: false, is_root: true }),
    ("stddev_samp", Aggregate::Spread { is_sample: true, is_root: true }),
    ("variance", Aggregate::Spread { is_sample: true, is_root: false }),
    ("stddev", Aggregate::Spread { is_sample: true, is_root: true }),
    ("array_agg", Aggregate::Array),
    ("$array_agg", Aggregate::Array),
    ("collect", Aggregate::Collect),
];

impl Aggregate {
    pub fn named(name: &str) -> Option<Self> {
        ALL.into_iter().find(|(known, _)| *known == name).map(|(_, aggregate)| aggregate)
    }

    pub fn name(self) -> &'static str {
        ALL.into_iter().find(|(_, known)| *known == self).map_or("", |(name, _)| name)
    }

    /// Returns `true` if its result is one of the values.
    pub fn chooses(self) -> bool {
        matches!(self, Aggregate::Min | Aggregate::Max | Aggregate::First | Aggregate::Last)
    }

    /// Returns `true` if its result has all of them.
    pub fn gathers(self) -> bool {
        matches!(self, Aggregate::List | Aggregate::Array | Aggregate::Collect)
    }

    pub fn result_type(self, arguments: &[DataType]) -> PlanResult<DataType> {
        use Aggregate::*;
        use DataType::{Decimal128, Float64, Int64, Null, Utf8};

        Ok(match (self, arguments) {
            (Count, [_]) | (Sum | Average | Spread { .. }, [Null]) => Int64,
            (Min | Max | First | Last, [any]) => any.clone(),
            (Array, [any]) => types::array_of(any.clone()),
            (Collect, [any]) => maps::multiset_of(any.clone()),
            (List, [Utf8] | [Utf8, Utf8]) => Utf8,
            (Sum, [whole]) if whole.is_integer() => Int64,
            (Sum, [Decimal128(_, scale)]) => Decimal128(MAX_DIGITS as u8, *scale),
            (Average | Spread { .. }, [Decimal128(_, scale)]) => {
                Decimal128(MAX_DIGITS as u8, (*scale).max(MIN_SCALE as i8))
            }
            (Spread { .. }, [float]) if float.is_floating() => Float64,
            (Sum | Average | Spread { .. }, [number]) if number.is_numeric() => number.clone(),
            _ => {
                let expected = match self {
                    Sum | Average | Spread { .. } => "a number",
                    List => "a text and a separator",
                    _ => "one value",
                };
                let found = arguments.iter().map(types::name).collect::<Vec<_>>().join(", ");
                let name = self.name().to_uppercase();
                refuse!(near: &name, "{name} takes {expected}, not ({found}); change the arguments, or convert one with CAST")
            }
        })
    }
}
