//! Runs a script: as one job if that is possible, and otherwise as several in turn.

use super::Arguments;
use super::name::{self, Search};
use crate::answer::{Notation, Printer};
use crate::job::Builder;
use crate::parse::{Purpose, Statement};
use crate::plan::Plan;
use crate::problem::{PlanResult, Problem, refuse};
use crate::script::{Extensions, Reader, Script};
use crate::settings::{CHECKPOINT_FOLDER, CHECKPOINT_INTERVAL, Edition};
use crate::tables::Table;
use std::sync::Arc;
use tempfile::TempDir;
use tidegate::JOB_NAME_VARIABLE;
use tidegate::actors::remote::WorkerCommand;
use tidegate::config::Config;
use tidegate::eprintln;
use tidegate::prelude::*;

/// Each job reads all declarations before it again.
const MAX_JOBS: usize = 100;

impl Arguments {
    /// Returns the jobs of a script that runs in this process.
    pub(super) fn jobs_of(&self, statements: &[Statement], text: &str) -> PlanResult<Vec<Script>> {
        let read = |statements: &[Statement]| Script::read(statements, text, Extensions::default());
        let reader = Reader::Terminal { has_checkpoints: false };

        let selects = statements.iter().filter(|statement| statement.purpose() == Purpose::Selects);
        if selects.count() < 2 {
            let script = read(statements)?;
            if !script.reads_own_output() {
                return Ok(vec![script]);
            }
        }

        let turns = in_turns(statements)?;
        let mut jobs = Vec::new();
        let mut problems = Vec::new();
        let mut written = Vec::new();
        for turn in &turns {
            let script = read(turn)?;
            let is_last = jobs.len() + 1 == turns.len();
            let checked = script.plan(&reader, "", Edition::Present).and_then(|plan| {
                if !is_last && !plan.ends() {
                    refuse!("this query never ends, so the next one would never start; give a SELECT a LIMIT, or paste the script into the shell, `tidegate sql`");
                }
                if turns.len() > 1 && self.has_checkpoint_folder(&script)? {
                    refuse!("queries that run in turn can't resume from checkpoints; run them one by one, or without a folder of checkpoints");
                }
                check_new_targets(&plan, &mut written)
            });
            problems.extend(checked.err().map(|problem| turn[turn.len() - 1].locate(problem)));
            jobs.push(script);
        }
        Problem::all(problems).map(|()| jobs)
    }

    pub(super) fn has_checkpoint_folder(&self, script: &Script) -> PlanResult<bool> {
        Ok(self.job.checkpoints.checkpoint_dir.is_some()
            || script.settings.options.get(CHECKPOINT_FOLDER).is_some()
            || Config::of_process().map_err(Problem::new)?.text(CHECKPOINT_FOLDER).is_some())
    }

