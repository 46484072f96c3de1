//! The tables, views and functions of a script, as DataFusion's planner asks for them.
//!
//! The planner resolves names and gives a query its shape. None of its optimiser's rules run, so that another version of it
//! can't move a filter, or change what a step stores.

mod declared;
mod definition;
mod entries;
mod messages;
mod names;
mod subqueries;
mod unnest;

pub use definition::time_column;
pub use entries::Named;
pub use subqueries::is_subquery;

use crate::functions::Functions;
use crate::options::Setting;
use crate::parse::rewrite::{HINTED, Rewrite, call_proctime};
use crate::parse::{Hint, Statement};
use crate::problem::{PlanResult, refuse};
use crate::row::zones;
use crate::tables::{Listed, Table, inference};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion_common::{Column, DataFusionError, TableReference};
use datafusion_expr::planner::{ContextProvider, ExprPlanner, RelationPlanner};
use datafusion_expr::{
    AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, LogicalPlanBuilder, ScalarUDF, TableScan,
    TableSource, WindowUDF,
};
use datafusion_sql::planner::SqlToRel;
use datafusion_sql::sqlparser::ast::{self, Query};
use entries::Entry;
use names::{FullName, Namespaces};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use tidegate_engine::sync::Mutex;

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
    /// Returns the table that a query reads. Its name may mean another one by now.
    pub fn of(scan: &TableScan) -> Arc<Self> {
        let source: Arc<dyn std::any::Any + Send + Sync> = scan.source.clone();
        source.downcast().expect("the planner has replaced views with their queries")
    }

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
        Arc::new(Schema::new(zones::strip_all(self.schema.fields())))
    }
}

/// The query of a `CREATE VIEW`.
pub struct View {
    pub plan: LogicalPlan,
    /// The names that it uses, also through other views.
    reads: BTreeSet<FullName>,
}

impl TableSource for View {
    fn schema(&self) -> SchemaRef {
        self.plan.schema().inner().clone()
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.plan))
    }
}

/// All names that a query may use.
pub struct Catalog {
    pub functions: Functions,
    pub connectors: Vec<Listed>,
    pub namespaces: Namespaces,
    entries: BTreeMap<FullName, Entry>,
    /// The tables by their names in uids. A name is free again once nothing refers to its table.
    by_uid: BTreeMap<String, Weak<Table>>,
    /// The tables with hints, by the name of their original and by those options.
    variants: BTreeMap<(String, BTreeMap<String, String>), Arc<CatalogTable>>,
    /// The variants in the query that is being planned.
    hinted: Vec<Arc<CatalogTable>>,
    /// The names that the planner has asked for in that query.
    used: Mutex<BTreeSet<FullName>>,
    rewrite: Rewrite,
    options: ConfigOptions,
    planners: [Arc<dyn ExprPlanner>; 1],
    relation_planners: [Arc<dyn RelationPlanner>; 1],
}

impl Catalog {
    pub fn new(functions: Functions, connectors: Vec<Listed>) -> Self {
        let mut options = ConfigOptions::default();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.parse_float_as_decimal = true;
        options.sql_parser.collect_spans = true;
        options.sql_parser.default_null_ordering = "nulls_min".to_owned();

        Catalog {
            rewrite: Rewrite::new(functions.names()),
            planners: [declared::planner()],
            relation_planners: [Arc::new(unnest::UnnestPlanner)],
            namespaces: Namespaces::default(),
            entries: BTreeMap::new(),
            by_uid: BTreeMap::new(),
            variants: BTreeMap::new(),
            hinted: Vec::new(),
            used: Mutex::default(),
            connectors,
            functions,
            options,
        }
    }

    /// Returns the warnings about the queries so far.
    pub fn warnings(&mut self) -> &mut Vec<String> {
        &mut self.rewrite.warnings
    }

    /// Returns the hints of the present statement that no table has taken yet.
    pub fn hints(&mut self) -> &mut Vec<Hint> {
        &mut self.rewrite.hints
    }

