//! `UNNEST`, as a step that keeps the times of its rows.

use super::columns::{Id, Role, among, arguments_of, ids_in, resolve};
use super::flow::{Compiled, Demand, Wanted, check_repeatable, reads_ambient};
use super::reader::{Reader, Use};
use super::{Planner, Relation, Step, Traits};
use crate::functions::markers::{UNNEST, unnested_columns};
use crate::operators::unnest::{Elements, Unnest};
use crate::plan::Node;
use crate::problem::PlanResult;
use crate::row::{maps, types};
use arrow::datatypes::DataType;
use datafusion_expr::{Expr, Projection, lit};

pub struct UnnestStep {
    input: Relation,
    collection: Expr,
    pub clause: String,
    shape: Elements,
    /// The columns of an element, and then its number.
    elements: Vec<Id>,
    columns: Vec<Id>,
}

pub fn is_unnest(node: &Projection) -> bool {
    node.expr.last().is_some_and(|last| arguments_of(last, UNNEST).is_some())
}

impl Planner<'_> {
    /// Plans the input of a projection that appends columns, with the conditions that need none of those. Returns the others.
    pub(super) fn input_of(
        &mut self,
        node: &Projection,
        conditions: Vec<Expr>,
    ) -> PlanResult<(Relation, Vec<Expr>)> {
        let is_of_input = |condition: &Expr| {
            let columns = condition.column_refs();
            !reads_ambient(condition)
                && columns.iter().all(|column| node.input.schema().has_column(column))
        };
        let (below, above) = conditions.into_iter().partition(is_of_input);
        Ok((self.lower(&node.input, below)?, above))
    }

    pub(super) fn unnest(
        &mut self,
        node: &Projection,
        conditions: Vec<Expr>,
    ) -> PlanResult<Relation> {
        let (input, above) = self.input_of(node, conditions)?;

        let Some([collection, _, is_outer]) = arguments_of(&node.expr[input.outputs.len()], UNNEST)
        else {
            unreachable!("the markers follow the columns")
        };
        let collection = input.bind(collection, &node.input)?;
        let data_type = self.type_of(&collection)?;
        let fields = unnested_columns(&data_type)?;
        let shape = Elements {
            fields: types::has_rows(&data_type).then_some(fields.len() - 1),
            is_multiset: maps::is_multiset(&data_type),
            is_outer: *is_outer == lit(true),
            is_count: false,
        };

        let columns = self.pass_on(&input.outputs, |role| role)?;
        // Later steps compare this text, so they notice an edit that gives them other rows.
        let name = format!(
            "{}UNNEST({})",
            if shape.is_outer { "LEFT " } else { "" },
            self.name_of(&collection)
        );
        let tables = format!("{} with {name}", input.traits.tables);
        let mut elements = Vec::new();
        for field in fields {
            let id = self.add_column(
                format!("{name}.{}", field.name()),
                field.data_type().clone(),
                Role::Plain,
            );
            self.columns[id].origin = self.origin_of(&collection);
            self.columns[id].origin.push(format!("UNNEST {}", tables.matches(&name).count()));
            elements.push(id);
        }

        let outputs = [&columns[..], &elements].concat();
        let traits = Traits { tables, ..input.traits.with_changes(input.traits.changes) };
        let clause = format!("UNNEST({})", self.name_of(&collection));
        let step = Step::Unnest(UnnestStep { input, collection, clause, shape, elements, columns });
        let mut relation =
            Relation::new(self.uid("unnest"), step, &outputs[..node.expr.len()], traits);
        for condition in above {
            relation.filters.push(resolve(&condition, &node.schema, &relation.outputs)?);
        }
        Ok(relation)
    }

    /// Repeats each row `count` times, and appends the number of each copy. Checkpoints contain the `name`.
    pub(super) fn repeated(
        &mut self,
        input: Relation,
        count: Expr,
        name: &str,
    ) -> PlanResult<Relation> {
        let columns = self.pass_on(&input.outputs, |role| role)?;
        let elements = vec![
            self.add_column(format!("count of {name}"), DataType::Int64, Role::Plain),
            self.add_column(format!("one of {name}"), DataType::Int32, Role::Plain),
        ];

        let outputs = [&columns[..], &elements[1..]].concat();
        let traits = input.traits.with_changes(input.traits.changes);
        let shape = Elements { is_count: true, ..Elements::default() };
        let clause = name.to_owned();
        let step = UnnestStep { input, collection: count, clause, shape, elements, columns };
        Ok(Relation::new(self.uid("copies"), Step::Unnest(step), &outputs, traits))
    }

    /// Returns the reader of the input of a step without state, which passes on `columns` and makes several rows of a `value`.
    pub(super) fn reader_through(
        &self,
        step: &str,
        input: &Relation,
        columns: &[Id],
        value: &Expr,
        demand: &Demand,
    ) -> PlanResult<Reader> {
        let mut reader = demand.reader.clone().unwrap_or_default();
        if input.traits.changes {
            let compared = ids_in(&reader.compared).union(&demand.filtered).copied().collect();
            self.sources(&among(columns, &compared))
                .iter()
                .chain([value])
                .try_for_each(check_repeatable)?;
        }

        // The old rows must be exactly those that the reader has got.
        if reader.has_key_of_step() {
            reader.usage = Use::Shows;
        }
        reader.description += &format!(" through {step} after ({})", self.names_of(&input.filters));
        reader.compared.extend(input.filters.iter().chain([value]).cloned());
        Ok(reader)
    }

    pub(super) fn compile_unnest(
        &mut self,
        step: UnnestStep,
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        let UnnestStep { input, collection, shape, elements, columns, .. } = step;
        let columns = among(&columns, &demand.needed);

        let number = &self.columns[elements[elements.len() - 1]].name;
        let reader = self.reader_through(number, &input, &columns, &collection, demand)?;

        let mut deciding = self.sources(&among(&columns, &demand.filtered));
        deciding.push(collection.clone());
        let values = [vec![collection], self.sources(&columns)].concat();
        let flow = self.flow(input, Wanted { values, deciding, reader, ..Wanted::default() })?;
        let mut unnest = Unnest::default();
        unnest.shape = shape;
        Ok((Node::Unnest(flow, unnest), [elements, columns].concat()))
    }
}
