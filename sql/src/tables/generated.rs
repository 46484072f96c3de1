//! The connectors `datagen` and `faker`. A value depends only on its table, its column and the number of its row, unless it is a time.

mod datagen;
mod faker;
mod patterns;

use super::connector::{Abilities, Declaration, Listed, Reads, TableConnector};
use super::declared::declare_options;
use super::lookup::{LookupTable, RowFinder};
use super::source::Reading;
use super::{Rows, Table};
use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Layout, Rules};
use crate::row::zones::{self, LocalZone};
use crate::row::{Row, RowChange, Value, ValueResult, cast, maps, types};
use arrow::datatypes::DataType;
use fastrand::Rng;
use std::str::FromStr;
use std::sync::Arc;
use tidegate::operator::Clock;
use tidegate::prelude::*;
use tidegate_connectors::kit::lookup::{Find, Finder};
use tidegate_engine::hash::key_hash;

declare_options! { OPTIONS:
    /// The rows that all subtasks together produce in a second.
    RATE = "rows-per-second": Number or "10000";
    /// The table ends after so many rows. By default, only a sequence ends it.
    COUNT = "number-of-rows": Number;
    /// The options of each column, which [Generated tables](../sql/generated.md) lists.
    FIELDS = "fields.*": Text;
}

pub const DATAGEN: Listed = Listed { name: "datagen", options: &[OPTIONS], open: &open };
pub const FAKER: Listed = Listed { name: "faker", ..DATAGEN };

/// The most characters and items in the value of one column.
const MAX_SIZE: usize = 1 << 20;

/// Subtasks take turns with blocks of rows. Below this rate, the one that waits would hold the watermark back.
const MIN_PARALLEL_RATE: f64 = 100_000.0;

/// Makes the value of one column, or of a part of it.
type Maker = Box<dyn Fn(&mut Draw) -> ValueResult + Send + Sync>;

/// All that a value depends on.
struct Draw {
    random: Rng,
    row: u64,
    /// In milliseconds.
    now: i64,
}

struct Generated {
    columns: Arc<Columns>,
    rate: f64,
    count: Option<u64>,
    is_faker: bool,
}

/// The name, the seed and the maker of each column.
struct Columns(Vec<(String, u64, Maker)>);

impl Columns {
    fn row(&self, row: u64, columns: &[usize]) -> Result<Row> {
        let now = Clock::System.now().0;
        let value_of = |column: &usize| {
            let (name, seed, make) = &self.0[*column];
            let random = Rng::with_seed(key_hash(&(seed, row)));
            make(&mut Draw { random, row, now }).map_err(|reason| {
                Error::user(format_args!(
                    "could not generate '{name}': {reason}; change its options or its type"
                ))
            })
        };
        columns.iter().map(value_of).collect()
    }
}

fn open(declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
    declared.check_options(&[])?;
    let Declaration { options, table, warnings, listed, zone, .. } = declared;
    let rate = options.required(RATE)?;
    let rate = rate
        .value
        .parse()
        .ok()
        .filter(|rate| *rate > 0.0)
        .ok_or_else(|| rate.invalid("a number above 0"))?;

    let is_faker = listed.name == FAKER.name;
    let count = options.read(COUNT, Setting::number)?;
    let mut fields =
        FieldOptions { options, is_faker, zone, count, known: Vec::new(), imitated: Vec::new() };

    let mut columns = Vec::new();
    for (column, length) in table.query_columns.iter().zip(declared.lengths) {
        let name = column.name();
        let room =
            length.filter(|_| !is_faker).map_or(MAX_SIZE, |length| MAX_SIZE.min(length as usize));
        let maker = fields.maker(
            &format!("{}{name}", FIELDS.trim_end_matches('*')),
            column.data_type(),
            room,
        )?;
        columns.push((name.clone(), key_hash(&(declared.name, name)), maker));
    }

    let written =
        options.0.iter().filter(|option| option.name.starts_with(FIELDS.trim_end_matches('*')));
    let unused =
        Options(written.filter(|option| !fields.known.contains(&option.name)).cloned().collect());
    // Tutorials keep the expressions of columns that they have removed.
    if is_faker && unused.0.iter().all(|option| option.name.ends_with(".expression")) {
        warnings.extend(unused.0.iter().map(|option| {
            format!("'{}' belongs to no stored column of '{}'", option.name, table.name)
        }));
    } else {
        unused.allow_only(&[&Vec::from_iter(fields.known.iter().map(String::as_str))])?;
    }
    if !fields.imitated.is_empty() {
        warnings.push(format!(
            "'{}' draws from a short list of words or numbers for {}",
            table.name,
            fields.imitated.join(", ")
        ));
    }
    Ok(Box::new(Generated {
        columns: Arc::new(Columns(columns)),
        rate,
        count: fields.count,
        is_faker,
    }))
}

