//! The last step of a query, which fits its rows to a table or to the answer.

use super::columns::{id_of, ids_in, reference, substitute};
use super::flow::{Wanted, clock_in, position_or_push};
use super::reader::{Counting, Reader, Use};
use super::top::{Ordered, Selection};
use super::{Planner, Query, Relation, Step};
use crate::catalog::{has_subqueries, tables_in};
use crate::operators::stateful::Timing;
use crate::parse::Statement;
use crate::plan::Answer;
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::{types, zones};
use crate::tables::{Accepts, Table};
use arrow::datatypes::{Field, Fields};
use datafusion_common::ScalarValue;
use datafusion_expr::{Expr, lit};

/// The most statements that write to one table.
const MAX_INSERTS: usize = 200;

/// The form in which a program wants an answer.
pub enum Wish<'a> {
    FinalRows,
    Changes,
    /// Changes with a key: some columns of the query, and the fields that take them.
    KeyedChanges {
        columns: &'a [&'a str],
        fields: &'a Fields,
    },
}

/// The rows of one `INSERT`.
pub struct Insertion {
    /// The columns that the query fills; empty for all.
    pub columns: Vec<String>,
    /// The columns that `PARTITION (..)` fills, with their values.
    pub partition: Vec<(String, String)>,
    pub query: Query,
}

