//! The state of each kind of step as a table.

use crate::operators::accumulator::{Accumulator, Call};
use crate::operators::aggregate::{Aggregates, Group};
use crate::operators::frames::{Totals, result_of};
use crate::operators::history::History;
use crate::operators::join::Sides;
use crate::operators::slots::Slots;
use crate::operators::stateful::{self, Timed};
use crate::operators::windows::Shape;
use crate::plan::{Flow, Node};
use crate::row::text::{self, Style};
use crate::row::types::{self, TIMESTAMP};
use crate::row::{Row, Value};
use arrow::datatypes::{DataType, FieldRef};
use std::collections::VecDeque;
use tidegate::{Error, Result};
use tidegate_engine::checkpoint::codec::decode_from;
use tidegate_engine::job::StateView;
use tidegate_engine::operators::over;
use tidegate_engine::time::Timestamp;

/// The start and the end of a session in the engine's state, its timer, whether it has fired, and its content.
type Session = (i64, i64, i64, bool, Vec<Accumulator>);

/// The state of one step.
pub struct StateTable {
    keys: Vec<FieldRef>,
    /// The columns after the key.
    columns: Vec<FieldRef>,
    content: Content,
}

/// The stored form of one key's rows.
enum Content {
    Group(Vec<Call>),
    Slice(Vec<Call>),
    Sessions(Vec<Call>),
    Frame(Vec<Call>),
    Top,
    Latest,
    Join,
    AsOf,
}

impl StateTable {
    /// Returns the table of a step, if it has state.
    pub fn of(node: &Node) -> Option<Self> {
        let (input, columns, content) = match node {
            Node::Groups(input, step) => {
                let aggregates = &step.logic.aggregates;
                (input, result_columns(&[], aggregates), Content::Group(aggregates.calls.clone()))
            }
            Node::WindowAggregate(input, window, aggregates) => {
                let calls = aggregates.calls.clone();
                let (times, content) = match window.shape {
                    Shape::Session { .. } => {
                        (&["window_start", "window_end"][..], Content::Sessions(calls))
                    }
                    _ => (&["rows since"][..], Content::Slice(calls)),
                };
                (input, result_columns(times, aggregates), content)
            }
            Node::Over(input, _, frames) => {
                let results = frames
                    .names
                    .iter()
                    .zip(&frames.calls)
                    .map(|(name, call)| types::column(name, call.result_type.clone()));
                let columns =
                    [types::column("waiting rows", DataType::Int64)].into_iter().chain(results);
                (input, columns.map(FieldRef::new).collect(), Content::Frame(frames.calls.clone()))
            }
            Node::Top(input, step) => {
                (input, stored_columns(input, &step.logic.slots), Content::Top)
            }
            Node::Latest(input, step) => {
                (input, stored_columns(input, &step.logic.slots), Content::Latest)
            }
            Node::Join(inputs, step) => {
                (&inputs[0], join_columns(inputs, &step.logic.slots), Content::Join)
            }
            Node::AsOf(inputs, step) => {
                (&inputs[0], join_columns(inputs, &step.logic.slots), Content::AsOf)
            }
            _ => return None,
        };
        Some(StateTable { keys: input.calc.columns[..input.calc.keys].to_vec(), columns, content })
    }

    /// Returns the rows of a stored value, without their key. `places` has the slots of the columns of each input.
    fn read(&self, bytes: &[u8], places: [&[usize]; 2]) -> Result<Vec<Vec<Value>>> {
        let results = |times: &[i64], calls: &[Call], stored: &[Accumulator]| {
            let result = |(call, slot): (&Call, &usize)| {
                stored.get(*slot).map_or(Value::Unknown, |sum| call.result(sum))
            };
            times
                .iter()
                .copied()
                .map(Value::Time)
                .chain(calls.iter().zip(places[0]).map(result))
                .collect()
        };

        Ok(match &self.content {
            Content::Group(calls) => content::<Group>(bytes)?
                .iter()
                .map(|group| results(&[], calls, &group.accumulators))
                .collect(),
            Content::Slice(calls) => {
                let ((stored, start), _) = decode_from::<(Vec<Accumulator>, i64)>(bytes)?;
                vec![results(&[start], calls, &stored)]
            }
            Content::Sessions(calls) => {
                let ((last, earlier), _) = decode_from::<(Session, Vec<Session>)>(bytes)?;
                let sessions = earlier.into_iter().chain([last]);
                sessions
                    .map(|(start, end, .., stored)| results(&[start, end], calls, &stored))
                    .collect()
            }
            Content::Frame(calls) => {
                let ((waiting, totals), _) =
                    decode_from::<(Vec<(Timestamp, Row)>, Option<Totals>)>(bytes)?;
                let accumulators = totals.iter().flat_map(|totals| &totals.accumulators);
                let results =
                    calls.iter().zip(accumulators).map(|(call, stored)| result_of(call, stored));
                vec![[Value::Int(waiting.len() as i64)].into_iter().chain(results).collect()]
            }
            Content::Top => content::<VecDeque<Row>>(bytes)?
                .iter()
                .flatten()
                .map(|row| load(row, places[0]))
                .collect(),
            Content::Latest => {
                content::<Row>(bytes)?.iter().map(|row| load(row, places[0])).collect()
            }
            Content::Join => {
                let sides = content::<Sides>(bytes)?.unwrap_or_default();
                let [left, right] =
                    sides.map(|side| side.into_iter().map(|stored| (None, stored.row)));
                join_rows(left, right, places)
            }
            Content::AsOf => {
                let History { waiting, versions } = content(bytes)?.unwrap_or_default();
                let left = waiting
                    .into_iter()
                    .flat_map(|(time, rows)| rows.into_iter().map(move |row| (Some(time), row)));
                let right = versions.into_iter().filter_map(|(time, row)| Some((Some(time), row?)));
                join_rows(left, right, places)
            }
        })
    }

