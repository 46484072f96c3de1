//! Lets SQL take whole columns instead of single rows, and skip the row groups that its filters can't match.

use super::footer::Footer;
use super::projection::Projection;
use crate::format::columns::meaning::Meaning;
use crate::mapping::calendar::Calendar;
use crate::mapping::tree::Tree;
use arrow_array::{Array, ArrayRef, StructArray};
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::basic::{ColumnOrder, SortOrder};
use parquet::file::metadata::RowGroupMetaData;
use serde::de::DeserializeOwned;
use std::panic::RefUnwindSafe;

/// Reads the columns of a file without serde.
pub trait ColumnReader<T>: Send + Sync + RefUnwindSafe {
    /// Returns one record that stands for all these rows. After `None`, they are read one by one.
    fn read(&self, columns: &Columns<'_>) -> Option<T>;

    /// Returns the field whose texts it prefers as a dictionary with keys of 32 bits. It may still get plain texts.
    fn dictionary_field(&self) -> Option<&str>;

    /// Returns `false` if it needs every row. The bounds of many columns take time to find.
    fn has_filter(&self) -> bool;

    /// Returns `false` if it needs no row whose values lie between these bounds. A bound that is null is unknown.
    fn needs(&self, least: &Columns<'_>, greatest: &Columns<'_>) -> bool;
}

/// Some rows of a file.
pub struct Columns<'a> {
    /// The number of rows.
    pub rows: usize,
    /// The fields that the file has. One whose array would not tell its values has none.
    pub fields: Vec<(&'static str, Option<ArrayRef>)>,
    projection: &'a Projection,
}

impl<'a> Columns<'a> {
    /// `array_at` gets a position among the columns of the projection.
    fn new(
        rows: usize,
        projection: &'a Projection,
        array_at: impl Fn(usize) -> Option<ArrayRef>,
    ) -> Self {
        let fields = projection.fields.iter().map(|&(position, field)| {
            match projection.meaning.part(position) {
                Meaning::Plain | Meaning::Time(Calendar::Gregorian) => (field, array_at(position)),
                _ => (field, None),
            }
        });
        Columns { rows, fields: fields.collect(), projection }
    }

    pub(super) fn of(rows: &StructArray, projection: &'a Projection) -> Self {
        Columns::new(rows.len(), projection, |position| Some(rows.column(position).clone()))
    }

    /// Returns one row with the least values of a row group, and one with the greatest.
    pub(super) fn bounds(
        footer: &Footer,
        group: &RowGroupMetaData,
        projection: &'a Projection,
    ) -> [Self; 2] {
        let statistics =
            |position: usize| statistics_of(footer, group, projection.columns[position]);
        [
            Columns::new(1, projection, |position| {
                statistics(position)?.row_group_mins([group]).ok()
            }),
            Columns::new(1, projection, |position| {
                statistics(position)?.row_group_maxes([group]).ok()
            }),
        ]
    }

    /// Returns a record that has only the values from the names of the file's folders.
    pub fn constants<T: DeserializeOwned>(&self) -> Option<T> {
        Tree::Map(self.projection.constants.clone()).read(true).ok()
    }
}

fn statistics_of<'a>(
    footer: &'a Footer,
    group: &RowGroupMetaData,
    column: usize,
) -> Option<StatisticsConverter<'a>> {
    let schema = footer.arrow.schema();
    let field = schema.field(column);

    // Writers have disagreed about the order of decimals and about NaN, and in the deprecated fields also about that of text.
    if field.data_type().is_numeric() && !field.data_type().is_integer() {
        return None;
    }
    let converter =
        StatisticsConverter::try_new(field.name(), schema, footer.arrow.parquet_schema()).ok()?;
    let leaf = converter.parquet_column_index()?;
    let stored = group.column(leaf).statistics()?;
    (!stored.is_min_max_deprecated() && has_usual_order(footer, leaf)).then_some(converter)
}

/// Returns `true` if the bounds of a column follow the order of its type. Files that don't say so compare with signs.
fn has_usual_order(footer: &Footer, leaf: usize) -> bool {
    let file = footer.arrow.metadata().file_metadata();
    match file.column_orders().and_then(|orders| orders.get(leaf)) {
        Some(ColumnOrder::TYPE_DEFINED_ORDER(_)) => true,
        Some(ColumnOrder::UNKNOWN) => false,
        _ => file.schema_descr().column(leaf).sort_order() == SortOrder::SIGNED,
    }
}
