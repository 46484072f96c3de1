//! The columns of all steps. Each has a number of its own, by which expressions name it, so that dropping one moves no other.

use super::{Planner, Relation};
use crate::calc::compile::{Compiler, position_of};
use crate::functions::markers::END_OF_KEYS;
use crate::functions::operators::common_type;
use crate::functions::typed::{MAX_OPERATIONS, Typed};
use crate::operators::windows::Window;
use crate::problem::{PlanResult, refuse};
use crate::row::types;
use arrow::datatypes::DataType;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_common::{Column, DFSchema};
use datafusion_expr::{BinaryExpr, Case, Expr, Operator, cast};
use std::collections::BTreeSet;

/// Expressions are computed recursively, on the stacks of actors.
const MAX_LEVELS: usize = 250;

/// The number of a column.
pub type Id = usize;

/// The name, type and origin of one column.
pub struct ColumnInfo {
    /// Its value in terms of the tables' columns, without aliases. Checkpoints contain it.
    pub name: String,
    pub data_type: DataType,
    pub role: Role,
    /// Its value from the step before, if its own step only passes it on.
    pub source: Option<Expr>,
    pub is_sum: bool,
    /// The first column of its step that has the same value, if that is another one.
    pub copy_of: Option<Id>,
    /// The facts that tell it from other values with its name. Checkpoints contain them.
    pub origin: Vec<String>,
}

/// The meaning of a column for time.
#[derive(Clone, Copy, PartialEq)]
pub enum Role {
    Plain,
    /// Rows that aren't late are less than `lag` milliseconds behind the watermark.
    EventTime {
        lag: i64,
    },
    ProcessingTime,
    WindowStart(Window),
    WindowEnd(Window),
    /// The last millisecond of a window.
    WindowTime,
}

impl Role {
    /// Returns the lag behind the watermark, if the column follows it.
    pub fn lag(self) -> Option<i64> {
        match self {
            Role::EventTime { lag } => Some(lag),
            Role::WindowEnd(Window { zone: None, .. }) | Role::WindowTime => Some(0),
            _ => None,
        }
    }

    /// Returns the role after a step that holds rows until their window ends.
    pub fn within(self, window: Option<Window>) -> Role {
        match self {
            Role::WindowStart(own) | Role::WindowEnd(own) if Some(own) == window => self,
            Role::WindowTime if window.is_some() => self,
            _ => Role::Plain,
        }
    }
}

