//! `UNION ALL` and `VALUES`, whose columns get the types in which all their rows meet.

use super::columns::{Id, Role, among};
use super::flow::{Compiled, Demand, Wanted};
use super::{Lasting, Planner, Relation, Step, Traits};
use crate::plan::Node;
use crate::problem::PlanResult;
use crate::row::Row;
use datafusion_expr::{Expr, Union};

impl Planner<'_> {
    pub(super) fn values(&mut self, rows: &[Vec<Expr>]) -> PlanResult<Relation> {
        // The planner has added casts by its own rules.
        let as_written = |value: &Expr| {
            if let Expr::Cast(cast) = value { *cast.expr.clone() } else { value.clone() }
        };
        let mut rows: Vec<_> =
            rows.iter().map(|row| row.iter().map(as_written).collect::<Vec<_>>()).collect();

        let mut ids = Vec::new();
        for index in 0..rows[0].len() {
            let data_type = self.unify(rows.iter_mut().map(|row| &mut row[index]).collect())?;
            ids.push(self.add_column(format!("column{}", index + 1), data_type, Role::Plain));
        }

        let mut computed = Vec::new();
        for row in &rows {
            computed.extend(self.program(&[], &[], row)?.run_all(vec![Row::default()])?);
        }
        let traits = Traits { is_bounded: true, tables: "VALUES".to_owned(), ..Traits::default() };
        Ok(Relation::new(self.uid("values"), Step::Values(computed, ids.clone()), &ids, traits))
    }

    pub(super) fn union(&mut self, node: &Union) -> PlanResult<Relation> {
        let branches = node
            .inputs
            .iter()
            .map(|input| self.lower(input, Vec::new()))
            .collect::<PlanResult<Vec<_>>>()?;
        self.union_of(branches)
    }

    pub(super) fn union_of(&mut self, mut branches: Vec<Relation>) -> PlanResult<Relation> {
        let mut ids = Vec::new();
        let mut definitions = Vec::new();
        for index in 0..branches[0].outputs.len() {
            let values = branches.iter_mut().map(|branch| &mut branch.outputs[index]).collect();
            let data_type = self.unify(values).map_err(|problem| problem.near("UNION"))?;

            let values = branches.iter().map(|branch| &branch.outputs[index]);
            let role = values
                .clone()
                .map(|value| self.role_of(value))
                .reduce(common_role)
                .unwrap_or(Role::Plain);
            definitions
                .push(values.clone().map(|value| self.in_originals(value)).collect::<Vec<_>>());

            // A further branch with the same value changes neither the name nor the origin.
            let mut described: Vec<_> =
                values.map(|value| (self.name_of(value), self.origin_of(value))).collect();
            described.dedup();
            let (mut names, origins): (Vec<_>, Vec<_>) = described.into_iter().unzip();
            names.dedup();

            let id = self.add_column(names.join(" or "), data_type, role);
            self.columns[id].origin = origins.concat();
            // Otherwise `v or w` in each branch would look like `v` in one and `w` in another.
            if matches!(&names[..], [name] if name.contains(" or ")) {
                self.columns[id].origin.push("each branch".to_owned());
            }
            ids.push(id);
        }
        self.find_copies(&ids, &definitions);
        self.tell_namesakes_apart(&ids, &definitions);

        let traits = branches[1..]
            .iter()
            .fold(branches[0].traits.clone(), |all, branch| all.and(&branch.traits));
        Ok(Relation::new(self.uid("union"), Step::Union(branches, ids.clone()), &ids, traits))
    }

    /// Declares rows final whose step has changes, of which its filters and outputs leave only new rows.
    ///
    /// A union of one branch keeps later expressions away from the changes that are dropped.
    pub(super) fn only_growing(&mut self, rows: Relation) -> PlanResult<Relation> {
        let mut grown = self.union_of(vec![rows])?;
        grown.traits = Traits {
            changes: false,
            has_halves: false,
            lasting: Lasting::No,
            changing_joins: 0,
            key: None,
            ..grown.traits
        };
        Ok(grown)
    }

    /// Adds the name in each branch to the origins of different columns that look alike. In a union of unions, `v or w or x` may
    /// be divided among the branches in two ways.
    fn tell_namesakes_apart(&mut self, ids: &[Id], definitions: &[Vec<Expr>]) {
        let looks: Vec<_> = ids
            .iter()
            .map(|id| (self.columns[*id].name.clone(), self.columns[*id].origin.clone()))
            .collect();

        for (index, id) in ids.iter().enumerate() {
            let is_namesake = |other: usize| {
                looks[other] == looks[index] && definitions[other] != definitions[index]
            };
            if (0..ids.len()).any(is_namesake) {
                let branches = format!("the branches ({})", self.names_of(&definitions[index]));
                self.columns[*id].origin.push(branches);
            }
        }
    }

    pub(super) fn compile_union(
        &mut self,
        branches: Vec<Relation>,
        ids: &[Id],
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        let mut flows = Vec::new();
        for branch in branches {
            let values = ids
                .iter()
                .zip(&branch.outputs)
                .filter(|(id, _)| demand.needed.contains(id))
                .map(|(_, value)| value.clone())
                .collect();

            let mut reader = demand.reader.clone().unwrap_or_default();
            reader.description += &format!(" after ({})", self.names_of(&branch.filters));
            reader.compared.extend_from_slice(&branch.filters);
            flows.push(self.flow(branch, Wanted { values, reader, ..Wanted::default() })?);
        }
        Ok((Node::Union(flows), among(ids, &demand.needed)))
    }
}

fn common_role(one: Role, other: Role) -> Role {
    match one.lag().zip(other.lag()) {
        _ if one == other => one,
        Some((one, other)) => Role::EventTime { lag: one.max(other) },
        None => Role::Plain,
    }
}
