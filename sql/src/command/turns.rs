//! Divides a script into jobs that run in turn.
//!
//! Several `SELECT`s need that, and so does one that reads the output of an `INSERT`. `table.dml-sync` only asks for it: statements
//! that can't wait for each other share a job.
//!
//! Jobs in turn save no state. After an edit of the script, nothing would tell to which statement it belongs.

use super::Arguments;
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

const NO_SAVED_STATE: &str = "queries that run in turn can't resume from checkpoints; run them one by one, or without a folder of checkpoints";

/// A job before it runs.
struct Planned {
    script: Script,
    plan: Plan,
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

/// The reason for a new job, from the strongest to the weakest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The script can't run without it.
    Need,
    /// `table.dml-sync` asks for it, so its lack gets a warning.
    Setting,
    /// A view in a database, or a pattern of topics, may show the rows of an `INSERT` to a `SELECT` under any name.
    Caution,
}

/// A place at which a new job should start.
#[derive(Clone, Copy)]
struct Cut {
    border: Border,
    cause: Cause,
}

/// The statements of a script, and the places between its jobs.
struct Division<'a> {
    arguments: &'a Arguments,
    statements: &'a [Statement],
    text: &'a str,
    /// The script as one job, unless it needs several.
    whole: Option<Script>,
    /// The cuts in the order of the script, with at most one between two queries.
    cuts: Vec<Cut>,
    warnings: Vec<String>,
}

impl Arguments {
    /// Returns the jobs of a script.
    pub(super) fn jobs_of(&self, statements: &[Statement], text: &str) -> PlanResult<Vec<Script>> {
        let mut division = Division::new(self, statements, text)?;
        let jobs = division.jobs();
        division.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));

        if let Ok([whole]) = jobs.as_deref()
            && whole.reads_after_insert(Table::is_namesake_of)
            && let Some(select) = statements.iter().find(is_select)
        {
            let warning = "this SELECT runs in one job with an earlier INSERT into its table, so it may miss those rows; run it separately";
            eprintln!("warning: {}", select.locate(Problem::new(warning)));
        }
        jobs
    }
}

fn is_select(statement: &&Statement) -> bool {
    statement.purpose() == Purpose::Selects
}

fn is_valid(script: &Script) -> bool {
    script.plan(&READER, "", Edition::Present).is_ok()
}

/// Returns the cuts of `table.dml-sync`, and those around each `SELECT` if they have a cause.
fn cuts_of(statements: &[Statement], of_selects: Option<Cause>) -> Vec<Cut> {
    let with =
        |borders: Vec<Border>, cause| borders.into_iter().map(move |border| Cut { border, cause });
    let mut cuts: Vec<_> = with(borders::of_sync(statements), Cause::Setting).collect();
    if let Some(cause) = of_selects {
        cuts.extend(with(borders::around_selects(statements), cause));
    }

    let next_query =
        |cut: &Cut| (cut.border..statements.len()).find(|at| statements[*at].purpose().runs());
    cuts.sort_by_cached_key(|cut| (next_query(cut), cut.cause));
    cuts.dedup_by_key(|cut| next_query(cut));
    cuts
}

impl<'a> Division<'a> {
    fn new(
        arguments: &'a Arguments,
        statements: &'a [Statement],
        text: &'a str,
    ) -> PlanResult<Self> {
        let read = || Script::read(statements, text, Extensions::default());
        let (whole, of_selects) = if !arguments.is_only_process() {
            (Some(read()?), None)
        } else if statements.iter().filter(is_select).count() > 1 {
            (None, Some(Cause::Need))
        } else {
            let whole = read()?;
            if whole.reads_after_insert(Table::must_wait_for) {
                (None, Some(Cause::Need))
            } else {
                let should_wait = whole.reads_after_insert(Table::is_in_system_of);
                (Some(whole), should_wait.then_some(Cause::Caution))
            }
        };

        let cuts = cuts_of(statements, of_selects);
        Ok(Division { arguments, statements, text, whole, cuts, warnings: Vec::new() })
    }

    /// Returns as many jobs as the cuts allow. If those would fail, returns as few as the script needs.
    fn jobs(&mut self) -> PlanResult<Vec<Script>> {
        if self.cuts.iter().all(|cut| cut.cause == Cause::Need) {
            return self.fewest_jobs();
        }
        if let Some(reason) = self.obstacle()? {
            self.warn_of_all_cuts(&reason);
            return self.fewest_jobs();
        }

        self.most_jobs().or_else(|problem| {
            // A script may rely on a SET after its query, which holds only within one job.
            let jobs = self.fewest_jobs().ok().filter(|jobs| jobs.iter().all(is_valid));
            if jobs.is_some() {
                self.warn_of_all_cuts(&format!("a separate job would fail: {problem}"));
            }
            jobs.ok_or(problem)
        })
    }

