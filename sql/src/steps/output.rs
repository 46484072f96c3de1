//! The last step of a query, which fits its rows to a table or to the answer.

use super::columns::reference;
use super::flow::Wanted;
use super::top::Selection;
use super::{Planner, Query, Relation, Step};
use crate::operators::stateful::Timing;
use crate::plan::Answer;
use crate::problem::{Planned, Problem, refuse};
use crate::row::types;
use crate::tables::{Accepts, Table};
use arrow::datatypes::{Field, Fields};
use datafusion_common::ScalarValue;
use datafusion_common::tree_node::TreeNode;
use datafusion_expr::{Expr, LogicalPlan, lit};

impl Planner<'_> {
    fn is_bounded(&self, query: &Query) -> Planned<bool> {
        let is_endless = query.exists(|node| match node {
            LogicalPlan::TableScan(scan) => {
                Ok(!self.catalog.table(scan.table_name.table())?.table.is_bounded())
            }
            _ => Ok(false),
        })?;
        if is_endless && self.settings.is_batch {
            refuse!(
                "batch mode needs input that ends; remove 'execution.runtime-mode', or set 'scan.bounded.mode' = 'latest-offset'"
            );
        }
        Ok(!is_endless)
    }

    fn begin(&mut self, name: &str, query: &Query, wants_final: bool) -> Planned<Relation> {
        self.scope = vec![name.to_owned()];
        self.is_final = self.is_bounded(query)? && (wants_final || self.settings.is_batch);
        self.lower(query, Vec::new())
    }

    /// Plans a query whose answer is printed. With checkpoints, the rows wait in state, so that a restart repeats or loses none.
    pub fn print(&mut self, query: &Query, has_checkpoints: bool) -> Planned<Answer> {
        let mut relation = self.begin("query", query, true)?;
        let is_held = matches!(&*relation.step, Step::Top(top) if top.timing == Timing::AtEnd);
        if has_checkpoints && self.is_final && !is_held {
            relation = self.top(relation, Selection::default(), "answer")?;
            relation.outputs.pop();
        }

        let mut columns: Vec<Field> = Vec::new();
        for (field, value) in query.schema().fields().iter().zip(&relation.outputs) {
            let mut names = std::iter::once(field.name().clone())
                .chain((0_usize..).map(|number| format!("{}{number}", field.name())));
            let name = names
                .find(|name| columns.iter().all(|column| column.name() != name))
                .unwrap_or_default();
            columns.push(types::column(&name, self.type_of(value)?));
        }

        let limit = match &*relation.step {
            Step::Top(top)
                if top.selection.is_permanent && !relation.traits.changes && !has_checkpoints =>
            {
                top.selection.limit
            }
            _ => None,
        };
        Ok(Answer { limit, ..self.answer(relation, Vec::new(), columns.into())? })
    }

    /// Plans a query for a Rust type. Fields take the columns with their names; those of a tuple take them in order.
    pub fn for_program(
        &mut self,
        query: &Query,
        fields: &Fields,
        wants_changes: bool,
    ) -> Planned<Answer> {
        let mut relation = self.begin("query", query, !wants_changes)?;
        if relation.traits.changes && !wants_changes {
            refuse!(
                "the rows of this query change; call .changes(..) instead of .query(..), or group by a window"
            );
        }

        let names = Vec::from_iter(query.schema().fields().iter().map(|field| field.name()));
        let value_for = |field: &Field| {
            let index =
                names.iter().position(|name| *name == field.name()).or(field.name().parse().ok());
            match index.and_then(|index| relation.outputs.get(index)) {
                Some(value) => self.assigned(value, field),
                None => Err(Problem::new(format_args!(
                    "the query has no column for the field '{}'; name one with AS",
                    field.name()
                ))),
            }
        };
        relation.outputs = fields.iter().map(|field| value_for(field)).collect::<Planned<_>>()?;
        self.answer(relation, Vec::new(), fields.clone())
    }

    /// Plans `INSERT INTO table (named..) query`.
    pub fn insert(&mut self, table: &Table, named: &[String], query: &Query) -> Planned<Answer> {
        let name = &table.name;
        let accepts = table.accepts().map_err(|problem| problem.near(name))?;
        let mut relation = self.begin(name, query, false)?;
        let columns = table.written_columns();
        relation.outputs = self
            .values_for(&columns, named, &relation.outputs)
            .map_err(|problem| problem.near(name))?;

        if relation.traits.changes && accepts == Accepts::NewRows {
            let for_files = if relation.traits.is_bounded {
                "SET 'execution.runtime-mode' = 'batch' for the final rows, "
            } else {
                ""
            };
            refuse!(near: name, "the rows of this query change, and '{name}' only appends; {for_files}group by a window, or write to 'upsert-kafka' or 'jdbc' with a PRIMARY KEY");
        }

        let key = if accepts == Accepts::Upserts { table.written_key() } else { Vec::new() };
        let key_of = |relation: &Relation| {
            Vec::from_iter(key.iter().map(|column| relation.outputs[*column].clone()))
        };
        if relation.traits.changes
            && !key.is_empty()
            && !self.is_identified_by(&relation, &key_of(&relation))
        {
            // A row and the one that replaces it may take different ways, and a late deletion must not remove the newer one.
            let newest = Selection {
                keys: key_of(&relation),
                limit: Some(1),
                prefers_newer: true,
                ..Selection::default()
            };
            relation = self.top(relation, newest, "upserts")?;
            relation.outputs.pop();
        }

        let keys = key_of(&relation);
        let mut answer = self.answer(relation, keys, columns.clone())?;
        let required = columns.iter().enumerate().filter(|(_, column)| !column.is_nullable());
        answer.flow.calc.required =
            required.map(|(index, column)| (key.len() + index, column.name().clone())).collect();
        Ok(answer)
    }

    fn is_identified_by(&self, relation: &Relation, keys: &[Expr]) -> bool {
        let is_among_keys = |id: &usize| {
            keys.iter().any(|key| match key {
                Expr::Cast(cast) if cast.field.data_type().is_integer() => {
                    *cast.expr == reference(*id)
                }
                other => *other == reference(*id),
            })
        };
        relation.traits.key.as_ref().is_some_and(|ids| ids.iter().all(is_among_keys))
    }

    fn values_for(
        &self,
        columns: &Fields,
        named: &[String],
        values: &[Expr],
    ) -> Planned<Vec<Expr>> {
        let all = Vec::from_iter(columns.iter().map(|column| column.name().clone()));
        let named = if named.is_empty() { &all } else { named };
        if let Some(unknown) = named.iter().find(|name| !all.contains(name)) {
            return Err(Problem::unknown("column", unknown, &all));
        }
        if named.len() != values.len() {
            refuse!(
                "the query has {} columns, and the table expects {}: {}",
                values.len(),
                named.len(),
                named.join(", ")
            );
        }

        let null = lit(ScalarValue::Null);
        let value_of = |column: &Field| {
            named
                .iter()
                .position(|name| name == column.name())
                .map_or(&null, |index| &values[index])
        };
        columns.iter().map(|column| self.assigned(value_of(column), column)).collect()
    }

    fn assigned(&self, value: &Expr, column: &Field) -> Planned<Expr> {
        let found = self.type_of(value)?;
        if !types::is_assignable(&found, column.data_type()) {
            let [found, expected] = [&found, column.data_type()].map(types::name);
            refuse!(
                "'{}' is {expected}, and would get {}, which is {found}; check the order of the columns, or use CAST",
                column.name(),
                self.name_of(value)
            );
        }
        self.converted(value, column.data_type())
    }

    fn answer(&mut self, relation: Relation, keys: Vec<Expr>, columns: Fields) -> Planned<Answer> {
        let traits = relation.traits.clone();
        let wanted = Wanted { keys, values: relation.outputs.clone(), ..Wanted::default() };
        Ok(Answer {
            flow: self.flow(relation, wanted)?,
            columns,
            changes: traits.changes,
            is_bounded: traits.is_bounded,
            limit: None,
        })
    }
}
