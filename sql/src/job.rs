//! Adds the operators of a plan to a job.

mod values;

use crate::operators::aggregate::Aggregates;
use crate::operators::calc::Calc;
use crate::operators::found_pairs::FoundPairs;
use crate::operators::held_deletions::HeldDeletions;
use crate::operators::initial_content::InitialContent;
use crate::operators::lookup::Lookup;
use crate::operators::rejects::Rejects;
use crate::operators::stateful::{Logic, Stateful};
use crate::operators::windows::{IntoWindows, Shape, Window};
use crate::plan::{Answer, Flow, Node, Plan, Scan, TARGET_PARAMETER, sink_uid, source_uid};
use crate::row::{RowChange, Value, text, types};
use crate::script::Script;
use crate::settings::Settings;
use crate::shown::{self, state::StateTable};
use crate::tables::source::{Reading, Stop};
use crate::tables::{Rows, Table, Writing, watermarks};
use arrow::datatypes::DataType;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate::graph::Identity;
use tidegate::operator::{Either, StateParameters};
use tidegate::prelude::*;
use tidegate::window::Windowed;
use tidegate_connectors::dead_letters::{RejectedRow, RejectedRows};
use tidegate_engine::copies::Role;
use tidegate_engine::graph::JobGraph;
use values::Order;

/// The characters of a clause that the name of its operator has.
const MAX_NAME_CHARS: usize = 48;

/// Returns some columns of a stream that a program has made a table.
pub type ProgramTable = Box<dyn FnOnce(&[usize]) -> Rows>;

/// The key, the window and the aggregates of a group.
type WindowResult = Windowed<Value, Vec<Value>>;

/// Builds the streams of one script.
pub struct Builder<'a> {
    env: &'a StreamEnv,
    settings: &'a Settings,
    /// The text of the script, until the job has it.
    text: Option<String>,
    explanation: Option<String>,
    /// The number of operators with each name.
    names: BTreeMap<String, usize>,
    /// Keeps the uids of several scripts in one program apart.
    prefix: String,
    /// For each scan, one stream for each of its readers.
    scans: Vec<Vec<Rows>>,
    /// Ends the sources that only the `SELECT` reads.
    pub stop: Stop,
    /// Ends all sources, and drops the rows from then on.
    pub interruption: Option<Stop>,
    /// The age at which a file is finished, for tables that don't set one.
    pub roll_interval: Option<Duration>,
}

impl<'a> Builder<'a> {
    pub fn new(env: &'a StreamEnv, script: &'a Script, prefix: String) -> Self {
        Builder {
            env,
            settings: &script.settings,
            text: Some(script.shown.clone()),
            explanation: None,
            names: BTreeMap::new(),
            prefix,
            scans: Vec::new(),
            stop: Stop::default(),
            interruption: None,
            roll_interval: None,
        }
    }

    /// Adds the sources and all that is written to tables. Returns the `SELECT`, which the caller adds with [`Builder::answer`].
    pub fn add(
        &mut self,
        plan: Plan,
        mut streams: BTreeMap<String, ProgramTable>,
    ) -> Result<Option<Answer>> {
        // Without a name of its own, the job may have had that of any target.
        let job_names =
            if self.settings.job_name().is_some() { Vec::new() } else { plan.targets() };

        self.explanation = Some(shown::explanation::explain(&plan, &self.prefix));
        let interruption = self.interruption.clone().unwrap_or_default();
        for (index, scan) in plan.scans.into_iter().enumerate() {
            // A LIMIT must not end the input of other statements.
            let is_written = plan.inserts.iter().any(|(_, answer)| reads(&answer.flow, index));
            let stop = if is_written { interruption.clone() } else { interruption.or(&self.stop) };

            let stream = streams.remove(&scan.table.name);
            let readers = self.scan(scan, stream, stop)?;
            self.scans.push(readers);
        }
        for (name, unused) in streams {
            unused(&[]).sink(&format!("unused {name}"), BlackHole);
        }

        for (table, answer) in plan.inserts {
            self.insert(&table, answer, plan.has_partition_folders, &job_names)?;
        }
        Ok(plan.select)
    }

