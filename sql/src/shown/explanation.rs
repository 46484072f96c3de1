//! The output of `EXPLAIN`: a tree with the result at its top, and the inputs of each step below that.

use crate::operators::latest::Duty;
use crate::operators::slots::Slots;
use crate::operators::stateful::Timing;
use crate::plan::{Flow, Node, Plan, source_uid};
use crate::row::text::printable;
use crate::steps::{interval, with_plain_windows};
use arrow::datatypes::FieldRef;
use tidegate_engine::operators::over::FrameClock;

/// Describes the steps of a plan, whose uids start with `prefix`.
pub fn explain(plan: &Plan, prefix: &str) -> String {
    let mut tree = Tree { plan, prefix, text: String::new() };
    let inserts =
        plan.inserts.iter().map(|(table, answer)| (format!("INSERT INTO {}", table.name), answer));

    for (title, answer) in
        inserts.chain(plan.select.iter().map(|answer| ("SELECT".to_owned(), answer)))
    {
        if !tree.text.is_empty() {
            tree.line("", "");
        }
        tree.line("", &format!("{title} ({})", names(&answer.columns)));
        tree.step(&answer.flow, "", true);
    }
    tree.text
}

struct Tree<'a> {
    plan: &'a Plan,
    prefix: &'a str,
    text: String,
}

/// A name and its value.
type Fact = (&'static str, String);

impl Tree<'_> {
    fn line(&mut self, margin: &str, text: &str) {
        self.text += &format!("{margin}{}\n", printable(&with_plain_windows(text)));
    }

    fn step(&mut self, flow: &Flow, margin: &str, is_last: bool) {
        let (title, uid, mut facts) = match *flow.node {
            Node::Scan(index) | Node::AwaitedScan(index) => {
                let scan = &self.plan.scans[index];
                let read = ("reads", names(&scan.table.fields(&scan.columns)));
                (format!("FROM {}", scan.table.name), source_uid(&scan.table.name), vec![read])
            }
            _ => (flow.clause.clone(), flow.uid.clone(), state_of(&flow.node)),
        };
        facts.insert(0, ("uid", format!("{}{uid}", self.prefix)));
        facts.push(("rows", if flow.changes { "change" } else { "are final" }.to_owned()));
        facts.extend(flow.calc.clause.clone().map(|clause| ("then", clause)));

        let (branch, trunk) = if is_last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
        self.line(&format!("{margin}{branch}"), &title);

        let margin = format!("{margin}{trunk}");
        let inputs = flow.node.inputs();
        let bar = if inputs.is_empty() { ' ' } else { '│' };
        for (name, value) in facts {
            self.line(&margin, &format!("{bar} {name:<7} {value}"));
        }
        for (index, input) in inputs.iter().enumerate() {
            self.step(input, &margin, index + 1 == inputs.len());
        }
    }
}

fn state_of(node: &Node) -> Vec<Fact> {
    let of_sides = |[left, right]: [String; 2]| format!("left: {left}; right: {right}");
    let (stored, kept) = match node {
        Node::WindowAggregate(_, _, aggregates) => {
            (stored_in(&aggregates.slots), lifetime(Timing::PerWindow))
        }
        Node::Groups(_, step) => {
            (stored_in(&step.logic.aggregates.slots), lifetime(step.context.timing))
        }
        Node::Over(_, frame, frames) => {
            let timing = match frame.lifetime {
                _ if frame.clock == FrameClock::End => Timing::AtEnd,
                Some(0) => Timing::InEventTime { time_to_live: None },
                time_to_live => Timing::AtOnce { time_to_live },
            };
            ([&frames.names[..], frames.passed.names()].concat().join(", "), lifetime(timing))
        }
        Node::Lookup(_, _, Some(step)) => {
            ("the results of each left row".to_owned(), lifetime(step.context.timing))
        }
        Node::Top(_, step) => (stored_in(&step.logic.slots), lifetime(step.context.timing)),
        Node::Latest(_, step) if step.logic.duty == Duty::Forwarding => return Vec::new(),
        Node::Latest(_, step) => (stored_in(&step.logic.slots), lifetime(step.context.timing)),
        Node::Join(_, step) => {
            let timing = step.context.timing;
            let timings = step
                .logic
                .never_expires
                .map(|is_kept| if is_kept { timing.without_expiry() } else { timing });
            let [left, right] = timings.map(lifetime);
            let kept = if left == right { left } else { of_sides([left, right]) };
            (of_sides(step.logic.slots.each_ref().map(stored_in)), kept)
        }
        Node::AsOf(_, step) => {
            let kept = [
                "until their version is known".to_owned(),
                step.logic
                    .left_changes
                    .map_or("until a newer version replaces them".to_owned(), |changes| {
                        lifetime(Timing::AtOnce { time_to_live: changes.time_to_live })
                    }),
            ];
            (of_sides(step.logic.slots.each_ref().map(stored_in)), of_sides(kept))
        }
        _ => return Vec::new(),
    };

    let input = &node.inputs()[0].calc;
    vec![("key", names(&input.columns[..input.keys])), ("stores", stored), ("keeps", kept)]
}

fn lifetime(timing: Timing) -> String {
    match timing {
        Timing::AtOnce { time_to_live: None } => "for ever".to_owned(),
        Timing::AtOnce { time_to_live: Some(millis) }
        | Timing::InEventTime { time_to_live: Some(millis) } => {
            format!("at least {} after the last change", interval(millis))
        }
        Timing::PerWindow => "until the window ends".to_owned(),
        Timing::InEventTime { .. } => "while a later row may need it".to_owned(),
        Timing::AtEnd => "until the input ends".to_owned(),
    }
}

fn stored_in(slots: &Slots) -> String {
    if slots.names().is_empty() { "only the key".to_owned() } else { slots.names().join(", ") }
}

fn names(columns: &[FieldRef]) -> String {
    let names: Vec<_> = columns.iter().map(|column| column.name().as_str()).collect();
    if names.is_empty() { "no column".to_owned() } else { names.join(", ") }
}