    /// Runs or checks one job.
    pub(super) fn run_job(&self, script: &Script) -> Result {
        let has_checkpoints = self.has_checkpoint_folder(script)?;
        let reader = if self.is_submitted() {
            Reader::Nobody(
                "on a cluster, nobody would see the answer of a SELECT; write it to a table with INSERT INTO",
            )
        } else {
            Reader::Terminal { has_checkpoints }
        };
        let plan = script.plan(&reader, "", Edition::Present)?;
        plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));

        let (mut env, _temporary) = self.environment(script, &plan, has_checkpoints)?;
        if !self.check && self.job.plan.is_none() {
            env.once(|| script.print_reports())?;
        }
        if plan.is_empty() && !script.reports.is_empty() && !self.is_submitted() {
            return Ok(());
        }
        plan.check_runs(env.has_saved_state() || self.has_other_processes())?;

        let may_have_other_state = plan.differs_from_first_edition && env.has_saved_state();
        if may_have_other_state && let Ok(earlier) = script.plan(&reader, "", Edition::First) {
            self.add_operators(&env, script, earlier)?;
            env.keep_as_earlier_plan();
        }
        let name = self.name_job(&mut env, script, &plan)?;
        self.add_operators(&env, script, plan)?;

        if self.check {
            env.graph(&name)?;
        } else {
            warn_of_late_rows(env.execute(&name)?.late());
        }
        Ok(())
    }

    /// Returns the name of the job, and passes it on to workers, which must not search again.
    fn name_job(&self, env: &mut StreamEnv, script: &Script, plan: &Plan) -> Result<String> {
        let mut continued = None;
        if let Some(mut search) = Search::new(env, script, plan) {
            search.may_drop = self.job.checkpoints.allow_non_restored_state;
            search.has_neighbours = self.for_shell;
            continued = search.run()?;
        }
        let Some(name) = continued else { return Ok(name::of_new_job(script, plan)) };

        if let Some(workers) = &mut env.run_settings_mut().workers {
            let arguments = std::env::args_os().skip(1);
            workers.command = Some(WorkerCommand {
                arguments: arguments.map(|word| word.to_string_lossy().into_owned()).collect(),
                environment: vec![(JOB_NAME_VARIABLE.to_owned(), name.clone())],
            });
        }
        Ok(name)
    }

    /// Also returns the temporary folder of a job that has an interval of checkpoints, but no place for them.
    fn environment(
        &self,
        script: &Script,
        plan: &Plan,
        has_folder: bool,
    ) -> PlanResult<(StreamEnv, Option<TempDir>)> {
        let mut job = self.job.clone();
        job.env.extend(script.variables.iter().cloned());

        let mut temporary = None;
        if let Some(interval) =
            script.settings.options.get(CHECKPOINT_INTERVAL).filter(|_| !has_folder)
        {
            temporary =
                self.temporary_folder(plan).map_err(|problem| problem.at(interval.position))?;
            job.checkpoints.checkpoint_dir = temporary.as_ref().map(|folder| folder.path().into());
        }

        let mut config = Config::of_process().map_err(Problem::new)?;
        script.settings.configure(&mut config, has_folder || temporary.is_some())?;
        Ok((StreamEnv::with_config(job, config), temporary))
    }

    fn temporary_folder(&self, plan: &Plan) -> PlanResult<Option<TempDir>> {
        const ADVICE: &str = "give --checkpoint-dir DIR, or SET 'execution.checkpointing.dir'";
        if self.has_other_processes() {
            refuse!(
                "'{CHECKPOINT_INTERVAL}' needs a folder of checkpoints that all processes share; {ADVICE}"
            );
        }

        let read =
            plan.scans.iter().map(|scan| &scan.table).filter(|table| table.abilities().consumes);
        let written =
            plan.inserts.iter().map(|(table, _)| table).filter(|table| table.abilities().commits);
        if let Some(table) = read.chain(written).next() {
            refuse!(
                "without a folder of checkpoints, '{}' would lose or repeat rows after a crash; {ADVICE}",
                table.name
            );
        }
        // An answer on the screen gains nothing from checkpoints.
        if plan.inserts.is_empty() {
            return Ok(None);
        }

        eprintln!(
            "warning: checkpoints go to a temporary folder, so the job can't resume after this process; {ADVICE}"
        );
        let folder = TempDir::with_prefix("tidegate-checkpoints-");
        Ok(Some(
            folder.map_err(|error| {
                format!("could not create a temporary folder: {error}; {ADVICE}")
            })?,
        ))
    }

    fn add_operators(&self, env: &StreamEnv, script: &Script, plan: Plan) -> Result {
        let mut builder = Builder::new(env, script, String::new());
        // A LIMIT must not end the input of other statements.
        let stop = plan.inserts.is_empty().then(|| builder.stop.clone());

        if let Some(answer) = builder.add(plan, Default::default())? {
            let notation = Notation { format: self.format, escape_formulas: self.escape_formulas };
            let printer = Printer::new(&answer, notation, stop);
            let lines = builder.answer(answer).global().operate("answer", printer).parallelism(1);
            lines.sink("print", Print::new());
        }
        Ok(())
    }
}

/// A sink refuses the files of an earlier job, which would end the script halfway.
fn check_new_targets(plan: &Plan, written: &mut Vec<Arc<Table>>) -> PlanResult {
    let targets = plan.inserts.iter().map(|(table, _)| table);
    let is_used = |table: &&Arc<Table>| {
        written.iter().any(|earlier| {
            table.shares_files_with(earlier) && earlier.remote_name == table.remote_name
        })
    };
    if let Some(table) = targets.clone().find(is_used) {
        refuse!(
            "an earlier job of this script writes the files of '{}'; put its INSERTs next to each other",
            table.name
        );
    }

    written.extend(targets.cloned());
    Ok(())
}

/// Returns the statements of each job. A `SELECT` is one, and so are the `INSERT`s between two of them.
fn in_turns(statements: &[Statement]) -> PlanResult<Vec<Vec<Statement>>> {
    let queries: Vec<_> =
        (0..statements.len()).filter(|index| statements[*index].purpose().runs()).collect();
    let writes = |index: &usize| statements[*index].purpose() != Purpose::Selects;
    let jobs = queries.chunk_by(|one, next| writes(one) && writes(next));

    let mut ends: Vec<_> = jobs.map(|job| job[job.len() - 1] + 1).collect();
    if ends.len() > MAX_JOBS {
        refuse!("the script has more than {MAX_JOBS} queries that run in turn; split it");
    }
    ends.pop();
    ends.push(statements.len());

    let starts = std::iter::once(0).chain(ends.clone());
    let turn = |(start, end)| {
        let earlier = statements[..start].iter().filter_map(Statement::for_later_jobs);
        earlier.chain(statements[start..end].iter().cloned()).collect()
    };
    Ok(starts.zip(ends).map(turn).collect())
}

fn warn_of_late_rows(count: u64) {
    if count > 0 {
        eprintln!(
            "warning: the result may lack {count} rows that came later than the WATERMARK allows; raise its delay, or SET \
             'execution.runtime-mode' = 'batch'"
        );
    }
}