    fn scan(&mut self, scan: Scan, stream: Option<ProgramTable>, stop: Stop) -> Result<Vec<Rows>> {
        let Scan { table, columns, calc, readers, pushdown, is_awaited, parameters } = scan;
        let uid = source_uid(&table.name);
        // Several readers of a batch would each make their own copy of its texts, where those of a row share them.
        let has_texts = table
            .fields(&columns)
            .iter()
            .any(|field| matches!(field.data_type(), DataType::Utf8 | DataType::Binary));
        let reading = Reading {
            allows_batches: !is_awaited && (readers == 1 || !has_texts),
            is_awaited,
            pushdown,
            parameters,
            ..Reading::new(self.env, &table, &columns, self.settings.on_error(), stop)
        };
        let narrowed =
            |rows: Rows| if table.abilities().is_serial { rows.parallelism(1) } else { rows };
        let mut rows = match stream {
            Some(stream) => stream(&columns),
            None => narrowed(self.named(reading.start()?, &uid)),
        };

        if let Some(mut calc) = calc {
            calc.is_of_source = true;
            calc.keeps_origins = true;
            calc.keeps_batches = true;
            rows = narrowed(self.calc(rows, calc, &uid));
        }
        if let Some(delay) = table.watermark_delay {
            // In batch mode, no row is late.
            let delay = if self.settings.is_batch { i64::MAX } else { delay };
            rows = watermarks::assign(rows, delay, &table, self.settings.idle_timeout);
            rows = narrowed(self.named(rows, &format!("watermarks of {}", table.name)));
        }

        let mut forks = Vec::new();
        for _ in 1..readers {
            let (fork, rest) = rows.fork();
            forks.push(fork);
            rows = rest;
        }
        forks.push(rows);
        Ok(forks)
    }

    fn insert(
        &mut self,
        table: &Table,
        mut answer: Answer,
        has_folders: bool,
        job_names: &[String],
    ) -> Result {
        let keys = answer.flow.calc.keys;
        let has_changes = answer.changes;
        answer.flow.calc.keeps_batches = keys == 0 && table.abilities().takes_batches;
        let rows = self.answer_in(answer, Order::AsWritten);

        let name = sink_uid(&table.name);
        let uid = format!("{}{name}", self.prefix);
        let sink = Writing {
            table,
            uid: &uid,
            rows,
            skipped: keys,
            has_changes,
            has_folders,
            job_names,
            roll_interval: self.roll_interval,
            on_error: self.settings.on_error(),
        }
        .start()?;

        // With this, checkpoints also show the targets that have no state, so an edited script can tell its job from others.
        let target =
            StateParameters::default().changeable(TARGET_PARAMETER, table.fingerprint(), |_| true);
        sink.with_parameters(target).name(&name).uid(&uid);
        Ok(())
    }

    /// Adds the steps of a statement. If it has a key, all rows of that come from one subtask.
    pub fn answer(&mut self, answer: Answer) -> Rows {
        self.answer_in(answer, Order::Any)
    }

    fn answer_in(&mut self, answer: Answer, order: Order) -> Rows {
        let has_one_subtask = order == Order::AsWritten && values::is_written_out(&answer.flow);
        let keys = answer.flow.calc.keys;
        let view = Arc::new(answer.flow.calc.view.clone());
        let rows = self.flow_in(answer.flow, order);

        let rows = if answer.holds_deletions {
            rows.operate("hold deletions", HeldDeletions::new(keys))
                .with_role(Role::Passes)
                .hidden()
                .boxed()
        } else if keys > 0 && !answer.changes && !has_one_subtask {
            rows.key_by(key_of(keys))
                .operate("keys", Identity)
                .hidden()
                .map(|keyed| keyed.value)
                .hidden()
                .boxed()
        } else {
            rows
        };

        // The end of the input also closes the windows and totals that lack rows.
        let rows = match self.interruption.clone() {
            Some(stop) => rows.filter(move |_| !stop.is_requested()).hidden().boxed(),
            None => rows,
        };

        rows.edit_views(|views, operator| {
            views.records.insert(operator, view);
            views.scripts.extend(self.text.take());
            views.explanations.extend(self.explanation.take());
            views.advice = shown::ADVICE;
        })
    }

    /// Returns the next stream of a scan, and the name that tells it from the others.
    fn reader_of(&mut self, scan: usize, uid: &str) -> (Rows, String) {
        let name = format!("{uid}#{}", self.scans[scan].len());
        (self.scans[scan].pop().expect("the plan has counted the readers"), name)
    }

