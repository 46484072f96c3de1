//! SQL's types as Arrow's: their names, and the type in which two of them meet.

use super::{decimal, maps, zones};
use arrow::datatypes::DataType::{self, *};
use arrow::datatypes::{Field, Fields, TimeUnit};

/// `TIMESTAMP(3)`, the type of the clock and of the bounds of windows.
pub const TIMESTAMP: DataType = Timestamp(TimeUnit::Millisecond, None);
/// `TIMESTAMP(6)`, which is also the type without a precision.
pub const FINE_TIMESTAMP: DataType = Timestamp(TimeUnit::Microsecond, None);
pub const TIME: DataType = Time32(TimeUnit::Millisecond);

/// The name of the item of an `ARRAY`.
pub const ITEM: &str = "element";

/// The precision and the zone that a script declares for a time. Checkpoints contain neither.
#[derive(Clone)]
pub struct DeclaredTime {
    /// The names of its column and of the fields around it.
    pub path: Vec<String>,
    pub digits: Option<u64>,
    /// `true` for a `TIMESTAMP_LTZ`.
    pub is_instant: bool,
    /// `true` if version 0.1.2 wrote it to Parquet as an instant.
    pub was_instant: bool,
}

impl DeclaredTime {
    pub fn of<'a>(times: &'a [Self], column: &str) -> Option<&'a Self> {
        times.iter().find(|time| time.path == [column])
    }

    /// Returns the timestamps in a query's column. `zoned` is its type in a zone other than UTC.
    pub fn of_result(column: &Field, zoned: &DataType) -> Vec<Self> {
        let mut times = Vec::new();
        let mut parts = vec![(vec![column.name().clone()], zoned)];
        while let Some((path, data_type)) = parts.pop() {
            let below = |name: &str| [&path[..], &[name.to_owned()]].concat();
            match data_type {
                Timestamp(..) => times.push(DeclaredTime {
                    is_instant: zones::of(data_type).is_some(),
                    was_instant: path.len() > 1 || zones::of(column.data_type()).is_some(),
                    digits: None,
                    path,
                }),
                List(item) => parts.push((below(name_in_path(item, data_type)), item.data_type())),
                Struct(fields) => parts
                    .extend(fields.iter().map(|field| (below(field.name()), field.data_type()))),
                _ => {}
            }
        }
        times
    }

    /// Returns the times in the parts of a column.
    pub fn within(times: &[Self], column: &str) -> Vec<Self> {
        let below = times.iter().filter(|time| time.path.len() > 1 && time.path[0] == column);
        below.map(|time| DeclaredTime { path: time.path[1..].to_vec(), ..*time }).collect()
    }
}

/// In the path of a time, the entries of a multiset have the name of a map's.
fn name_in_path<'a>(item: &'a Field, list: &DataType) -> &'a str {
    if maps::is_map(list) { maps::ENTRY } else { item.name() }
}

/// Returns a column in which the timestamps that `times` declares as instants are [marked](zones::is_marked).
pub fn with_marks(column: &Field, times: &[DeclaredTime]) -> Field {
    let within = DeclaredTime::within(times, column.name());
    let data_type = match column.data_type() {
        Timestamp(unit, _)
            if DeclaredTime::of(times, column.name()).is_some_and(|time| time.is_instant) =>
        {
            Timestamp(*unit, Some(zones::UTC.into()))
        }
        list @ List(item) => {
            let marked =
                with_marks(&Field::clone(item).with_name(name_in_path(item, list)), &within);
            list_like(item, marked.data_type().clone())
        }
        Struct(fields) => Struct(fields.iter().map(|field| with_marks(field, &within)).collect()),
        other => other.clone(),
    };
    column.clone().with_data_type(data_type)
}