    /// Returns the reason why the script can have no more jobs than it needs.
    fn obstacle(&self) -> PlanResult<Option<String>> {
        let arguments = self.arguments;
        let has_folder = match &self.whole {
            Some(whole) => {
                arguments.has_checkpoint_folder(whole)? || arguments.has_savepoint_folder(whole)?
            }
            None => false,
        };
        let shows_one_graph = arguments.job.plan == Some(PlanFormat::Json);

        let reason = if !arguments.is_only_process() {
            "several processes run only one job; start the statements one by one"
        } else if arguments.job_new_savepoint.is_some()
            || arguments.job.checkpoints.restore.is_some()
        {
            "saved state belongs to one job; to keep their order, run the statements one by one"
        } else if has_folder {
            NO_SAVED_STATE
        } else if shows_one_graph && self.whole.as_ref().is_some_and(is_valid) {
            "--plan=json shows one graph; --plan shows the jobs that would run in turn"
        } else if self.cuts.len() >= MAX_JOBS {
            &format!("a script has at most {MAX_JOBS} jobs; split it")
        } else {
            return Ok(None);
        };
        Ok(Some(reason.to_owned()))
    }

    /// Replaces the warnings of single cuts with one for all.
    fn warn_of_all_cuts(&mut self, reason: &str) {
        let first = self.cuts.iter().find(|cut| cut.cause == Cause::Setting);
        let warning = first.map(|cut| borders::warning_at(self.statements, cut.border, reason));
        self.warnings = warning.into_iter().collect();
    }

    fn fewest_jobs(&mut self) -> PlanResult<Vec<Script>> {
        if let Some(whole) = self.whole.take() {
            return Ok(vec![whole]);
        }

        let needed = self.cuts.iter().filter(|cut| cut.cause == Cause::Need);
        let borders: Vec<_> = needed.map(|cut| cut.border).collect();
        self.checked(self.plan_jobs(&borders)?, &borders)
    }

    fn most_jobs(&mut self) -> PlanResult<Vec<Script>> {
        let all: Vec<_> = self.cuts.iter().map(|cut| cut.border).collect();
        let mut jobs = self.plan_jobs(&all)?;

        let possible = self.possible_borders(&jobs);
        if possible.is_empty() {
            return self.fewest_jobs();
        }
        if possible != all {
            jobs = self.plan_jobs(&possible)?;
        }
        self.checked(jobs, &possible)
    }

    /// Leaves out the cuts across which two jobs depend on each other, with one warning for each reason.
    fn possible_borders(&mut self, jobs: &[Planned]) -> Vec<Border> {
        let mut possible = Vec::new();
        let mut reasons = Vec::new();
        for (index, cut) in self.cuts.iter().enumerate() {
            let (before, after) = jobs.split_at(index + 1);
            let obstacle = |job: &Planned| before.iter().find_map(|one| job.obstacle_after(one));

            match (after.iter().find_map(obstacle), cut.cause) {
                (None, _) | (_, Cause::Need) => possible.push(cut.border),
                (Some(reason), Cause::Setting) if !reasons.contains(&reason) => {
                    self.warnings.push(borders::warning_at(self.statements, cut.border, &reason));
                    reasons.push(reason);
                }
                _ => {}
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
            let script = Script::read(&statements, self.text, Extensions::default())?;
            let planned = script.plan(&READER, "", Edition::Present);
            match planned.and_then(|plan| plan.check_runs(false).map(|()| plan)) {
                Ok(plan) => jobs.push(Planned { script, plan }),
                Err(problem) => problems.push(statements[statements.len() - 1].locate(problem)),
            }
        }
        Problem::all(problems).map(|()| jobs)
    }

    /// Returns the scripts of jobs, unless one of them would end the sequence halfway.
    fn checked(&self, jobs: Vec<Planned>, borders: &[Border]) -> PlanResult<Vec<Script>> {
        let check = |index: usize| {
            let job = &jobs[index];
            if index < borders.len() && !job.plan.ends() {
                refuse!(
                    "this query never ends, so the next one would never start; give a SELECT a LIMIT, or paste the script into the shell, `tidegate sql`"
                );
            }
            if self.arguments.has_checkpoint_folder(&job.script)? {
                refuse!("{NO_SAVED_STATE}");
            }
            if let Some(table) = jobs[..index].iter().find_map(|one| job.shared_folder(one)) {
                refuse!(
                    "an earlier job of this script writes the files of '{}'; put its INSERTs next to each other",
                    table.name
                );
            }
            self.arguments.check_runs_without_folder(&job.script, &job.plan)
        };

        let ends = borders.iter().copied().chain([self.statements.len()]);
        let problems = ends.enumerate().filter_map(|(index, end)| {
            check(index).err().map(|problem| self.statements[end - 1].locate(problem))
        });
        Problem::all(problems.collect())?;
        Ok(jobs.into_iter().map(|job| job.script).collect())
    }
}
