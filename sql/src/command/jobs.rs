//! Runs one job of a script.

use super::endless_files::Finishing;
use super::name::{self, Search};
use super::turns::Turn;
use super::{Arguments, starts_job};
use crate::answer::{Notation, Printer};
use crate::job::Builder;
use crate::plan::Plan;
use crate::problem::{PlanResult, Problem, refuse};
use crate::script::{Reader, Script};
use crate::settings::{CHECKPOINT_FOLDER, CHECKPOINT_INTERVAL, Edition};
use std::ops::ControlFlow;
use std::path::PathBuf;
use tempfile::TempDir;
use tidegate::JOB_NAME_VARIABLE;
use tidegate::actors::remote::WorkerCommand;
use tidegate::config::Config;
use tidegate::eprintln;
use tidegate::prelude::*;

const SAVEPOINT_FOLDER: &str = "execution.checkpointing.savepoint-dir";

/// Returns the folder that the command line names, or else the script or the configuration.
fn folder_of(given: &Option<PathBuf>, key: &str, script: &Script) -> PlanResult<Option<PathBuf>> {
    let config = Config::of_process().map_err(Problem::new)?;
    let set = script.settings.options.text(key).or(config.text(key).map(str::to_owned));
    Ok(given.clone().or(set.map(PathBuf::from)))
}

impl Arguments {
    pub(super) fn checkpoint_folder(&self, script: &Script) -> PlanResult<Option<PathBuf>> {
        folder_of(&self.job.checkpoints.checkpoint_dir, CHECKPOINT_FOLDER, script)
    }

    pub(super) fn has_savepoint_folder(&self, script: &Script) -> PlanResult<bool> {
        Ok(folder_of(&self.job.checkpoints.savepoint_dir, SAVEPOINT_FOLDER, script)?.is_some())
    }

    /// Runs or checks one job. Breaks if a savepoint has stopped it, so that later jobs don't start.
    pub(super) fn run_job(&self, turn: &Turn) -> Result<ControlFlow<()>> {
        let Turn { script, saving, .. } = turn;
        let has_checkpoints = self.checkpoint_folder(script)?.is_some()
            || saving.as_ref().is_some_and(|saving| saving.folder.is_some());
        let reader = if self.is_submitted() {
            Reader::Nobody(
                "on a cluster, nobody would see the answer of a SELECT; write it to a table with INSERT INTO",
            )
        } else {
            Reader::Terminal { has_checkpoints }
        };
        let plan = script.plan(&reader, "", Edition::Present)?;
        plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));

        let (mut env, temporary) = self.environment(turn, &plan, has_checkpoints)?;
        if !self.check && self.job.plan.is_none() {
            env.once(|| script.print_reports())?;
        }
        if plan.is_empty() && !script.reports.is_empty() && !self.is_submitted() {
            return Ok(ControlFlow::Continue(()));
        }
        plan.check_runs(env.has_saved_state() || self.has_other_processes())?;

        let finishing = if !self.check && starts_job(&env) {
            Finishing::of(self, &env, &plan, self.has_savepoint_folder(script)?)
        } else {
            Finishing::default()
        };
        let may_have_other_state = plan.differs_from_first_edition && env.has_saved_state();
        if may_have_other_state && let Ok(earlier) = script.plan(&reader, "", Edition::First) {
            self.add_operators(&env, turn, earlier, &finishing)?;
            env.keep_as_earlier_plan();
        }
        let name = match saving {
            Some(saving) => saving.name.clone(),
            None => self.name_job(&mut env, script, &plan)?,
        };
        self.add_operators(&env, turn, plan, &finishing)?;

        if self.check {
            env.graph(&name)?;
            return Ok(ControlFlow::Continue(()));
        }
        let result = finishing.execute(&env, &name)?;
        warn_of_late_rows(result.late());

        drop(temporary);
        finishing.pass_on_signal()?;
        Ok(result.savepoint.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(())))
    }

    /// Returns the name of the job, and passes it on to workers, which must not search again.
    fn name_job(&self, env: &mut StreamEnv, script: &Script, plan: &Plan) -> Result<String> {
        let mut continued = Ok(None);
        if let Some(mut search) = Search::new(env, script, plan) {
            search.may_drop = self.job.checkpoints.allow_non_restored_state;
            search.has_neighbours = self.for_shell;
            continued = search.run();
        }
        if !self.for_shell && !matches!(continued, Ok(Some(_))) {
            name::check_not_run_in_turn(env, script, plan)?;
        }
        let Some(name) = continued? else { return Ok(name::of_new_job(script, plan)) };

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
        Turn { script, saving, .. }: &Turn,
        plan: &Plan,
        has_folder: bool,
    ) -> PlanResult<(StreamEnv, Option<TempDir>)> {
        let mut job = self.job.clone();
        job.env.extend(script.variables.iter().cloned());
        if let Some(saving) = saving {
            job.checkpoints.checkpoint_dir = saving.folder.clone();
            job.checkpoints.restore = saving.restore.clone();
        }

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

    fn add_operators(
        &self,
        env: &StreamEnv,
        turn: &Turn,
        plan: Plan,
        finishing: &Finishing,
    ) -> Result {
        let mut builder = Builder::new(env, &turn.script, String::new());
        builder.roll_interval = finishing.roll_interval;
        builder.interruption = finishing.stop();
        if let Some(saving) = &turn.saving {
            builder.sink_parameters = saving.parameters();
        }

        if let Some(answer) = builder.add(plan, Default::default())? {
            let notation = Notation { format: self.format, escape_formulas: self.escape_formulas };
            let printer = Printer::new(&answer, notation, builder.stop.clone());
            let lines = builder.answer(answer).global().operate("answer", printer).parallelism(1);
            lines.sink("print", Print::new());
        }
        Ok(())
    }
}

fn warn_of_late_rows(count: u64) {
    if count > 0 {
        eprintln!(
            "warning: the result may lack {count} rows that came later than the WATERMARK allows; raise its delay, or SET \
             'execution.runtime-mode' = 'batch'"
        );
    }
}
