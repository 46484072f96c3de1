//! The shell. It keeps the declarations so far, and runs each job in a process of its own, so that Ctrl-C ends only that.

use super::{Arguments, name, read_file};
use crate::parse::{self, Purpose, QueryColumns, Statement};
use crate::problem::Problem;
use crate::script::{Extensions, Reader, Script};
use crate::settings::Edition;
use crate::tables::inference::INTERRUPTED;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use signal_hook::consts::SIGINT;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use tidegate::prelude::*;
use tidegate::{JOB_NAME_VARIABLE, eprintln, job_name};

const HELP: &str =
    "End each statement with a semicolon. Ctrl-C ends a query, and Ctrl-D or QUIT the shell.
An INSERT that never ends runs in the background: SHOW JOBS lists those, and STOP JOB 1 ends one.";

/// The time that a stopped job has to finish its files.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The statements of a job on their way to its process, each with its [`Statement::has_run`] and [`Statement::query_columns`].
type Handed = Vec<(String, bool, Option<QueryColumns>)>;

/// A job in the background.
struct Job {
    name: String,
    targets: Vec<String>,
    process: Child,
    /// The index of its `CREATE TABLE .. AS` among the declarations, until the job fails.
    declaration: Option<usize>,
}

#[derive(Default)]
struct Shell {
    /// The statements that later ones depend on. One whose job has failed is `None`.
    declarations: Vec<Option<Statement>>,
    /// The `INSERT`s of a statement set that has not ended yet.
    open_set: Option<Vec<Statement>>,
    /// The jobs in the background, numbered from 1.
    jobs: Vec<Job>,
    has_quit: bool,
    /// A job of the present text has reported an error.
    has_failed: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result {
    if arguments.has_other_processes() {
        return Err(Error::user(
            "the shell runs each job in one process on this machine; put the statements into a file, and name that",
        ));
    }
    let failed = |error: &dyn std::fmt::Display| {
        Error::user(format_args!("could not use the terminal: {error}"))
    };
    let mut editor = DefaultEditor::new().map_err(|error| failed(&error))?;
    // With a handler, the shell outlives the signal that the terminal also sends to the query. The editor would replace an earlier one.
    signal_hook::flag::register(SIGINT, INTERRUPTED.clone()).map_err(|error| failed(&error))?;

    let mut shell = Shell::default();
    if let Some(file) = &arguments.init {
        shell.enter(&read_file(file)?)?;
    }
    eprintln!("{HELP}");

    let mut typed = String::new();
    while !shell.has_quit {
        let prompt = match shell.open_set {
            _ if !typed.is_empty() => "...> ",
            Some(_) => "set> ",
            None => "sql> ",
        };
        match editor.readline(prompt) {
            Ok(line) => typed += &(line + "\n"),
            Err(ReadlineError::Interrupted) => {
                typed.clear();
                if shell.open_set.take().is_some() {
                    eprintln!("the statement set is dropped");
                }
            }
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(failed(&error)),
        }

        let is_word = ["quit", "exit", "help"].contains(&&*typed.trim().to_lowercase());
        if is_word || parse::is_complete(&typed) {
            let text = std::mem::take(&mut typed);
            _ = editor.add_history_entry(text.trim());
            shell.enter(&text).unwrap_or_else(|error| eprintln!("error: {error}"));
        }
    }
    Ok(())
}

impl Shell {
    /// Runs the statements of a text, up to the first that fails.
    fn enter(&mut self, text: &str) -> Result {
        self.has_failed = false;
        for statement in parse::split(text)? {
            let capitals = statement.text.to_uppercase();
            match capitals.split_whitespace().collect::<Vec<_>>()[..] {
                _ if self.has_quit || self.has_failed => break,
                _ if statement.quits() => self.has_quit = true,
                ["HELP"] => eprintln!("{HELP}"),
                ["SHOW", "JOBS"] => self.show_jobs()?,
                ["STOP", "JOB", number] => self.stop_job(number.trim_matches('\''))?,
                _ if statement.closes_set()
                    && let Some(set) = self.open_set.take() =>
                {
                    self.execute(set)?
                }
                _ if let Some(set) = &mut self.open_set => {
                    if statement.purpose() != Purpose::Inserts || statement.opens_set() {
                        let reason = "a statement set takes only INSERT INTO; run the set with END, or drop it with Ctrl-C";
                        return Err(statement.locate(Problem::new(reason)).into());
                    }
                    set.push(statement);
                }
                _ if statement.opens_set() => self.open_set = Some(vec![statement]),
                _ => self.execute(vec![statement])?,
            }
        }
        Ok(())
    }

    /// Forgets the tables whose `CREATE TABLE .. AS` has failed in the background. A job that was stopped has no exit code, or 0.
    fn forget_failed_tables(&mut self) -> Result {
        for job in &mut self.jobs {
            let code = job.process.try_wait()?.and_then(|status| status.code());
            if code.is_some_and(|code| (1..128).contains(&code))
                && let Some(index) = job.declaration.take()
            {
                self.declarations[index] = None;
            }
        }
        Ok(())
    }