/// Returns a column with milliseconds instead of seconds, which Parquet doesn't have. Its timestamps are instants, unless `times`
/// declares them as local ones.
pub fn for_parquet(column: &Field, times: &[DeclaredTime]) -> Field {
    let within = DeclaredTime::within(times, column.name());
    let data_type = match column.data_type() {
        Timestamp(unit, _) => {
            let is_instant =
                DeclaredTime::of(times, column.name()).is_none_or(|time| time.is_instant);
            Timestamp(TimeUnit::Millisecond.max(*unit), is_instant.then(|| zones::UTC.into()))
        }
        map @ List(entry) if maps::is_map(map) => {
            let pair = for_parquet(&Field::clone(entry).with_name(maps::ENTRY), &within);
            let Struct(parts) = pair.data_type() else { unreachable!("an entry is a pair") };
            let key = Field::clone(&parts[0]).with_nullable(false);
            Map(
                Field::new_struct(maps::ENTRY, vec![key.into(), parts[1].clone()], false).into(),
                false,
            )
        }
        List(item) => List(for_parquet(item, &within).into()),
        Struct(fields) => Struct(fields.iter().map(|field| for_parquet(field, &within)).collect()),
        other => other.clone(),
    };
    column.clone().with_data_type(data_type)
}

pub fn column(name: &str, data_type: DataType) -> Field {
    Field::new(name, data_type, true)
}

pub fn array_of(item: DataType) -> DataType {
    List(column(ITEM, item).into())
}

/// Returns an array or a map like the one that has `item`, with another type for that.
pub fn list_like(item: &Field, data_type: DataType) -> DataType {
    List(item.clone().with_data_type(data_type).into())
}

/// Returns the type of the elements of an array or a multiset, or of the pairs of a map.
pub fn element_of(collection: &DataType) -> &DataType {
    match (collection, maps::parts(collection)) {
        (_, Some([element, _])) if maps::is_multiset(collection) => element,
        (List(item), _) => item.data_type(),
        _ => &Null,
    }
}

pub fn has_rows(collection: &DataType) -> bool {
    matches!(element_of(collection), Struct(_))
}

/// Returns the type of `TIMESTAMP(digits)`.
pub fn timestamp(digits: u64) -> DataType {
    match digits {
        0 => Timestamp(TimeUnit::Second, None),
        1..=3 => TIMESTAMP,
        _ => FINE_TIMESTAMP,
    }
}

/// Returns the finest unit of the timestamps in a type; `None` if it has none.
pub fn finest_unit(data_type: &DataType) -> Option<TimeUnit> {
    match data_type {
        Timestamp(unit, _) => Some(*unit),
        List(item) => finest_unit(item.data_type()),
        Struct(fields) => fields.iter().filter_map(|field| finest_unit(field.data_type())).max(),
        _ => None,
    }
}

/// Returns `true` if two types differ at most in the precision of their timestamps.
pub fn are_alike(one: &DataType, other: &DataType) -> bool {
    one == other || finest_unit(one).is_some() && name(one) == name(other)
}

/// Returns the name of a column's type in a `CREATE TABLE`.
pub fn declared_name(data_type: &DataType) -> String {
    match data_type {
        Null => "STRING".to_owned(),
        Timestamp(TimeUnit::Second, _) => name(data_type) + "(0)",
        Timestamp(TimeUnit::Millisecond, _) => name(data_type) + "(3)",
        _ => name(data_type),
    }
}

/// Returns the name in SQL. Checkpoints contain it, so it lacks the precision of timestamps.
pub fn name(data_type: &DataType) -> String {
    let word = match data_type {
        Null => "NULL",
        Boolean => "BOOLEAN",
        Int8 => "TINYINT",
        Int16 => "SMALLINT",
        Int32 => "INT",
        Int64 => "BIGINT",
        Float32 => "FLOAT",
        Float64 => "DOUBLE",
        Utf8 => "STRING",
        Binary => "BYTES",
        Date32 => "DATE",
        Time32(_) => "TIME",
        Timestamp(..) if zones::of(data_type).is_some() => "TIMESTAMP_LTZ",
        Timestamp(..) => "TIMESTAMP",
        Interval(_) | Duration(_) => "INTERVAL",
        Decimal128(precision, scale) => return format!("DECIMAL({precision}, {scale})"),
        List(_) if maps::is_multiset(data_type) => {
            return format!("MULTISET<{}>", name(element_of(data_type)));
        }
        List(_) if let Some([key, value]) = maps::parts(data_type) => {
            return format!("MAP<{}, {}>", name(key), name(value));
        }
        List(item) => return format!("ARRAY<{}>", name(item.data_type())),
        Struct(fields) => {
            let describe = |field: &Field| {
                format!("`{}` {}", field.name().replace('`', "``"), name(field.data_type()))
            };
            return format!(
                "ROW<{}>",
                fields.iter().map(|field| describe(field)).collect::<Vec<_>>().join(", ")
            );
        }
        Map(..) => "MAP",
        _ => "an unsupported type",
    };
    word.to_owned()
}

