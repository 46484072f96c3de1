//! Divides a script into jobs that run in turn.
//!
//! Several `SELECT`s need that, and so does one that reads the output of an `INSERT`. `table.dml-sync` only asks for it: statements
//! that can't wait for each other share a job.

use super::Arguments;
use super::resumption::{self, Saving};
use crate::parse::{Purpose, Statement};
use crate::plan::Plan;
use crate::problem::{PlanResult, Problem, refuse};
use crate::script::borders::{self, Border};
use crate::script::{Extensions, Reader, Script};
use crate::settings::Edition;
use crate::tables::Table;
use std::sync::Arc;
use tidegate::{PlanFormat, eprintln};

/// Each job reads all declarations before it again.
const MAX_JOBS: usize = 100;

const READER: Reader<'_> = Reader::Terminal { has_checkpoints: false };

/// One job of a script.
pub(super) struct Turn {
    pub script: Script,
    /// Set if the script has several jobs, and checkpoints.
    pub saving: Option<Saving>,
}

impl From<Script> for Turn {
    fn from(script: Script) -> Self {
        Turn { script, saving: None }
    }
}

/// A job before it runs.
pub(super) struct Planned {
    pub script: Script,
    pub plan: Plan,
}

impl Planned {
    fn targets(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.plan.inserts.iter().map(|(table, _)| table)
    }

    fn sources(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.plan.scans.iter().map(|scan| &scan.table)
    }

    /// Returns a folder to which both jobs write. A sink refuses the files of an earlier job.
    fn shared_folder(&self, earlier: &Planned) -> Option<&Arc<Table>> {
        self.targets().find(|table| {
            let is_same = |other: &Arc<Table>| other.remote_name == table.remote_name;
            earlier.targets().any(|other| is_same(other) && table.shares_files_with(other))
        })
    }

    /// Returns the reason why this job can't start after the end of an earlier one.
    fn obstacle_after(&self, earlier: &Planned) -> Option<String> {
        if !earlier.plan.ends() {
            return Some("one of those never ends; move it to the end of the script".to_owned());
        }
        if let Some(table) = self.shared_folder(earlier) {
            return Some(format!("a later job could not add to the files of '{}'", table.name));
        }

        let prefixes: Vec<_> =
            earlier.targets().filter_map(|table| table.transaction_prefix()).collect();
        let is_taken = |table: &&Arc<Table>| {
            table.transaction_prefix().is_some_and(|prefix| prefixes.contains(&prefix))
        };
        if let Some(table) = self.targets().find(is_taken) {
            return Some(format!("only one job can have the transactions of '{}'", table.name));
        }

        let is_read_before =
            |table: &&Arc<Table>| earlier.sources().any(|other| table.shares_pipe_with(other));
        let pipe = self.sources().find(is_read_before)?;
        Some(format!("'{}' can be read only once; save its input in a file", pipe.name))
    }
}

/// The statements of a script, and the borders between its jobs.
struct Division<'a> {
    arguments: &'a Arguments,
    statements: &'a [Statement],
    text: &'a str,
    /// The borders without which the script can't run.
    needed: Vec<Border>,
    /// The other borders that `table.dml-sync` asks for.
    asked: Vec<Border>,
    warnings: Vec<String>,
}

impl Arguments {
    /// Returns the jobs of a script.
    pub(super) fn jobs_of(&self, statements: &[Statement], text: &str) -> PlanResult<Vec<Turn>> {
        let mut division = Division {
            arguments: self,
            statements,
            text,
            needed: Vec::new(),
            asked: borders::of_sync(statements),
            warnings: Vec::new(),
        };

        let jobs = division.jobs();
        division.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        jobs
    }
}