    fn flow(&mut self, flow: Flow) -> Rows {
        self.flow_in(flow, Order::Any)
    }

    fn flow_in(&mut self, Flow { uid, clause, node, calc, .. }: Flow, order: Order) -> Rows {
        let state = StateTable::of(&node);
        let rows = match *node {
            Node::Scan(index) => {
                let (rows, name) = self.reader_of(index, &uid);
                return self.calc(rows, calc, &name);
            }
            Node::AwaitedScan(index) => {
                let (rows, name) = self.reader_of(index, &uid);
                let rows = rows.operate("initial content", InitialContent).with_role(Role::Passes);
                return self.calc(rows.hidden().boxed(), calc, &name);
            }
            Node::WindowAggregate(input, window, aggregates) => {
                let keys = input.calc.keys;
                let results = self.window_aggregate(input, window, aggregates);
                let results = self.step(results, &uid, &clause, state);
                let rows =
                    results.map(move |result| window_row(result, keys, window)).hidden().boxed();
                return self.calc(rows, calc, &uid);
            }
            Node::Values(rows) => {
                let list = Values::new(rows.into_iter().map(RowChange::insert));
                let rows = self.step(self.env.source("values", list).boxed(), &uid, &clause, state);
                let is_serial = order == Order::AsWritten;
                let rows = if is_serial { rows.parallelism(1).global().boxed() } else { rows };
                return self.calc(rows, calc, &uid);
            }
            Node::Union(branches) => self.union(branches, &uid, order),
            Node::Windows(mut input, window) => {
                input.calc.keeps_origins = true;
                let time = input.calc.time_column().expect("windows have a time");
                self.flow(input).operate("windows", IntoWindows { window, time }).boxed()
            }
            Node::Unnest(mut input, unnest) => {
                input.calc.keeps_origins = true;
                self.flow(input).operate("unnest", unnest).boxed()
            }
            Node::Groups(input, step) => self.keyed(input, step, Order::Any),
            Node::Top(input, step) => self.keyed(input, step, order),
            Node::Latest(input, step) => {
                let role = step.logic.role(step.context.timing);
                self.keyed(input, step, Order::Any).with_role(role)
            }
            Node::Join(inputs, step) => self.joined(inputs, step),
            Node::AsOf(inputs, step) => self.joined(inputs, step),
            Node::Lookup(input, lookup, memory) => self.lookup(input, lookup, memory),
            Node::Over(input, frame, frames) => {
                self.flow(input).key_by(key_of(frames.keys)).over(frame).apply(frames).boxed()
            }
        };
        let rows = self.step(rows, &uid, &clause, state);
        self.calc(rows, calc, &uid)
    }

    /// Gives the operator of a step its uid, its name and the view of its state.
    fn step<T>(
        &mut self,
        stream: DataStream<T>,
        uid: &str,
        clause: &str,
        state: Option<StateTable>,
    ) -> DataStream<T> {
        self.named(stream, uid).name(&self.name_for(clause)).edit_views(|views, operator| {
            if let Some(state) = state {
                views.states.insert(operator, Arc::new(state));
            }
        })
    }

    /// Returns a short name that no other operator of the script has, so that a failure points at one place.
    fn name_for(&mut self, clause: &str) -> String {
        let cut = if clause.chars().count() > MAX_NAME_CHARS { ".." } else { "" };
        let name = text::printable(&format!("{clause:.MAX_NAME_CHARS$}{cut}"));

        let count = self.names.entry(name.clone()).or_default();
        *count += 1;
        if *count == 1 { name } else { format!("{name} #{count}") }
    }

    fn named<T>(&self, stream: DataStream<T>, uid: &str) -> DataStream<T> {
        stream.name(uid).uid(&format!("{}{uid}", self.prefix))
    }