    /// Iterates over the columns after the key that don't repeat it, each with its index.
    fn other_columns(&self) -> impl Iterator<Item = (usize, &FieldRef)> {
        self.columns.iter().enumerate().filter(|(_, column)| !self.keys.contains(column))
    }
}

impl StateView for StateTable {
    fn state(&self) -> &str {
        match self.content {
            Content::Slice(_) => "slices",
            Content::Sessions(_) => "sessions",
            Content::Frame(_) => over::STATE,
            _ => "entries",
        }
    }

    fn key_columns(&self) -> Vec<String> {
        self.keys.iter().map(|column| column.name().clone()).collect()
    }

    fn columns(&self) -> Vec<String> {
        let others = self.other_columns().map(|(_, column)| column.name().clone());
        self.key_columns().into_iter().chain(others).collect()
    }

    fn key_as_json(&self, typed: &str) -> Result<String> {
        let invalid = |reason: &str| {
            let columns = self.key_columns().join(", ");
            Error::user(format_args!(
                "could not read the key '{typed:.100}': {reason}; write the values of ({columns})"
            ))
        };
        let mut is_quoted = false;
        let mut previous = ',';
        let separates = |character: char| {
            // An apostrophe within a bare value opens nothing.
            is_quoted ^= character == '\'' && (is_quoted || ",'".contains(previous));
            if !character.is_whitespace() {
                previous = character;
            }
            character == ',' && !is_quoted
        };
        let parts: Vec<_> = typed.splitn(self.keys.len(), separates).collect();
        if parts.len() < self.keys.len() {
            return Err(invalid("it has too few values"));
        }

        let parse = |(part, column): (&&str, &FieldRef)| match part.trim() {
            "NULL" => Ok(Value::Null),
            part => {
                let quoted = part.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
                let text = quoted.map_or(part.to_owned(), |text| text.replace("''", "'"));
                text::parse(&text, column.data_type()).map_err(|reason| invalid(&reason))
            }
        };
        let values = parts.iter().zip(&self.keys).map(parse).collect::<Result<Vec<_>>>()?;
        serde_json::to_string(&Value::key(&values)).map_err(Error::internal)
    }

    fn rows(&self, entry: &[u8], places: &[Vec<usize>]) -> Result<Vec<Vec<String>>> {
        let (key, length) = decode_from::<Value>(entry)?;
        let places = [0, 1].map(|input| places.get(input).map_or(&[][..], Vec::as_slice));

        let show = |row: Vec<Value>| {
            let key = key.key_columns(self.keys.len()).iter().zip(&self.keys);
            let others = self
                .other_columns()
                .map(|(index, column)| (row.get(index).unwrap_or(Value::UNKNOWN), column));
            key.chain(others)
                .map(|(value, column)| text::show(value, column.data_type(), Style::Output))
                .collect()
        };
        Ok(self.read(&entry[length..], places)?.into_iter().map(show).collect())
    }
}

fn result_columns(times: &[&str], aggregates: &Aggregates) -> Vec<FieldRef> {
    let times = times.iter().map(|name| types::column(name, TIMESTAMP));
    let calls = aggregates.slots.names().iter().zip(&aggregates.calls);
    let results = calls.map(|(name, call)| types::column(name, call.result_type.clone()));
    times.chain(results).map(FieldRef::new).collect()
}

fn stored_columns(input: &Flow, slots: &Slots) -> Vec<FieldRef> {
    let columns = slots.names().iter().zip(&input.calc.columns[input.calc.keys..]);
    columns.map(|(name, column)| types::column(name, column.data_type().clone()).into()).collect()
}

fn join_columns(inputs: &[Flow; 2], slots: &[Slots; 2]) -> Vec<FieldRef> {
    let stored = inputs.iter().zip(slots).flat_map(|(input, slots)| stored_columns(input, slots));
    [types::column("side of the join", DataType::Utf8).into()].into_iter().chain(stored).collect()
}

/// Returns the rows of both sides. Each leaves the columns of the other side empty.
fn join_rows(
    left: impl Iterator<Item = (Option<Timestamp>, Row)>,
    right: impl Iterator<Item = (Option<Timestamp>, Row)>,
    places: [&[usize]; 2],
) -> Vec<Vec<Value>> {
    let blanks = |input: usize| vec![Value::Text("".into()); places[input].len()];
    let label = |side: &str, time: Option<Timestamp>| match time {
        Some(time) if time != Timestamp::MIN => {
            vec![Value::Text(format!("{side}, of {time}").into())]
        }
        _ => vec![Value::Text(side.into())],
    };

    let left =
        left.map(|(time, row)| [label("left", time), load(&row, places[0]), blanks(1)].concat());
    let right =
        right.map(|(time, row)| [label("right", time), blanks(0), load(&row, places[1])].concat());
    left.chain(right).collect()
}

fn content<T: stateful::Content>(bytes: &[u8]) -> Result<Option<T>> {
    Ok(decode_from::<Timed<T>>(bytes)?.0.content)
}

fn load(stored: &[Value], places: &[usize]) -> Vec<Value> {
    places.iter().map(|slot| stored.get(*slot).unwrap_or(Value::UNKNOWN).clone()).collect()
}
