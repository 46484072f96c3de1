//! Runs one job of a script.

use super::Arguments;
use super::endless_files::Finishing;
use super::name::{self, Search};
use crate::answer::{Notation, Printer};
use crate::job::Builder;
use crate::plan::Plan;
use crate::problem::{PlanResult, Problem, refuse};
use crate::script::{Reader, Script};
use crate::settings::{CHECKPOINT_FOLDER, CHECKPOINT_INTERVAL, Edition};
use std::ops::ControlFlow;
use std::path::Path;
use tempfile::TempDir;
use tidegate::actors::remote::WorkerCommand;
use tidegate::config::{Config, KEYS};
use tidegate::prelude::*;
use tidegate::{CheckpointArgs, JOB_NAME_VARIABLE, eprintln};

const SAVEPOINT_FOLDER: &str = "execution.checkpointing.savepoint-dir";

const FOLDER_ADVICE: &str = "give --checkpoint-dir DIR, or SET 'execution.checkpointing.dir'";

/// Returns `true` if the command line, the script or the configuration names a folder.
fn has_folder(given: Option<&Path>, key: &str, script: &Script) -> PlanResult<bool> {
    let config = Config::of_process().map_err(Problem::new)?;
    Ok(given.is_some() || script.settings.options.get(key).is_some() || config.text(key).is_some())
}

/// Returns the configuration of this process without what concerns checkpoints.
fn config_without_checkpoints() -> PlanResult<Config> {
    let all = Config::of_process().map_err(Problem::new)?;
    let mut config = Config::default();
    for name in KEYS.iter().map(|key| key.name) {
        let is_kept = !name.starts_with("execution.checkpointing.") && name != "restart-strategy";
        if is_kept && let Some(value) = all.text(name) {
            config.replace(name, value, "the configuration").map_err(Problem::new)?;
        }
    }
    Ok(config)
}

impl Arguments {
    pub(super) fn has_checkpoint_folder(&self, script: &Script) -> PlanResult<bool> {
        has_folder(self.job.checkpoints.checkpoint_dir.as_deref(), CHECKPOINT_FOLDER, script)
    }

    pub(super) fn has_savepoint_folder(&self, script: &Script) -> PlanResult<bool> {
        has_folder(self.job.checkpoints.savepoint_dir.as_deref(), SAVEPOINT_FOLDER, script)
    }

    /// Returns `true` for a `SELECT` in the shell, which neither restores nor saves state. It would share that with each other one,
    /// and under a `pipeline.name` with an `INSERT`.
    fn is_query_of_shell(&self, script: &Script) -> bool {
        self.for_shell && script.has_select()
    }

    /// Runs or checks one job. Breaks if a savepoint has stopped it, so that later jobs don't start.
    pub(super) fn run_job(&self, script: &Script) -> Result<ControlFlow<()>> {
        let has_checkpoints =
            self.has_checkpoint_folder(script)? && !self.is_query_of_shell(script);
        let reader = if self.is_submitted() {
            Reader::Nobody(
                "on a cluster, nobody would see the answer of a SELECT; write it to a table with INSERT INTO",
            )
        } else {
            Reader::Terminal { has_checkpoints }
        };
        let plan = script.plan(&reader, "", Edition::Present)?;
        plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));

        let (mut env, temporary) = self.environment(script, &plan, has_checkpoints)?;
        if !self.check && self.job.plan.is_none() {
            env.once(|| script.print_reports())?;
        }
        if plan.is_empty() && !script.reports.is_empty() && !self.is_submitted() {
            return Ok(ControlFlow::Continue(()));
        }
        plan.check_runs(env.has_saved_state() || self.has_other_processes())?;

        let finishing = if self.starts_job() {
            Finishing::of(self, &env, &plan, self.has_savepoint_folder(script)?)
        } else {
            Finishing::default()
        };
        let may_have_other_state = plan.differs_from_first_edition && env.has_saved_state();
        if may_have_other_state && let Ok(earlier) = script.plan(&reader, "", Edition::First) {
            self.add_operators(&env, script, earlier, &finishing)?;
            env.keep_as_earlier_plan();
        }
        let name = self.name_job(&mut env, script, &plan)?;
        self.add_operators(&env, script, plan, &finishing)?;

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
        if self.is_query_of_shell(script) {
            job.checkpoints = CheckpointArgs::default();
            let mut config = config_without_checkpoints()?;
            script.settings.configure(&mut config, false)?;
            return Ok((StreamEnv::with_config(job, config), None));
        }

        let mut temporary = None;
        if let Some(interval) =
            script.settings.options.get(CHECKPOINT_INTERVAL).filter(|_| !has_folder)
        {
            self.check_runs_without_folder(script, plan)?;
            temporary =
                Self::temporary_folder(plan).map_err(|problem| problem.at(interval.position))?;
            job.checkpoints.checkpoint_dir = temporary.as_ref().map(|folder| folder.path().into());
        }

        let mut config = Config::of_process().map_err(Problem::new)?;
        script.settings.configure(&mut config, has_folder || temporary.is_some())?;
        Ok((StreamEnv::with_config(job, config), temporary))
    }

    /// Refuses a job that has an interval of checkpoints, and for which a temporary folder is not enough.
    pub(super) fn check_runs_without_folder(&self, script: &Script, plan: &Plan) -> PlanResult {
        let Some(interval) = script.settings.options.get(CHECKPOINT_INTERVAL) else {
            return Ok(());
        };
        if self.has_other_processes() {
            refuse!(
                at: interval.position,
                "'{CHECKPOINT_INTERVAL}' needs a folder of checkpoints that all processes share; {FOLDER_ADVICE}"
            );
        }

        let read =
            plan.scans.iter().map(|scan| &scan.table).filter(|table| table.abilities().consumes);
        let written =
            plan.inserts.iter().map(|(table, _)| table).filter(|table| table.abilities().commits);
        if let Some(table) = read.chain(written).next() {
            refuse!(
                at: interval.position,
                "without a folder of checkpoints, '{}' would lose or repeat rows after a crash; {FOLDER_ADVICE}",
                table.name
            );
        }
        Ok(())
    }

    fn temporary_folder(plan: &Plan) -> PlanResult<Option<TempDir>> {
        // An answer on the screen gains nothing from checkpoints.
        if plan.inserts.is_empty() {
            return Ok(None);
        }

        eprintln!(
            "warning: checkpoints go to a temporary folder, so the job can't resume after this process; {FOLDER_ADVICE}"
        );
        let folder = TempDir::with_prefix("tidegate-checkpoints-");
        Ok(Some(folder.map_err(|error| {
            format!("could not create a temporary folder: {error}; {FOLDER_ADVICE}")
        })?))
    }

    fn add_operators(
        &self,
        env: &StreamEnv,
        script: &Script,
        plan: Plan,
        finishing: &Finishing,
    ) -> Result {
        let mut builder = Builder::new(env, script, String::new());
        builder.roll_interval = finishing.roll_interval;
        builder.interruption = finishing.stop();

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