impl Planner<'_> {
    fn is_bounded(&self, query: &Query) -> PlanResult<bool> {
        let is_endless = tables_in(query).iter().any(|table| !table.is_bounded());
        if is_endless && self.settings.is_batch {
            refuse!(
                "batch mode needs input that ends; remove 'execution.runtime-mode', or set 'scan.bounded.mode' = 'latest-offset'"
            );
        }
        Ok(!is_endless)
    }

    fn begin(&mut self, name: &str, query: &Query, wants_final: bool) -> PlanResult<Relation> {
        self.scope = vec![name.to_owned()];
        // Such a table's own rows change, so no step sees them all as new ones.
        let has_versions = tables_in(query).iter().any(|table| table.reads_versions());
        self.is_final =
            self.is_bounded(query)? && !has_versions && (wants_final || self.settings.is_batch);
        self.has_subqueries = has_subqueries(query);
        self.lower(query, Vec::new())
    }

    /// Plans a query whose answer is printed. With checkpoints, the rows wait in state, so that a restart repeats or loses none.
    pub fn print(&mut self, query: &Query, has_checkpoints: bool) -> PlanResult<Answer> {
        let mut relation = self.begin("query", query, true)?;
        let is_held = matches!(&*relation.step, Step::Top(top) if top.timing == Timing::AtEnd);
        if has_checkpoints && self.is_final && !is_held {
            relation = self.top(relation, Selection::default(), "answer")?;
            relation.outputs.pop();
        }

        let columns = self.result_columns(query, &relation)?;
        let limit = match &*relation.step {
            Step::Top(top)
                if top.selection.is_permanent && !relation.traits.changes && !has_checkpoints =>
            {
                top.selection.limit
            }
            _ => None,
        };
        let mut answer = self.answer(relation, Vec::new(), columns, Reader::default())?;
        answer.flow.calc.require_calendar(&answer.columns);
        Ok(Answer { limit, ..answer })
    }

    pub fn columns_of(&mut self, query: &Query) -> PlanResult<Fields> {
        let relation = self.begin("query", query, true)?;
        self.result_columns(query, &relation)
    }

    fn result_columns(&self, query: &Query, relation: &Relation) -> PlanResult<Fields> {
        let mut columns: Vec<Field> = Vec::new();
        for (field, value) in query.schema().fields().iter().zip(&relation.outputs) {
            let mut names = std::iter::once(field.name().clone())
                .chain((0_usize..).map(|number| format!("{}{number}", field.name())));
            let name = names
                .find(|name| columns.iter().all(|column| column.name() != name))
                .unwrap_or_default();
            columns.push(types::column(&name, self.type_of(value)?));
        }

        Ok(columns.into())
    }

    /// Plans a query for a Rust type. Fields take the columns with their names; those of a tuple take them in order.
    pub fn for_program(
        &mut self,
        query: &Query,
        fields: &Fields,
        wish: &Wish<'_>,
    ) -> PlanResult<Answer> {
        let wants_final = matches!(wish, Wish::FinalRows);
        let mut relation = self.begin("query", query, wants_final)?;
        if relation.traits.changes && wants_final {
            refuse!(
                "the rows of this query change; call .changes_by(..) instead of .query(..), or group by a window"
            );
        }

        let names: Vec<_> = query.schema().fields().iter().map(|field| field.name()).collect();
        let column_named = |name: &str| {
            let index = names.iter().position(|known| *known == name).or(name.parse().ok());
            index.and_then(|index| relation.outputs.get(index))
        };

        let mut values = Vec::new();
        for field in fields {
            let Some(value) = column_named(field.name()) else {
                refuse!(
                    "the query has no column for the field '{}'; name one with AS",
                    field.name()
                );
            };
            values.push(self.assigned(value, field)?);
        }

        let mut key = Vec::new();
        if let Wish::KeyedChanges { columns, fields } = wish {
            for (name, field) in columns.iter().zip(fields.iter()) {
                let value =
                    column_named(name).ok_or_else(|| Problem::unknown("column", name, &names))?;
                key.push(self.assigned(value, field)?);
            }
            if key.is_empty() && !self.is_identified_by(&relation, &[]) {
                refuse!(
                    "the answer may have several rows; name the columns of their key in .changes_by(..)"
                );
            }
        }

        relation.outputs = values;
        let (relation, key) = self.in_order_of(relation, key, Ordered::Changes)?;
        let reader = Reader { counting: Counting::Perhaps, ..Reader::default() };
        self.answer(relation, key, fields.clone(), reader)
    }

    /// Returns the rows of one `INSERT`, with the columns of its table.
    fn rows_for(
        &mut self,
        table: &Table,
        accepts: Accepts,
        insertion: &Insertion,
    ) -> PlanResult<Relation> {
        let name = &table.name;
        let mut relation = self.begin(name, &insertion.query, false)?;
        relation.outputs = self
            .values_for(&table.written_columns(), insertion, &relation.outputs)
            .map_err(|problem| problem.near(name))?;

        if relation.traits.changes && accepts == Accepts::NewRows {
            let for_files = if relation.traits.is_bounded {
                "SET 'execution.runtime-mode' = 'batch' for the final rows, "
            } else {
                ""
            };
            refuse!(near: name, "the rows of this query change, and '{name}' only appends; {for_files}group by a window, or write to 'upsert-kafka' or 'jdbc' with a PRIMARY KEY");
        }

        Ok(relation)
    }

    /// Plans all `INSERT`s into one table, as a union.
    pub fn insert<'s>(
        &mut self,
        table: &Table,
        insertions: impl Iterator<Item = (&'s Statement, &'s Insertion)>,
    ) -> PlanResult<Answer> {
        let accepts = table.accepts().map_err(|problem| problem.near(&table.name))?;
        let columns = table.written_columns();

        let mut branches = Vec::new();
        for (statement, insertion) in insertions {
            if branches.len() == MAX_INSERTS {
                refuse!(
                    "more than {MAX_INSERTS} statements write to '{}'; list many rows after one VALUES",
                    table.name
                );
            }
            branches.push(
                self.rows_for(table, accepts, insertion)
                    .map_err(|problem| statement.locate(problem))?,
            );
        }
        let relation =
            if branches.len() == 1 { branches.remove(0) } else { self.union_of(branches)? };

        let (key, ordered, usage) = match accepts {
            Accepts::Upserts => (table.written_key(), Ordered::Upserts, Use::WritesUpserts),
            Accepts::KeyedChanges => (table.written_key(), Ordered::Changes, Use::WritesByKey),
            Accepts::NewRows | Accepts::Changes => (Vec::new(), Ordered::Changes, Use::Shows),
        };
        let key = key.iter().map(|column| relation.outputs[*column].clone()).collect();
        let (relation, key) = self.in_order_of(relation, key, ordered)?;

        // A key with further columns can't be told from that of the step alone.
        let read = ids_in(&key);
        let is_key_of_step =
            relation.traits.key.as_ref().is_some_and(|ids| read.iter().all(|id| ids.contains(id)));
        let reader =
            Reader { usage: if is_key_of_step { usage } else { Use::Shows }, ..Reader::default() };

        let skipped = key.len();
        let mut answer = self.answer(relation, key, columns.clone(), reader)?;
        let required = columns.iter().enumerate().filter(|(_, column)| !column.is_nullable());
        answer.flow.calc.required =
            required.map(|(index, column)| (skipped + index, column.name().clone())).collect();
        answer.flow.calc.drops_incomplete_rows = self.settings.drops_incomplete_rows;
        // Only `print` shows the local time of an instant.
        let shown = if table.prints() { columns } else { zones::strip_all(&columns) };
        answer.flow.calc.require_calendar(&shown);
        Ok(answer)
    }

    /// Makes all changes of a key come from one subtask, in their order. Returns the rows and the key after that.
    ///
    /// A row and the one that replaces it may take different ways, and a late deletion must not remove the newer one.
    fn in_order_of(
        &mut self,
        mut relation: Relation,
        key: Vec<Expr>,
        ordered: Ordered,
    ) -> PlanResult<(Relation, Vec<Expr>)> {
        let is_identified = self.is_identified_by(&relation, &key);
        let is_in_order = is_identified && !key.iter().any(|value| self.is_rounded(value));
        if !relation.traits.changes || key.is_empty() || is_in_order {
            return Ok((relation, key));
        }
        // Rounding may give several rows one key. Version 0.1.1 had no step for that.
        let ordered = if is_identified { Ordered::Changes } else { ordered };

        // The step must find the old version of each row, so the clock is read after it.
        let results = std::mem::take(&mut relation.outputs);
        let (with_clock, mut stored): (Vec<_>, Vec<_>) =
            results.iter().cloned().partition(|value| clock_in(value).is_some());
        for value in ids_in(&with_clock).into_iter().map(reference).chain(key.clone()) {
            position_or_push(&mut stored, value);
        }
        relation.outputs = stored.clone();

        let newest = Selection {
            keys: key.clone(),
            limit: Some(1),
            prefers_newer: true,
            orders_result: Some(ordered),
            ..Selection::default()
        };
        let top = self.top(relation, newest, "upserts")?;

        let passed_on = |value: &Expr| {
            let position = stored.iter().position(|known| known == value)?;
            Some(top.outputs[position].clone())
        };
        let above = |value: &Expr| match passed_on(value) {
            Some(column) => Ok(column),
            None => substitute(value, &|column| {
                Ok(passed_on(&reference(id_of(column))).expect("it is stored"))
            }),
        };
        let outputs = results.iter().map(above).collect::<PlanResult<_>>()?;
        let key = key.iter().map(above).collect::<PlanResult<_>>()?;
        Ok((Relation { outputs, ..top }, key))
    }

    fn is_rounded(&self, value: &Expr) -> bool {
        self.unit_of(value) < self.unit_of(self.before_rounding(value))
    }

    fn is_identified_by(&self, relation: &Relation, keys: &[Expr]) -> bool {
        let is_among_keys = |id: &usize| {
            keys.iter().any(|key| match self.before_rounding(key) {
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
        Insertion { columns: named, partition, .. }: &Insertion,
        values: &[Expr],
    ) -> PlanResult<Vec<Expr>> {
        let all: Vec<_> = columns.iter().map(|column| column.name().clone()).collect();
        let fixed = |name: &String| partition.iter().find(|(known, _)| known == name);
        let others: Vec<_> = all.iter().filter(|name| fixed(name).is_none()).cloned().collect();
        let named = if named.is_empty() { &others } else { named };
        if let Some(unknown) = named
            .iter()
            .chain(partition.iter().map(|(name, _)| name))
            .find(|name| !all.contains(name))
        {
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
        let assigned = columns.iter().map(|column| match fixed(column.name()) {
            Some((_, text)) => self.converted(&lit(text), column.data_type()),
            None => self.assigned(value_of(column), column),
        });
        assigned.collect()
    }

    fn assigned(&self, value: &Expr, column: &Field) -> PlanResult<Expr> {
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

    fn answer(
        &mut self,
        relation: Relation,
        keys: Vec<Expr>,
        columns: Fields,
        mut reader: Reader,
    ) -> PlanResult<Answer> {
        let traits = relation.traits.clone();
        let holds_deletions = traits.changes && traits.has_halves && !keys.is_empty();
        reader.result = Some(self.describe_result(&keys, &relation.filters));
        reader.compared = [&keys[..], &relation.filters].concat();

        let wanted = Wanted { keys, values: relation.outputs.clone(), reader, ..Wanted::default() };
        let mut flow = self.flow(relation, wanted)?;
        flow.calc.is_last = true;
        flow.calc.show_as(&columns);

        Ok(Answer {
            flow,
            holds_deletions,
            columns,
            changes: traits.changes,
            is_bounded: traits.is_bounded,
            limit: None,
        })
    }

    /// Describes which rows reach the result, and under which key. Checkpoints contain this text.
    fn describe_result(&self, keys: &[Expr], filters: &[Expr]) -> String {
        let mut conditions: Vec<String> =
            filters.iter().map(|filter| self.name_of(filter)).collect();
        conditions.sort();

        let key =
            if keys.is_empty() { String::new() } else { format!("by ({}) ", self.names_of(keys)) };
        if conditions.is_empty() {
            format!("{key}without a condition")
        } else {
            format!("{key}where {}", conditions.join(" AND "))
        }
    }
}