/// Reads the options of a table's fields. A *path* is the start of their names, such as `fields.address.city`.
struct FieldOptions<'a> {
    options: &'a Options,
    is_faker: bool,
    zone: LocalZone,
    /// The number of rows, which a sequence may lower.
    count: Option<u64>,
    /// The options that have been asked for.
    known: Vec<String>,
    /// The directives of `faker` that we lack.
    imitated: Vec<String>,
}

impl<'a> FieldOptions<'a> {
    fn get(&mut self, path: &str, name: &str) -> Option<&'a Setting> {
        let name = format!("{path}.{name}");
        let found = self.options.get(&name);
        self.known.push(name);
        found
    }

    fn required(&mut self, path: &str, name: &str) -> PlanResult<&'a Setting> {
        match self.get(path, name) {
            Some(option) => Ok(option),
            None => {
                refuse!(near: "WITH", "the table lacks the option '{path}.{name}'; add it after WITH")
            }
        }
    }

    /// Reads a number from 0 to `max`.
    fn up_to<T>(&mut self, path: &str, name: &str, max: T) -> PlanResult<Option<T>>
    where
        T: FromStr + Copy + Default + PartialOrd + std::fmt::Display,
    {
        let Some(option) = self.get(path, name) else { return Ok(None) };
        let number =
            option.value.trim().parse().ok().filter(|number| (T::default()..=max).contains(number));
        number.map(Some).ok_or_else(|| option.invalid(&format!("a number from 0 to {max}")))
    }

    /// Returns the maker of values that have at most `room` characters and items.
    fn maker(&mut self, path: &str, data_type: &DataType, room: usize) -> PlanResult<Maker> {
        let make: Maker = match data_type {
            DataType::Struct(fields) => {
                let parts = fields.iter().map(|field| {
                    self.maker(
                        &format!("{path}.{}", field.name()),
                        field.data_type(),
                        room / fields.len(),
                    )
                });
                let parts = parts.collect::<PlanResult<Vec<_>>>()?;
                Box::new(move |draw| {
                    parts
                        .iter()
                        .map(|make| make(draw))
                        .collect::<ValueResult<Vec<_>>>()
                        .map(Value::list)
                })
            }
            DataType::List(item) => self.collection(path, data_type, item.data_type(), room)?,
            _ if self.is_faker => self.expression(path, data_type, room)?,
            _ => self.simple(path, data_type, room)?,
        };

        let Some(rate) = self.up_to(path, "null-rate", 1.0)? else { return Ok(make) };
        Ok(Box::new(
            move |draw| if draw.random.f64() < rate { Ok(Value::Null) } else { make(draw) },
        ))
    }

    fn collection(
        &mut self,
        path: &str,
        data_type: &DataType,
        item: &DataType,
        room: usize,
    ) -> PlanResult<Maker> {
        let length = self
            .up_to(path, "length", room)?
            .unwrap_or(if self.is_faker { 1 } else { 3 })
            .min(room);
        let room = room / length.max(1);
        let is_multiset = maps::is_multiset(data_type);
        let is_map = maps::is_map(data_type) && !is_multiset;

        let item =
            maps::parts(data_type).filter(|_| is_multiset).map_or(item, |[element, _]| element);
        let make = match item {
            _ if is_map => self.pair(path, data_type, room)?,
            simple if self.is_faker && !simple.is_nested() => {
                self.expression(path, simple, room)?
            }
            _ if self.is_faker => self.maker(path, item, room)?,
            _ => self.maker(&format!("{path}.element"), item, room)?,
        };

        Ok(Box::new(move |draw| {
            let mut items = (0..length).map(|_| make(draw)).collect::<ValueResult<Vec<_>>>()?;
            if is_multiset {
                items.sort();
                let counted = items
                    .chunk_by(Value::eq)
                    .map(|same| (same[0].clone(), Value::Int(same.len() as i64)));
                return Ok(maps::from_pairs(counted));
            }
            Ok(if is_map { maps::union(&[Value::list(items)]) } else { Value::list(items) })
        }))
    }

    fn pair(&mut self, path: &str, map: &DataType, room: usize) -> PlanResult<Maker> {
        let [key, value] = maps::parts(map).expect("it is a map");
        let key = self.maker(&format!("{path}.key"), key, room / 2)?;
        let value = self.maker(&format!("{path}.value"), value, room / 2)?;
        Ok(Box::new(move |draw| Ok(Value::list([key(draw)?, value(draw)?]))))
    }

    /// Returns the maker of times whose distance from the clock is in a range of milliseconds.
    fn near_now(&self, data_type: &DataType, distances: std::ops::RangeInclusive<i64>) -> Maker {
        let of_clock = zones::with(&types::TIMESTAMP, self.zone);
        let data_type = data_type.clone();
        Box::new(move |draw| {
            let at = Value::Time(draw.now.saturating_add(draw.random.i64(distances.clone())));
            crate::row::time::checked(at.micros())?;
            cast::cast(&at, &of_clock, &data_type)
        })
    }
}