    /// Returns the table of an `INSERT`, with the options of its hint.
    pub fn target(&mut self, path: &[String], options: &[Setting]) -> PlanResult<Arc<Table>> {
        if let Some(first) = options.first() {
            self.rewrite.hints.retain(|hint| hint.options[0].position != first.position);
            return Ok(self.with_options(path, options)?.table.clone());
        }

        let name = &path[path.len() - 1];
        match &self.entry(path)?.named {
            Named::Table(source, _) => Ok(source.table.clone()),
            _ => refuse!(near: name, "'{name}' is a view; write to a table"),
        }
    }

    pub fn add_view(
        &mut self,
        path: &[String],
        columns: &[String],
        query: Box<Query>,
        statement: &Statement,
    ) -> PlanResult {
        let name = &path[path.len() - 1];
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

        let named = Named::View(Arc::new(View { plan, reads: self.used.lock().clone() }));
        self.insert(path, Entry { named, declaration: Some(statement.text.clone()) })
    }

    pub fn plan(&mut self, mut query: Box<Query>, view: Option<&str>) -> PlanResult<LogicalPlan> {
        let rewritten = self.rewrite.apply(&mut query, view);
        let files = std::mem::take(&mut self.rewrite.files);
        let hinted = std::mem::take(&mut self.rewrite.hinted);
        rewritten?;
        if let Some(hint) = self.rewrite.hints.first() {
            refuse!(at: hint.options[0].position, "this hint belongs to no table; put it directly after the name of one");
        }

        files.iter().try_for_each(|file| self.sample(&file.value))?;
        *self.used.lock() = hinted.iter().map(|(path, _)| self.namespaces.resolve(path)).collect();
        self.hinted = hinted
            .iter()
            .map(|(path, options)| self.with_options(path, options))
            .collect::<PlanResult<_>>()?;

        match self.resolve(query.clone()) {
            Err(problem) if problem.word.as_deref() == Some("proctime") => {
                call_proctime(&mut query);
                self.resolve(query)
            }
            resolved => resolved,
        }
    }

    fn resolve(&self, query: Box<Query>) -> PlanResult<LogicalPlan> {
        let plan = SqlToRel::new(self).sql_statement_to_plan(ast::Statement::Query(query))?;
        Ok(subqueries::with_own_columns(plan)?)
    }

    /// Adds a file or a topic as a table, with the columns that its first records have.
    pub fn sample(&mut self, place: &str) -> PlanResult {
        let path = [place.to_owned()];
        if self.has(&path) {
            return Ok(());
        }

        let table = inference::table_of(place).map_err(|problem| problem.near(place))?;
        let declaration = table.inferred_declaration.clone();
        let named = Named::Table(Arc::new(CatalogTable::plain(table, None)), None);
        self.insert(&path, Entry { named, declaration })
    }
}

pub fn tables_in(query: &LogicalPlan) -> Vec<Arc<Table>> {
    let mut tables = Vec::new();
    _ = query.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            tables.push(CatalogTable::of(scan).table.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    });
    tables
}

pub fn has_subqueries(query: &LogicalPlan) -> bool {
    let is_found =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Projection(node) if is_subquery(node));
    query.exists(|node| Ok(is_found(node))).unwrap_or(false)
}

impl ContextProvider for Catalog {
    fn get_table_source(
        &self,
        name: TableReference,
    ) -> Result<Arc<dyn TableSource>, DataFusionError> {
        let index = name.table().strip_prefix(HINTED).and_then(|index| index.parse::<usize>().ok());
        if let Some(table) = index.and_then(|index| self.hinted.get(index)) {
            return Ok(table.clone());
        }

        self.used.lock().insert(self.namespaces.resolve(&name.to_vec()));
        match &self.entry(&name.to_vec())?.named {
            Named::View(view) => {
                self.used.lock().extend(view.reads.iter().cloned());
                Ok(view.clone())
            }
            Named::Table(table, _) => Ok(table.clone()),
            Named::OutdatedView(reason) => Err(reason.problem_of(name.table()).into()),
        }
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        &self.relation_planners
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        declared::scalar(&self.functions, name)
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        declared::aggregate(name)
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        declared::with_over(name)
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