/// Returns the type in which SQL holds a column of a Parquet file or a field of a Rust type.
pub fn nearest(foreign: &DataType) -> Option<DataType> {
    Some(match foreign {
        Null | Boolean | Int8 | Int16 | Int32 | Int64 | Float32 | Float64 | Decimal128(_, 0..) => {
            foreign.clone()
        }
        own if maps::is_map(own) || zones::of(own).is_some() => own.clone(),
        UInt8 | UInt16 => Int32,
        UInt32 | UInt64 => Int64,
        Float16 => Float32,
        Decimal32(precision, scale @ 0..) | Decimal64(precision, scale @ 0..) => {
            Decimal128(*precision, *scale)
        }
        Utf8 | LargeUtf8 | Utf8View => Utf8,
        Binary | LargeBinary | BinaryView | FixedSizeBinary(_) => Binary,
        Date32 | Date64 => Date32,
        Time32(_) | Time64(_) => TIME,
        Timestamp(unit, _) => Timestamp((*unit).min(TimeUnit::Microsecond), None),
        List(item) | LargeList(item) => array_of(nearest(item.data_type())?),
        Struct(fields) => {
            Struct(fields.iter().map(|field| nearest_column(field)).collect::<Option<Fields>>()?)
        }
        _ => return None,
    })
}

pub fn nearest_column(foreign: &Field) -> Option<Field> {
    Some(column(foreign.name(), nearest(foreign.data_type())?))
}

/// Returns the type that holds the values of both, as Flink chooses it.
pub fn common(one: &DataType, other: &DataType) -> Option<DataType> {
    Some(match (one, other) {
        _ if one == other => one.clone(),
        (Null, known) | (known, Null) => known.clone(),
        (Date32, time @ Timestamp(..)) | (time @ Timestamp(..), Date32) => time.clone(),
        (Timestamp(one, zone), Timestamp(other, other_zone)) => {
            Timestamp(*one.max(other), zone.clone().or(other_zone.clone()))
        }
        (Struct(fields), Struct(others))
            if fields
                .iter()
                .map(|field| field.name())
                .eq(others.iter().map(|field| field.name())) =>
        {
            let fields = fields.iter().zip(others).map(|(field, other)| {
                Some(column(field.name(), common(field.data_type(), other.data_type())?))
            });
            Struct(fields.collect::<Option<Fields>>()?)
        }
        (List(one), List(other)) if one.name() == other.name() => {
            list_like(one, common(one.data_type(), other.data_type())?)
        }
        _ if !one.is_numeric() || !other.is_numeric() => return None,
        (Float32, whole) | (whole, Float32) if whole.is_integer() => Float32,
        _ if one.is_floating() || other.is_floating() => Float64,
        _ if one.is_integer() && other.is_integer() => one.max(other).clone(),
        _ => decimal::common(one, other),
    })
}

/// Returns `true` if a value may be written to a column without `CAST`. A number that is too large is an error of its row.
pub fn is_assignable(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (Null, _) | (Date32 | Timestamp(..), Date32 | Timestamp(..)) => true,
        _ if maps::is_map(from) != maps::is_map(to) => false,
        (List(from), List(to)) => is_assignable(from.data_type(), to.data_type()),
        (Struct(from), Struct(to)) => {
            from.len() == to.len()
                && from
                    .iter()
                    .zip(to)
                    .all(|(from, to)| is_assignable(from.data_type(), to.data_type()))
        }
        _ if to.is_integer() => from.is_integer() || matches!(from, Decimal128(_, 0)),
        _ => from == to || from.is_numeric() && to.is_numeric(),
    }
}
