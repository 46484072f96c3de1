//! Windows as a step that adds their bounds to each row. An aggregate over it usually replaces that step.

use super::columns::{Id, Role, among, arguments_of, ids_in, references, resolve};
use super::flow::{Compiled, Demand, Time, Wanted};
use super::origins::level;
use super::{Planner, Relation, Step};
use crate::calc::compile::position_of;
use crate::calc::intervals::millis_of;
use crate::functions::markers::WINDOW_BOUNDS;
use crate::operators::calc::UNTIL_THE_END;
use crate::operators::windows::{Shape, Window};
use crate::plan::Node;
use crate::problem::{PlanResult, refuse};
use crate::row::types::{self, TIMESTAMP};
use crate::row::zones;
use arrow::datatypes::DataType;
use datafusion_expr::{Expr, Projection};

/// The most windows that a row may be in.
const MAX_OVERLAP: i64 = 100_000;
/// The most windows for which a row may be copied.
const MAX_COPIES: i64 = 2000;

/// A step that adds the bounds of their windows to rows.
pub struct WindowsStep {
    pub input: Relation,
    pub window: Window,
    pub time: Time,
    /// The `PARTITION BY` of sessions; `None` after `GROUP BY SESSION(..)`, where the keys are that.
    pub partition: Option<Vec<Expr>>,
    pub bounds: [Id; 3],
    pub columns: Vec<Id>,
}

pub fn is_window_table(node: &Projection) -> bool {
    node.expr.last_chunk::<3>().is_some_and(|last| {
        last.iter().zip(WINDOW_BOUNDS).all(|(expr, bound)| arguments_of(expr, bound).is_some())
    })
}

impl Planner<'_> {
    pub(super) fn window_table(
        &mut self,
        node: &Projection,
        conditions: &[Expr],
    ) -> PlanResult<Relation> {
        let (values, markers) = node.expr.split_at(node.expr.len() - WINDOW_BOUNDS.len());
        let mut input = self.lower(&node.input, Vec::new())?;
        let marker = input.bind(&markers[0], &node.input)?;
        input.outputs = input.bind_all(values, &node.input)?;

        let mut relation = self.windows(input, &marker, true)?;
        let Step::Windows(step) = &mut *relation.step else {
            unreachable!("it has just been added")
        };
        for condition in conditions {
            let condition = resolve(condition, &node.schema, &relation.outputs)?;
            if among(&step.bounds, &ids_in([&condition])).is_empty() {
                step.input.filters.extend(self.below_step(&[condition])?);
            } else {
                relation.filters.push(condition);
            }
        }
        Ok(relation)
    }

    /// Appends the bounds of the window that a marker describes to the outputs.
    pub(super) fn windows(
        &mut self,
        input: Relation,
        marker: &Expr,
        is_table: bool,
    ) -> PlanResult<Relation> {
        let arguments = arguments_of(marker, WINDOW_BOUNDS[0]).unwrap_or_default();
        let [Expr::Literal(kind, _), time, rest @ ..] = arguments else {
            refuse!("a window needs a time and an INTERVAL")
        };
        let kind = kind.to_string().to_uppercase();
        let (partition, intervals): (Vec<_>, Vec<_>) =
            rest.iter().cloned().partition(Expr::any_column_refs);

        let shape = shape(&kind, &intervals).map_err(|problem| problem.near(&kind))?;
        let zone = zones::of(&self.type_of(time)?);
        let window =
            Window { shape, zone, is_by_clock: self.role_of(time) == Role::ProcessingTime };
        let time = self
            .time_for_windows(&input, time)
            .map_err(|problem| problem.at(position_of(time)).near(&kind))?;
        if input.traits.changes && (window.is_by_clock || kind == "SESSION") {
            refuse!(near: &kind, "rows that change can't be taken back from a SESSION, or a window by PROCTIME(); use TUMBLE, HOP or CUMULATE by a time from the data");
        }
        let takes_partition = is_table && kind == "SESSION";
        if !partition.is_empty() && !takes_partition {
            refuse!(near: &kind, "the intervals of {kind} must be literals, and only SESSION has a PARTITION BY");
        }

        // No watermark says when the results of a window in processing time are complete.
        let roles = if window.is_by_clock {
            [Role::Plain; 3]
        } else {
            [Role::WindowStart(window), Role::WindowEnd(window), Role::WindowTime]
        };
        let columns = self.pass_on(&input.outputs, |_| Role::Plain)?;
        let bounds = [0, 1, 2].map(|index| {
            self.add_column(
                format!("{} of {window}", &WINDOW_BOUNDS[index][1..]),
                zones::with(&TIMESTAMP, zone.filter(|_| index == 2)),
                roles[index],
            )
        });
        for id in bounds {
            self.columns[id].origin = vec![level(input.traits.level + 1)];
        }

        let outputs = [&columns[..], &bounds].concat();
        let traits = input.traits.with_changes(input.traits.changes);
        let step = WindowsStep {
            input,
            window,
            time,
            partition: is_table.then_some(partition),
            bounds,
            columns,
        };
        Ok(Relation::new(self.uid("windows"), Step::Windows(step), &outputs, traits))
    }

    fn time_for_windows(&self, input: &Relation, time: &Expr) -> PlanResult<Time> {
        let name = self.name_of(time);
        let data_type = self.type_of(time)?;
        if !matches!(data_type, DataType::Timestamp(..) | DataType::Date32 | DataType::Null) {
            refuse!(
                "a window needs a TIMESTAMP, and {name} is {}; convert it in a view, with TO_TIMESTAMP or TO_TIMESTAMP_LTZ",
                types::name(&data_type)
            );
        }

        match self.role_of(time) {
            Role::ProcessingTime => Ok(Time::of(time, 0)),
            role if let Some(lag) = role.lag() => Ok(Time::of(time, lag)),
            _ if input.traits.is_bounded => Ok(Time::of(time, UNTIL_THE_END)),
            _ if input.traits.changes => refuse!(
                "{name} has no watermark in these changing rows; put the window right after a table with a WATERMARK, or use GROUP BY FLOOR({name} TO HOUR)"
            ),
            _ => refuse!(
                "{name} has no watermark, so a window would never end; add WATERMARK FOR {name} AS {name} - INTERVAL '5' SECOND to its table"
            ),
        }
    }

    pub(super) fn compile_windows(
        &mut self,
        step: WindowsStep,
        demand: &Demand,
    ) -> PlanResult<Compiled> {
        match step.window.shape {
            Shape::Session { .. } => {
                refuse!(near: "SESSION", "SESSION needs a GROUP BY of exactly its PARTITION BY columns, window_start and window_end")
            }
            Shape::Hop { step, size, .. } | Shape::Cumulate { step, size, .. }
                if size / step > MAX_COPIES =>
            {
                refuse!(
                    "each row would be copied for more than {MAX_COPIES} windows; add GROUP BY window_start, window_end, or take longer steps"
                )
            }
            _ => {}
        }

        let columns = among(&step.columns, &demand.needed);
        let name = format!("{} by {}", step.window, self.name_of(&step.time.value));
        let wanted = Wanted {
            reader: self.reader_through(&name, &step.input, &columns, &step.time.value, demand)?,
            values: self.below_step(&references(&columns))?,
            time: Some(step.time),
            ..Wanted::default()
        };
        Ok((
            Node::Windows(self.flow(step.input, wanted)?, step.window),
            [&step.bounds[..], &columns].concat(),
        ))
    }
}

