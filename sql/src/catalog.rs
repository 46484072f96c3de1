//! The tables, views and functions of a script, as DataFusion's planner asks for them.
//!
//! The planner resolves names and gives a query its shape. None of its optimiser's rules run, so that another version of it
//! can't move a filter, or change what a step stores.

mod declared;
mod definition;
mod messages;

pub use definition::time_column;

use crate::functions::Functions;

use crate::parse::rewrite::Rewrite;
use crate::problem::{PlanResult, Problem, refuse};
use crate::tables::{Table, inference};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion_common::config::ConfigOptions;
use datafusion_common::{Column, DataFusionError, TableReference};
use datafusion_expr::planner::{ContextProvider, ExprPlanner};
use datafusion_expr::{
    AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, LogicalPlanBuilder, ScalarUDF, TableSource,
    WindowUDF,
};
use datafusion_sql::planner::SqlToRel;
use datafusion_sql::sqlparser::ast::{Query, Statement};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table as queries see it.
pub struct CatalogTable {
    pub table: Arc<Table>,
    pub schema: SchemaRef,
    /// The value of each column of `schema`, from the columns that the table stores.
    pub values: Vec<Expr>,
    /// The column of `schema` that has the event time.
    pub time: Option<usize>,
}

impl CatalogTable {
    /// Describes a table without computed columns.
    pub fn plain(table: Table, time: Option<usize>) -> Self {
        let values =
            table.columns.iter().map(|field| Column::from_name(field.name()).into()).collect();
        CatalogTable {
            schema: Arc::new(Schema::new(table.columns.clone())),
            table: Arc::new(table),
            values,
            time,
        }
    }
}

impl TableSource for CatalogTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }
}

/// The query of a `CREATE VIEW`.
struct View(LogicalPlan);

impl TableSource for View {
    fn schema(&self) -> SchemaRef {
        self.0.schema().inner().clone()
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.0))
    }
}

/// All names that a query may use.
pub struct Catalog {
    pub functions: Functions,
    tables: BTreeMap<String, Arc<CatalogTable>>,
    views: BTreeMap<String, Arc<View>>,
    rewrite: Rewrite,
    options: ConfigOptions,
    planners: [Arc<dyn ExprPlanner>; 1],
}

impl Catalog {
    pub fn new(functions: Functions) -> Self {
        let mut options = ConfigOptions::default();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.parse_float_as_decimal = true;
        options.sql_parser.collect_spans = true;
        options.sql_parser.default_null_ordering = "nulls_min".to_owned();

        Catalog {
            rewrite: Rewrite::new(functions.names()),
            planners: [declared::planner(&functions)],
            tables: BTreeMap::new(),
            views: BTreeMap::new(),
            functions,
            options,
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.tables.contains_key(name) || self.views.contains_key(name)
    }

    /// Returns the warnings about the queries so far.
    pub fn warnings(&mut self) -> &mut Vec<String> {
        &mut self.rewrite.warnings
    }

    fn check_new(&self, name: &str) -> PlanResult {
        if self.has(name) {
            refuse!(near: name, "a table or view named '{name}' exists already; choose another name");
        }
        Ok(())
    }

    pub fn add(&mut self, table: CatalogTable) -> PlanResult {
        self.check_new(&table.table.name)?;
        self.tables.insert(table.table.name.clone(), Arc::new(table));
        Ok(())
    }

    pub fn table(&self, name: &str) -> PlanResult<&Arc<CatalogTable>> {
        match self.tables.get(name) {
            Some(table) => Ok(table),
            None if self.has(name) => refuse!(near: name, "'{name}' is a view; write to a table"),
            None if self.tables.is_empty() => {
                refuse!(near: name, "unknown table '{name}'; declare it with CREATE TABLE, or read a file as in FROM '{name}.csv'")
            }
            None => {
                Err(Problem::unknown("table", name, self.tables.keys().chain(self.views.keys())))
            }
        }
    }

    pub fn add_view(&mut self, name: &str, columns: &[String], query: Box<Query>) -> PlanResult {
        self.check_new(name)?;
        let mut plan = self.plan(query, Some(name))?;

        if !columns.is_empty() {
            let results = plan.schema().columns();
            if results.len() != columns.len() {
                refuse!(near: name, "the view names {} columns, and its query has {}", columns.len(), results.len());
            }
            let renamed = results
                .into_iter()
                .zip(columns)
                .map(|(result, name)| Expr::from(result).alias(name));
            plan = LogicalPlanBuilder::from(plan).project(renamed)?.build()?;
        }

        self.views.insert(name.to_owned(), Arc::new(View(plan)));
        Ok(())
    }

    pub fn plan(&mut self, mut query: Box<Query>, view: Option<&str>) -> PlanResult<LogicalPlan> {
        self.rewrite.apply(&mut query, view)?;
        for file in std::mem::take(&mut self.rewrite.files) {
            if !self.has(&file.value) {
                let table = inference::table_of(&file.value)
                    .map_err(|problem| problem.near(&file.value))?;
                self.add(CatalogTable::plain(table, None))?;
            }
        }

        Ok(SqlToRel::new(self).sql_statement_to_plan(Statement::Query(query))?)
    }
}

impl ContextProvider for Catalog {
    fn get_table_source(
        &self,
        name: TableReference,
    ) -> Result<Arc<dyn TableSource>, DataFusionError> {
        match self.views.get(name.table()) {
            Some(view) => Ok(view.clone()),
            None => Ok(self.table(name.table())?.clone()),
        }
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        declared::scalar(&self.functions, name)
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        declared::aggregate(name)
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        declared::rank(name)
    }

    fn get_higher_order_meta(&self, _: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        &self.planners
    }

    fn options(&self) -> &ConfigOptions {
        &self.options
    }

    fn udf_names(&self) -> Vec<String> {
        self.functions.names()
    }

    fn udaf_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn udwf_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        Vec::new()
    }
}