impl Planner<'_> {
    pub(super) fn add_column(
        &mut self,
        name: impl Into<String>,
        data_type: DataType,
        role: Role,
    ) -> Id {
        self.columns.push(ColumnInfo {
            name: name.into(),
            data_type,
            role,
            source: None,
            is_sum: false,
            copy_of: None,
            origin: Vec::new(),
        });
        self.columns.len() - 1
    }

    /// Adds the columns in which a step passes on some values of its input.
    pub(super) fn pass_on(
        &mut self,
        values: &[Expr],
        role_after: impl Fn(Role) -> Role,
    ) -> PlanResult<Vec<Id>> {
        let add = |value: &Expr| {
            // A column that isn't in `GROUP BY` is refused only if something reads it.
            let is_refused = arguments_of(value, END_OF_KEYS).is_some();
            let data_type = if is_refused { DataType::Null } else { self.type_of(value)? };

            let id =
                self.add_column(self.name_of(value), data_type, role_after(self.role_of(value)));
            self.columns[id].source = Some(value.clone());
            self.columns[id].origin = self.origin_of(value);
            Ok(id)
        };
        let ids = values.iter().map(add).collect::<PlanResult<Vec<_>>>()?;

        let definitions: Vec<Expr> = values.iter().map(|value| self.in_originals(value)).collect();
        self.find_copies(&ids, &definitions);
        Ok(ids)
    }

    pub(super) fn rename(&mut self, column: &Expr, name: String) {
        if let Expr::Column(column) = column {
            self.columns[id_of(column)].name = name;
        }
    }

    pub(super) fn sources(&self, ids: &[Id]) -> Vec<Expr> {
        ids.iter().filter_map(|id| self.columns[*id].source.clone()).collect()
    }

    /// Rewrites expressions over the columns that a step passes on into ones over its input, to leave the step out.
    pub(super) fn below_step(&self, exprs: &[Expr]) -> PlanResult<Vec<Expr>> {
        let source = |column: &Column| {
            Ok(self.columns[id_of(column)].source.clone().unwrap_or(column.clone().into()))
        };
        exprs.iter().map(|expr| substitute(expr, &source)).collect()
    }

    pub(super) fn role_of(&self, expr: &Expr) -> Role {
        match expr {
            Expr::Column(column) => self.columns[id_of(column)].role,
            _ if arguments_of(expr, "proctime").is_some() => Role::ProcessingTime,
            _ => Role::Plain,
        }
    }

    pub(super) fn typed(&self, expr: &Expr) -> PlanResult<Typed> {
        let find = |column: &Column| (id_of(column), self.columns[id_of(column)].data_type.clone());
        Compiler::new(&self.catalog.functions, &find).compile(expr)
    }

    pub(super) fn type_of(&self, expr: &Expr) -> PlanResult<DataType> {
        Ok(self.typed(expr)?.data_type)
    }

    pub(super) fn converted(&self, expr: &Expr, target: &DataType) -> PlanResult<Expr> {
        // A timestamp has the same value in any finer precision.
        let found = self.type_of(expr)?;
        let fits = types::are_alike(&found, target)
            && types::common(&found, target).as_ref() == Some(target);
        Ok(if fits { expr.clone() } else { cast(expr.clone(), target.clone()) })
    }

    /// Returns the value of a conversion that only lowers the precision of times, or else the expression itself.
    pub(super) fn before_rounding<'e>(&self, expr: &'e Expr) -> &'e Expr {
        let Expr::Cast(cast) = expr else { return expr };
        let target = cast.field.data_type();
        let rounds = types::finest_unit(target).is_some()
            && self.type_of(&cast.expr).is_ok_and(|found| types::are_alike(&found, target));
        if rounds { &cast.expr } else { expr }
    }

    /// Converts values to the type in which they meet, and returns that.
    pub(super) fn unify(&self, mut values: Vec<&mut Expr>) -> PlanResult<DataType> {
        let typed = values.iter().map(|value| self.typed(value)).collect::<PlanResult<Vec<_>>>()?;
        let common = common_type(&typed).map_err(|problem| {
            problem.at(values.iter().rev().find_map(|value| position_of(value)))
        })?;

        for value in &mut values {
            **value = self.converted(value, &common)?;
        }
        Ok(common)
    }

    /// Puts keys into the order of their names, so that their order in the text doesn't matter to stored state.
    pub(super) fn in_stored_order(&self, keys: &[Expr]) -> Vec<Expr> {
        let mut keys = keys.to_vec();
        keys.sort_by_cached_key(|key| self.name_of(key));
        keys.dedup();
        keys
    }

    /// Returns the window whose start and end are both among some keys of `input`, and the key with its end.
    pub(super) fn window_in(&self, input: &Relation, keys: &[Expr]) -> Option<(Window, Expr)> {
        self.window_among(keys).filter(|_| !input.traits.changes)
    }

    /// Does the same for a step that can take rows back from an open window.
    pub(super) fn window_among(&self, keys: &[Expr]) -> Option<(Window, Expr)> {
        let has_start =
            |window| keys.iter().any(|key| self.role_of(key) == Role::WindowStart(window));
        keys.iter().find_map(|key| match self.role_of(key) {
            Role::WindowEnd(window) if has_start(window) => Some((window, key.clone())),
            _ => None,
        })
    }
}