    /// Its uid lists the columns, so that an edited query can't misread the rows that a checkpoint has caught in flight.
    fn calc(&mut self, rows: Rows, mut calc: Calc, step: &str) -> Rows {
        let columns = types::name(&DataType::Struct(calc.columns.clone()));
        let letters = self.letters_of(&mut calc.rejects);

        let view = Arc::new(calc.view.clone());
        let is_hidden = calc.clause.is_none();
        let clause = calc.clause.take().unwrap_or_else(|| format!("SELECT {}", view.names()));

        let rows = rows
            .operate(JobGraph::ROWS_KIND, calc)
            .name(&self.name_for(&clause))
            .uid(&format!("{}{step} as {columns}", self.prefix))
            .edit_views(|views, operator| drop(views.records.insert(operator, view)));
        let rows = if is_hidden { rows.hidden() } else { rows };
        self.write_letters(rows.boxed(), letters)
    }

    fn letters_of(&self, rejects: &mut Rejects) -> Option<SideOutput<RejectedRow>> {
        rejects.output =
            self.settings.dead_letters.is_some().then(|| SideOutput::new("dead letters"));
        rejects.output.clone()
    }

    fn write_letters(&self, rows: Rows, letters: Option<SideOutput<RejectedRow>>) -> Rows {
        let Some(letters) = letters else { return rows };
        let (rows, rejected) = rows.side_output(&letters);
        rejected.sink("bad rows", RejectedRows(self.settings.on_error())).hidden();
        rows.boxed()
    }

    fn keyed<L: Logic<Input = RowChange>>(
        &mut self,
        input: Flow,
        step: Stateful<L>,
        order: Order,
    ) -> Rows {
        let key = key_of(input.calc.keys);
        self.flow_in(input, order).key_by(key).operate("sql", step).boxed()
    }

    fn lookup(
        &mut self,
        input: Flow,
        mut lookup: Lookup,
        memory: Option<Stateful<FoundPairs>>,
    ) -> Rows {
        let letters = self.letters_of(&mut lookup.rejects);
        let rows = lookup.add_to(self.flow(input));
        let rows = self.write_letters(rows, letters);

        let Some(step) = memory else { return rows };
        rows.key_by(key_of(1)).operate("sql", step).boxed()
    }

    fn joined<L: Logic<Input = Either<RowChange, RowChange>>>(
        &mut self,
        inputs: [Flow; 2],
        mut step: Stateful<L>,
    ) -> Rows {
        let key = key_of(inputs[0].calc.keys);
        let [left, right] = inputs.map(|input| self.flow(input).key_by(key));
        let letters = self.letters_of(&mut step.context.rejects);
        self.write_letters(left.connect(right).operate("sql", step).boxed(), letters)
    }

    fn window_aggregate(
        &mut self,
        input: Flow,
        window: Window,
        aggregates: Aggregates,
    ) -> DataStream<WindowResult> {
        let keys = input.calc.keys;
        let rows = self.flow(input).key_by(key_of(keys));
        let span = |millis: i64| Duration::from_millis(millis as u64);

        let aligned = match window.shape {
            Shape::Session { gap } => {
                let sessions =
                    if window.is_by_clock { Session::processing_time } else { Session::event_time };
                return rows.window(sessions(span(gap))).aggregate(aggregates).boxed();
            }
            Shape::Hop { step, size, offset } => {
                let sliding =
                    if window.is_by_clock { Sliding::processing_time } else { Sliding::event_time };
                sliding(span(size), span(step)).offset_ms(offset)
            }
            Shape::Cumulate { step, size, offset } => {
                let cumulative = if window.is_by_clock {
                    Cumulative::processing_time
                } else {
                    Cumulative::event_time
                };
                cumulative(span(step), span(size)).offset_ms(offset)
            }
        };
        let aligned =
            window.zone.map_or(aligned, |zone| aligned.in_zone(zone.name()).with_local_bounds());
        rows.window(aligned).aggregate(aggregates).boxed()
    }
}

fn window_row(
    Windowed { key, window, value }: WindowResult,
    keys: usize,
    windows: Window,
) -> RowChange {
    let bounds = windows.bounds(window.start.0, window.end.0);
    RowChange::insert(key.key_columns(keys).iter().cloned().chain(value).chain(bounds).collect())
}

/// Returns `true` if a flow has rows of the scan with this index.
fn reads(flow: &Flow, scan: usize) -> bool {
    match &*flow.node {
        Node::Scan(index) | Node::AwaitedScan(index) => *index == scan,
        node => node.inputs().iter().any(|input| reads(input, scan)),
    }
}

fn key_of(columns: usize) -> impl Fn(&RowChange) -> Value + Copy + Send + Sync {
    move |change| change.key(columns)
}
