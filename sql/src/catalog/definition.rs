//! Adds the table of a `CREATE TABLE`, with its computed columns and its watermark.

use super::{Catalog, CatalogTable};
use crate::calc::compile::Compiler;
use crate::calc::intervals::with_offset;
use crate::parse::{ColumnSource, TableDefinition};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::types;
use crate::tables::Table;
use arrow::datatypes::{DataType, Fields, Schema};
use datafusion_common::{Column, DFSchema};
use datafusion_expr::Expr;
use datafusion_sql::planner::{PlannerContext, SqlToRel};
use datafusion_sql::sqlparser::ast;
use std::sync::Arc;

impl Catalog {
    /// Adds `table`, which has the stored columns of the definition.
    pub fn define(&mut self, mut table: Table, definition: TableDefinition) -> PlanResult {
        let mut fields = Vec::new();
        let mut values = Vec::new();
        for (name, source) in definition.columns {
            let value = match source {
                ColumnSource::Computed(text) => self.expression(*text, &table.columns)?,
                _ => Column::from_name(&name).into(),
            };
            fields.push(types::column(&name, self.type_of(&value, &table.columns)?));
            values.push(value);
        }

        let fields = Fields::from(fields);
        let mut time = None;
        if let Some((name, text)) = definition.watermark {
            time = Some(time_column(&fields, &name)?);
            table.watermark_delay = match with_offset(&self.expression(text, &fields)?) {
                (Expr::Column(column), offset @ ..=0) if column.name == name => Some(-offset),
                _ => {
                    refuse!(near: "WATERMARK", "invalid WATERMARK: expected {name}, or a delay as in {name} - INTERVAL '5' SECOND")
                }
            };
        }

        self.add(CatalogTable {
            table: Arc::new(table),
            schema: Arc::new(Schema::new(fields)),
            values,
            time,
        })
    }

    fn expression(&mut self, mut text: ast::Expr, columns: &Fields) -> PlanResult<Expr> {
        self.rewrite.apply(&mut text, None)?;
        let schema = DFSchema::try_from(Schema::new(columns.clone()))?;
        Ok(SqlToRel::new(self).sql_to_expr(text, &schema, &mut PlannerContext::new())?)
    }

    fn type_of(&self, value: &Expr, columns: &Fields) -> PlanResult<DataType> {
        let find = |column: &Column| {
            let (index, field) = columns.find(&column.name).expect("the planner has found it");
            (index, field.data_type().clone())
        };
        Ok(Compiler::new(&self.functions, &find).compile(value)?.data_type)
    }
}

pub fn time_column(columns: &Fields, name: &str) -> PlanResult<usize> {
    match columns.find(name) {
        Some((index, field)) if matches!(field.data_type(), DataType::Timestamp(..)) => Ok(index),
        Some((_, field)) => refuse!(
            near: "WATERMARK",
            "the event time '{name}' is {}; declare it as TIMESTAMP(3), or compute one with TO_TIMESTAMP_LTZ",
            types::name(field.data_type())
        ),
        None => Err(Problem::unknown("column", name, columns.iter().map(|field| field.name()))),
    }
}
