//! The output of `SHOW`, `DESCRIBE` and `EXPLAIN`.

use super::{Reader, Script, WrittenQuery};
use crate::catalog::{CatalogTable, Named};
use crate::parse::{Object, Shown};
use crate::problem::{PlanResult, refuse};
use crate::row::{text, types};
use crate::settings::Edition;
use crate::shown::explanation::explain;
use crate::steps::{Planner, Query};
use crate::tables::secrets::without_secrets;
use arrow::datatypes::{DataType, Field, Fields};
use unicode_width::UnicodeWidthStr;

const COLUMN_TITLES: [&str; 3] = ["name", "type", "notes"];

impl Script {
    pub(super) fn explain(&self, query: WrittenQuery) -> PlanResult<String> {
        let reader = Reader::Terminal { has_checkpoints: false };
        Ok(explain(&self.plan_queries(&[query], &reader, "", Edition::Present)?, ""))
    }

    pub(super) fn columns_of(&self, query: &Query) -> PlanResult<Fields> {
        Planner::new(&self.catalog, &self.settings, "", Edition::Present).columns_of(query)
    }

    pub(super) fn report(&mut self, shown: Shown) -> PlanResult<String> {
        let namespaces = &self.catalog.namespaces;
        let [catalog, database] = &namespaces.current;

        Ok(match shown {
            Shown::All(object, path, filter) => {
                let (kind, names) = match object {
                    Object::Catalog => ("catalog", namespaces.catalogs.keys().cloned().collect()),
                    Object::Database => {
                        ("database", namespaces.databases_in(path.first().unwrap_or(catalog)))
                    }
                    Object::Function => {
                        ("function", self.catalog.functions.listed().into_iter().collect())
                    }
                    Object::View => ("view", self.catalog.names_in(&path, object)),
                    Object::Table => ("table", self.catalog.names_in(&path, object)),
                };
                list(kind, names.into_iter().filter(|name| filter.accepts(name)))
            }
            Shown::UserFunctions(filter) => list(
                "function",
                self.user_functions.iter().filter(|name| filter.accepts(name)).cloned(),
            ),
            Shown::Catalog(name) => {
                let [name, database] = namespaces.first_database(&name)?;
                let kind = namespaces.foreign_type(&name).unwrap_or("generic_in_memory".to_owned());
                aligned(["name", "type", "default database"], [[name, kind, database]].into_iter())
            }
            Shown::Current(Object::Catalog) => list("current catalog", [catalog.clone()]),
            Shown::Current(_) => list("current database", [database.clone()]),
            Shown::Jars => list("jar", []),
            Shown::Modules => list("module", ["core".to_owned()]),
            Shown::Settings => {
                let settings =
                    self.settings.options.0.iter().map(|set| (set.name.clone(), set.value.clone()));
                let latest = std::collections::BTreeMap::from_iter(settings);
                aligned(["key", "value"], latest.into_iter().map(Into::into))
            }
            Shown::Columns(path) => self.describe(&path)?,
            Shown::Declaration(path) => self.declaration(&path)?,
            Shown::Sampled(place) => {
                self.catalog.sample(&place)?;
                let path = [place];
                self.declaration(&path).or_else(|_| self.describe(&path))?
            }
        })
    }

    fn declaration(&self, path: &[String]) -> PlanResult<String> {
        let Some(declaration) = &self.catalog.entry(path)?.declaration else {
            refuse!(
                "no single statement has declared '{}' as it is now; use DESCRIBE",
                path.join(".")
            );
        };
        Ok(without_secrets(declaration, &self.literal_secrets, &self.catalog.connectors) + ";\n")
    }

    fn describe(&self, path: &[String]) -> PlanResult<String> {
        let (columns, table) = match &self.catalog.entry(path)?.named {
            Named::Table(table, _) => (table.schema.fields().clone(), Some(table)),
            Named::View(view) => (self.columns_of(&view.plan)?, None),
            Named::OutdatedView(reason) => return Err(reason.problem_of(&path.join("."))),
        };
        let rows = columns.iter().map(|column| {
            let notes = table.map(|table| notes_on(table, column)).unwrap_or_default();
            [column.name().clone(), types::declared_name(&declarable(column.data_type())), notes]
        });
        Ok(aligned(COLUMN_TITLES, rows))
    }
}

/// Replaces the type of `NULL`, which no declaration can name.
fn declarable(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Null => DataType::Utf8,
        DataType::List(item) => types::list_like(item, declarable(item.data_type())),
        DataType::Struct(fields) => {
            let replace =
                |field: &Field| field.clone().with_data_type(declarable(field.data_type()));
            DataType::Struct(fields.iter().map(|field| replace(field)).collect())
        }
        other => other.clone(),
    }
}

fn notes_on(source: &CatalogTable, column: &Field) -> String {
    let table = &source.table;
    let stored = table.column(column.name()).ok();
    let notes = [
        (stored.is_none(), "computed"),
        (stored.is_some_and(|index| !table.physical().contains(&index)), "metadata"),
        (stored.is_some_and(|index| !table.columns[index].is_nullable()), "not null"),
        (stored.is_some_and(|index| table.key.contains(&index)), "primary key"),
        (source.time.is_some_and(|index| source.schema.field(index) == column), "event time"),
    ];
    notes.iter().filter(|(holds, _)| *holds).map(|(_, note)| *note).collect::<Vec<_>>().join(", ")
}

fn list(kind: &str, names: impl IntoIterator<Item = String>) -> String {
    aligned([&format!("{kind} name")], names.into_iter().map(|name| [name]))
}

fn aligned<const N: usize>(titles: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let mut lines = vec![titles.map(str::to_owned)];
    lines.extend(rows.map(|row| row.map(|cell| text::printable(&cell))));

    let widths: [usize; N] = std::array::from_fn(|column| {
        lines.iter().map(|line| line[column].width()).max().unwrap_or(0)
    });
    lines.insert(1, widths.map(|width| "-".repeat(width)));

    let show = |line: &[String; N]| {
        let cells = line
            .iter()
            .zip(widths)
            .map(|(cell, width)| cell.clone() + &" ".repeat(width + 2 - cell.width()));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    lines.iter().map(show).collect()
}