impl TableConnector for Generated {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities {
            reads: Some(Reads::NewRows),
            is_endless: self.count.is_none(),
            is_serial: self.rate < MIN_PARALLEL_RATE,
            allows_lookups: self.is_faker,
            ..Abilities::default()
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        let all = self.columns.clone();
        let read = reading.columns.to_vec();
        let make = move |row| all.row(row, &read).map(RowChange::insert);

        let source = Generator::new(self.count.unwrap_or(u64::MAX), make).per_second(self.rate);
        Ok(reading.with(Layout::whole(&[], &Rules::default()), source))
    }

    fn finder(&self, lookup: LookupTable) -> PlanResult<RowFinder> {
        Ok(Arc::new(Invented { columns: self.columns.clone(), lookup }))
    }
}

/// Answers each key of a lookup with one row, which is always the same.
struct Invented {
    columns: Arc<Columns>,
    lookup: LookupTable,
}

impl Invented {
    fn rows_for(&self, key: &Value) -> Result<Arc<[Row]>> {
        let LookupTable { columns, keys, program, .. } = &self.lookup;
        let Some(stored) = self.lookup.as_stored(key).into_iter().next() else {
            return Ok(Arc::default());
        };

        let mut row = self.columns.row(key_hash(key), columns)?;
        for ((column, _), value) in keys.iter().zip(stored) {
            row[columns.partition_point(|read| read < column)] = value;
        }
        Ok(program.run_all(vec![row]).map_err(Error::user)?.into())
    }
}

impl Finder<Value, Row> for Invented {
    fn check(&self) -> Result {
        Ok(())
    }

    fn open(self: Arc<Self>, _: &OpenContext<'_>) -> Result<Find<Value, Row>> {
        Ok(Box::new(move |keys, _| keys.iter().map(|key| self.rows_for(key)).collect()))
    }
}