    fn execute(&mut self, new: Vec<Statement>) -> Result {
        self.forget_failed_tables()?;
        let all: Vec<_> = self.declarations.iter().flatten().chain(&new).cloned().collect();
        let script = Script::read(&all, "", Extensions::default())?;
        let plan =
            script.plan(&Reader::Terminal { has_checkpoints: false }, "", Edition::Present)?;
        // A statement set declares nothing.
        let mut declaration = new[0].for_later_jobs().filter(|first| !first.opens_set());
        if let Some(declaration) = &mut declaration {
            declaration.query_columns = script.query_columns.clone();
        }

        if plan.is_empty() {
            self.declarations.extend(declaration.map(Some));
            plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
            return script.print_reports();
        }

        let is_in_background = !plan.ends()
            && new.iter().all(|statement| statement.purpose() != Purpose::Selects)
            && !plan.inserts.iter().any(|(table, _)| table.prints());
        let targets = plan.targets();
        let usual_name = job_name(&name::of_new_job(&script, &plan));
        let own_name = self.name_apart(&usual_name, &targets);
        let mut job = start(&all, own_name.as_deref(), is_in_background).map_err(|error| {
            Error::user(format_args!("could not start a process for the job: {error}"))
        })?;

        if is_in_background {
            self.jobs.push(Job {
                name: own_name.unwrap_or(usual_name),
                targets,
                process: job,
                declaration: declaration.is_some().then_some(self.declarations.len()),
            });
            eprintln!(
                "job {0} runs in the background, until STOP JOB {0} or the end of the shell",
                self.jobs.len()
            );
        } else {
            // Waiting would close the input, which stops the job. That reports its own errors.
            let _input = job.stdin.take();
            self.has_failed = !job.wait()?.success();
        }

        self.declarations.extend(declaration.filter(|_| !self.has_failed).map(Some));
        Ok(())
    }

    /// Returns a free name for a job that could be taken for a running one. With the same checkpoints, it would end that.
    fn name_apart(&mut self, usual: &str, targets: &[String]) -> Option<String> {
        let running: Vec<&Job> = (self.jobs.iter_mut())
            .filter_map(|job| matches!(job.process.try_wait(), Ok(None)).then_some(&*job))
            .collect();
        // A job that has resumed may have the name of any of its targets.
        let is_taken = |name: &str| {
            running
                .iter()
                .any(|job| job.name == name || job.targets.iter().any(|target| target == name))
        };
        if !is_taken(usual) && !targets.iter().any(|target| is_taken(target)) {
            return None;
        }

        let numbered = (2..).map(|number| format!("{usual}-{number}"));
        std::iter::once(usual.to_owned()).chain(numbered).find(|name| !is_taken(name))
    }

    fn show_jobs(&mut self) -> Result {
        for (number, job) in (1..).zip(&mut self.jobs) {
            let state = if job.process.try_wait()?.is_some() { "has ended" } else { "is running" };
            tidegate::stdout::print(format_args!(
                "job {number} into {} {state}\n",
                job.targets[0].escape_debug()
            ))?;
        }
        Ok(())
    }

    fn stop_job(&mut self, number: &str) -> Result {
        let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        let Some(job) = index.and_then(|index| self.jobs.get_mut(index)) else {
            return Err(Error::user(format_args!(
                "there is no job {number:.20}; SHOW JOBS lists them"
            )));
        };
        job.process.wait()?;
        Ok(())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.jobs.iter_mut().for_each(|job| _ = job.process.wait());
    }
}

/// Starts a process with the options of this one. Its job stops when its input is closed, also by the death of the shell.
fn start(
    statements: &[Statement],
    name: Option<&str>,
    is_in_background: bool,
) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(std::env::args_os().skip(1)).arg("--for-shell").stdin(Stdio::piped());
    command.envs(name.map(|name| (JOB_NAME_VARIABLE, name)));
    if is_in_background {
        command.process_group(0);
    }

    let mut job = command.spawn()?;
    let handed: Handed = (statements.iter().cloned())
        .map(|statement| (statement.text, statement.has_run, statement.query_columns))
        .collect();
    writeln!(job.stdin.as_ref().expect("it is a pipe"), "{}", serde_json::json!(handed))
        .inspect_err(|_| _ = job.wait())?;
    Ok(job)
}

/// Runs the job for which a shell has started this process.
pub(super) fn run_job(arguments: &Arguments) -> Result {
    let line = io::stdin().lines().next().transpose()?.unwrap_or_default();
    let handed: Handed = serde_json::from_str(&line).map_err(Error::internal)?;

    let mut statements = Vec::new();
    let mut whole = String::new();
    for (text, has_run, query_columns) in handed {
        for mut statement in parse::split(&text)? {
            statement.has_run = has_run;
            statement.query_columns = query_columns.clone();
            statements.push(statement);
        }
        whole += &(text + ";\n");
    }

    std::thread::Builder::new().name("shell".to_owned()).spawn(|| {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        _ = signal_hook::low_level::raise(SIGINT);

        // The shell waits for the end, and Ctrl-C doesn't reach a job in the background.
        std::thread::park_timeout(STOP_TIMEOUT);
        eprintln!("warning: the job has not stopped within {STOP_TIMEOUT:?}, so its last rows may be missing");
        signal_hook::low_level::raise(SIGINT)
    })?;
    arguments.run_job(&Script::read(&statements, &whole, Extensions::default())?).map(drop)
}