impl Division<'_> {
    fn jobs(&mut self) -> PlanResult<Vec<Turn>> {
        if !self.arguments.is_only_process() {
            self.warn("several processes run only one job; start the statements one by one");
            return Ok(vec![self.read(self.statements)?.into()]);
        }

        let is_select = |statement: &&Statement| statement.purpose() == Purpose::Selects;
        let has_selects = self.statements.iter().filter(is_select).count() > 1;
        let whole = (!has_selects).then(|| self.read(self.statements)).transpose()?;
        let whole = whole.filter(|whole| !whole.reads_after_insert(Table::may_read_output_of));

        let around_selects = borders::around_selects(self.statements);
        let mut wished = self.asked.clone();
        match &whole {
            None => self.needed = around_selects,
            // A view in a database, or a pattern of topics, may show the rows under any name.
            Some(whole) if whole.reads_after_insert(Table::is_in_system_of) => {
                wished.extend(around_selects)
            }
            Some(_) => {}
        }
        wished.retain(|border| !self.is_needed(*border));
        self.asked.retain(|border| wished.contains(border));

        let is_valid = |whole: &Script| whole.plan(&READER, "", Edition::Present).is_ok();
        let divided = if wished.is_empty() {
            Ok(None)
        } else if self.arguments.job.plan == Some(PlanFormat::Json)
            && whole.as_ref().is_some_and(is_valid)
        {
            self.warn("--plan=json shows one graph; --plan shows the jobs that would run in turn");
            Ok(None)
        } else {
            self.divide(wished)
        };

        match (divided, whole) {
            (Ok(Some(jobs)), _) => Ok(jobs),
            (Ok(None), Some(whole)) => Ok(vec![whole.into()]),
            (Ok(None), None) => self.needed_jobs(),
            // A script may rely on a SET after its query, which holds only within one job.
            (Err(problem), whole) => {
                let jobs = match whole {
                    Some(whole) => is_valid(&whole).then(|| vec![whole.into()]),
                    None => self.needed_jobs().ok(),
                };
                let jobs = jobs.ok_or(problem.clone())?;
                self.warnings.clear();
                self.warn(&format!("a separate job would fail: {problem}"));
                Ok(jobs)
            }
        }
    }

    /// Returns `true` if a needed border is between the same two queries.
    fn is_needed(&self, border: Border) -> bool {
        self.needed.iter().any(|needed| self.next_query(*needed) == self.next_query(border))
    }

    fn next_query(&self, border: Border) -> Option<usize> {
        (border..self.statements.len()).find(|index| self.statements[*index].purpose().runs())
    }

    /// Notes that none of the borders of `table.dml-sync` counts.
    fn warn(&mut self, reason: &str) {
        let first = self.asked.first();
        self.warnings.extend(first.map(|at| borders::warning_at(self.statements, *at, reason)));
    }

    fn read(&self, statements: &[Statement]) -> PlanResult<Script> {
        Script::read(statements, self.text, Extensions::default())
    }

    fn needed_jobs(&self) -> PlanResult<Vec<Turn>> {
        let jobs = self.plan_jobs(&self.needed)?;
        self.check(&jobs, &self.needed)?;
        Ok(turns_of(jobs))
    }

    /// Returns the jobs with as many of the wished borders as possible; `None` if only the needed ones remain.
    fn divide(&mut self, wished: Vec<Border>) -> PlanResult<Option<Vec<Turn>>> {
        let mut all = [wished, self.needed.clone()].concat();
        all.sort_unstable();
        all.dedup_by_key(|border| self.next_query(*border));
        if all.len() >= MAX_JOBS {
            self.warn(&format!("a script has at most {MAX_JOBS} jobs; split it"));
            return Ok(None);
        }

        let mut jobs = self.plan_jobs(&all)?;
        let borders = self.possible_borders(&jobs, &all);
        if borders == self.needed {
            return Ok(None);
        }
        if borders != all {
            jobs = self.plan_jobs(&borders)?;
        }
        self.check(&jobs, &borders)?;

        match resumption::of_turns(self.arguments, &jobs)? {
            Ok(savings) => Ok(Some(resumption::apply(savings, turns_of(jobs)))),
            Err(reason) => {
                self.warnings.clear();
                self.warn(reason);
                Ok(None)
            }
        }
    }

    /// Leaves out the borders across which two jobs depend on each other, with one warning for each reason.
    fn possible_borders(&mut self, jobs: &[Planned], all: &[Border]) -> Vec<Border> {
        let mut possible = Vec::new();
        let mut reasons = Vec::new();
        for (index, border) in all.iter().enumerate() {
            let (before, after) = jobs.split_at(index + 1);
            let obstacle = |job: &Planned| before.iter().find_map(|one| job.obstacle_after(one));

            match after.iter().find_map(obstacle).filter(|_| !self.needed.contains(border)) {
                None => possible.push(*border),
                Some(reason) if reasons.contains(&reason) || !self.asked.contains(border) => {}
                Some(reason) => {
                    self.warnings.push(borders::warning_at(self.statements, *border, &reason));
                    reasons.push(reason);
                }
            }
        }
        possible
    }

    fn plan_jobs(&self, borders: &[Border]) -> PlanResult<Vec<Planned>> {
        if borders.len() >= MAX_JOBS {
            refuse!("the script has more than {MAX_JOBS} queries that run in turn; split it");
        }

        let mut jobs = Vec::new();
        let mut problems = Vec::new();
        for statements in borders::split_at(self.statements, borders) {
            let script = self.read(&statements)?;
            let planned = script.plan(&READER, "", Edition::Present);
            match planned.and_then(|plan| plan.check_runs(false).map(|()| plan)) {
                Ok(plan) => jobs.push(Planned { script, plan }),
                Err(problem) => problems.push(statements[statements.len() - 1].locate(problem)),
            }
        }
        Problem::all(problems).map(|()| jobs)
    }

    /// Refuses jobs that would end the script halfway.
    fn check(&self, jobs: &[Planned], borders: &[Border]) -> PlanResult {
        let check = |index: usize| {
            let job = &jobs[index];
            if index < borders.len() && !job.plan.ends() {
                refuse!(
                    "this query never ends, so the next one would never start; give a SELECT a LIMIT, or paste the script into the shell, `tidegate sql`"
                );
            }
            if !self.needed.is_empty() && self.arguments.checkpoint_folder(&job.script)?.is_some() {
                refuse!(
                    "queries that run in turn can't resume from checkpoints; run them one by one, or without a folder of checkpoints"
                );
            }
            if let Some(table) = jobs[..index].iter().find_map(|one| job.shared_folder(one)) {
                refuse!(
                    "an earlier job of this script writes the files of '{}'; put its INSERTs next to each other",
                    table.name
                );
            }
            Ok(())
        };

        let ends = borders.iter().copied().chain([self.statements.len()]);
        let problems = ends.enumerate().filter_map(|(index, end)| {
            check(index).err().map(|problem| self.statements[end - 1].locate(problem))
        });
        Problem::all(problems.collect())
    }
}

fn turns_of(jobs: Vec<Planned>) -> Vec<Turn> {
    jobs.into_iter().map(|job| job.script.into()).collect()
}