fn shape(kind: &str, intervals: &[Expr]) -> PlanResult<Shape> {
    let Some(spans) = intervals.iter().map(millis_of).collect::<Option<Vec<_>>>() else {
        refuse!(
            "a window has a fixed length, as in INTERVAL '7' DAY; for months or years, use GROUP BY FLOOR(time TO MONTH)"
        );
    };

    let (step, size, offset) = match (kind, &spans[..]) {
        ("SESSION" | "TUMBLE", &[size]) => (size, size, 0),
        ("TUMBLE", &[size, offset]) => (size, size, offset),
        ("HOP" | "CUMULATE", &[step, size]) => (step, size, 0),
        ("HOP" | "CUMULATE", &[step, size, offset]) => (step, size, offset),
        ("SESSION", _) => refuse!("SESSION takes one INTERVAL, its gap"),
        ("TUMBLE", _) => {
            refuse!("TUMBLE takes an INTERVAL as its size, and may have another as its offset")
        }
        _ => refuse!(
            "{kind} takes an INTERVAL as its step and one as its size, and may have a third as its offset"
        ),
    };

    match kind {
        _ if step <= 0 || size <= 0 => {
            refuse!("a window of size 0 holds nothing; give it a length, as in INTERVAL '1' MINUTE")
        }
        _ if step > size => {
            refuse!("the step of {kind} is longer than its size; write the step first")
        }
        _ if size / step > MAX_OVERLAP => {
            refuse!("each row would be in more than {MAX_OVERLAP} windows; take longer steps")
        }
        "CUMULATE" if size % step != 0 => {
            refuse!("the step of CUMULATE doesn't divide its size; make the size a multiple of it")
        }
        "CUMULATE" => Ok(Shape::Cumulate { step, size, offset }),
        "SESSION" => Ok(Shape::Session { gap: size }),
        _ => Ok(Shape::Hop { step, size, offset }),
    }
}