pub fn reference(id: Id) -> Expr {
    Column::from_name(id.to_string()).into()
}

pub fn references(ids: &[Id]) -> Vec<Expr> {
    ids.iter().copied().map(reference).collect()
}

pub fn id_of(column: &Column) -> Id {
    column.name.parse().expect("the expression is bound")
}

pub fn ids_in<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> BTreeSet<Id> {
    exprs.into_iter().flat_map(Expr::column_refs).map(id_of).collect()
}

pub fn among(ids: &[Id], needed: &BTreeSet<Id>) -> Vec<Id> {
    ids.iter().copied().filter(|id| needed.contains(id)).collect()
}

/// Replaces the columns of `schema` with their values.
pub fn resolve(expr: &Expr, schema: &DFSchema, values: &[Expr]) -> PlanResult<Expr> {
    substitute(expr, &|column| Ok(values[schema.index_of_column(column)?].clone()))
}

/// Replaces the columns `ids` with `values`, and keeps all others.
pub fn replaced(expr: &Expr, ids: &[Id], values: &[Expr]) -> PlanResult<Expr> {
    substitute(expr, &|column| {
        let index = ids.iter().position(|id| *id == id_of(column));
        Ok(index.map_or_else(|| column.clone().into(), |index| values[index].clone()))
    })
}

pub fn substitute(expr: &Expr, value_of: &dyn Fn(&Column) -> PlanResult<Expr>) -> PlanResult<Expr> {
    let mut size = 0;
    let mut replace = |column: Column| -> PlanResult<Expr> {
        let value = value_of(&column)?.unalias();
        size += measure(&value).operations;
        if size > MAX_OPERATIONS {
            refuse!(
                "with its views, an expression has more than {MAX_OPERATIONS} operations; simplify it"
            );
        }

        Ok(match value {
            Expr::Column(inner) if column.spans.first().is_some() => {
                inner.with_spans(column.spans).into()
            }
            other => other,
        })
    };

    let result = expr.clone().transform_up(|part| match part {
        Expr::Column(column) => Ok(Transformed::yes(replace(column)?)),
        other => Ok(Transformed::yes(other.unalias())),
    })?;
    if measure(&result.data).levels > MAX_LEVELS {
        refuse!("with its views, an expression is more than {MAX_LEVELS} levels deep; simplify it");
    }
    Ok(result.data)
}

/// The size of an expression.
#[derive(Default)]
struct Size {
    operations: usize,
    levels: usize,
}

fn measure(expr: &Expr) -> Size {
    let mut size = Size::default();
    let _ = expr.apply_children(|child| {
        let part = measure(child);
        size.operations += part.operations;
        size.levels = size.levels.max(part.levels + 1);
        Ok(TreeNodeRecursion::Continue)
    });
    size.operations += usize::from(size.levels > 0);
    size
}

/// Returns a `CASE` with one branch.
pub fn case(condition: Expr, value: Expr, otherwise: Option<Expr>) -> Expr {
    let branch = (condition.into(), value.into());
    Expr::Case(Case::new(None, vec![branch], otherwise.map(Box::new)))
}

/// Splits a condition into the parts that must all hold, in their order.
pub fn conjuncts(condition: &Expr) -> Vec<Expr> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            [conjuncts(left), conjuncts(right)].concat()
        }
        Expr::Between(range) if !range.negated => {
            vec![
                range.expr.clone().gt_eq(*range.low.clone()),
                range.expr.clone().lt_eq(*range.high.clone()),
            ]
        }
        other => vec![other.clone()],
    }
}

/// Returns the arguments if the expression calls this function.
pub fn arguments_of<'a>(expr: &'a Expr, function: &str) -> Option<&'a [Expr]> {
    match expr {
        Expr::Alias(alias) => arguments_of(&alias.expr, function),
        Expr::ScalarFunction(call) if call.name() == function => Some(&call.args),
        _ => None,
    }
}
