//! The program `tidegate-sql`. It is a job's program like any other, with the text of a script as its argument.

mod endless_files;
mod jobs;
mod name;
mod preview;
mod shell;
mod turns;

use crate::answer::Format;
use crate::parse::{self, MAX_SCRIPT_BYTES};
use crate::problem::Problem;
use crate::script::{Extensions, Script};
use crate::tables::advice;
use clap::{CommandFactory, Parser};
use std::ffi::OsString;
use std::io::{self, IsTerminal, Read};
use std::ops::ControlFlow;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tidegate::actors::cluster_client::{MasterRole, SQL_PROGRAM_MARKER};
use tidegate::actors::remote::Assignment;
use tidegate::eprintln;
use tidegate::prelude::*;
use tidegate_connectors::kit::advice::set_wording;

/// Building a job recurses through its steps. Without optimisation, the longest query needs more than the main thread's 8 MB.
const JOB_STACK_BYTES: usize = 24 << 20;

/// Runs Flink's SQL: prints the answer of a SELECT, or runs the INSERT statements of a script as one job
#[derive(Parser)]
#[command(name = "tidegate sql", bin_name = "tidegate sql", version)]
#[command(
    after_help = "Example: tidegate sql \"SELECT carrier, count(*) FROM 'flights.csv' GROUP BY carrier\""
)]
struct Arguments {
    /// Statements, a file that has them, or - for standard input. Without it, a shell opens
    #[arg(value_name = "SQL")]
    script: Option<String>,

    /// Open the shell, and run the statements of this file first
    #[arg(short, long, value_name = "FILE", conflicts_with = "script")]
    init: Option<String>,

    /// The form in which the answer is printed
    #[arg(long, value_enum, default_value = "table")]
    format: Format,

    /// With --format csv, put an apostrophe before text that a spreadsheet would compute
    #[arg(long)]
    escape_formulas: bool,

    /// Only check the script, and run nothing
    #[arg(long, conflicts_with = "jobmanager", requires = "script")]
    check: bool,

    /// Refuse what a cluster can't run; a JobManager checks scripts with this
    #[arg(long, hide = true)]
    for_cluster: bool,

    /// Print up to this many rows of the last query for a JobManager, and write nothing
    #[arg(long, hide = true, value_name = "ROWS", requires = "script")]
    for_preview: Option<usize>,

    /// Run the job that a shell writes to standard input
    #[arg(long, hide = true)]
    for_shell: bool,

    #[command(flatten, next_help_heading = "Options of the job")]
    job: EnvArgs,

    // The options of the job declare it, but have no field for it.
    #[arg(from_global)]
    job_new_savepoint: Option<String>,
}

impl Arguments {
    fn is_submitted(&self) -> bool {
        self.job.jobmanager.is_some() || self.for_cluster
    }

    fn has_other_processes(&self) -> bool {
        self.is_submitted() || self.job.workers.is_some()
    }

    /// Returns `false` if the job has other processes, or if this process only plays a part in it.
    fn is_only_process(&self) -> bool {
        !self.has_other_processes() && !is_worker_or_master()
    }

    /// Returns `false` if this process only describes the job, or if another one has started that.
    fn starts_job(&self) -> bool {
        let describes = self.check || self.job.plan.is_some() || self.job_new_savepoint.is_some();
        !describes && !is_worker_or_master()
    }
}

/// Returns `true` if another process has started this one for a job. A cluster leaves out the options that have submitted that.
fn is_worker_or_master() -> bool {
    Assignment::from_environment().is_some() || MasterRole::from_environment().is_some()
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    // The executable must contain this text, although nothing reads it.
    std::hint::black_box(SQL_PROGRAM_MARKER);
    set_wording(advice::in_sql);

    // A script that starts with a comment is no option.
    let is_script = |word: &str| word.starts_with("--") && word.contains('\n');
    let words: Vec<_> = std::env::args_os()
        .map(|word| match word.to_str() {
            Some(text) if is_script(text) => format!(" {text}").into(),
            _ => word,
        })
        .collect();

    let arguments = Arguments::parse_from(&words);
    let has_input = arguments.script.is_some() || arguments.init.is_some() || arguments.for_shell;
    if !has_input && !io::stdin().is_terminal() {
        eprintln!("{}", Arguments::command().render_help());
        return ExitCode::from(2);
    }

    let thread = std::thread::Builder::new().name("job".to_owned()).stack_size(JOB_STACK_BYTES);
    let ended = match thread.spawn(|| run(arguments, words)) {
        Ok(job) => job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(error) => {
            Err(Error::user(format_args!("could not start a thread for the job: {error}")))
        }
    };

    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments, words: Vec<OsString>) -> Result {
    let argument = match &arguments.script {
        Some(argument) => argument,
        None if arguments.for_shell => return shell::run_job(&arguments),
        None => return shell::run(&arguments),
    };
    let text = read_script(argument)?;
    // `main` has put a space before a comment at the start.
    let written = text.strip_prefix(' ').filter(|rest| rest.starts_with("--")).unwrap_or(&text);
    let statements = parse::split(written)?;

    if let Some(rows) = arguments.for_preview {
        return preview::run(&statements, written, rows);
    }

    if arguments.has_other_processes() && text != *argument {
        check_secrets(&Script::read(&statements, written, Extensions::default())?)?;
        return Err(start_again(words, argument, &text));
    }

    for job in arguments.jobs_of(&statements, written)? {
        if arguments.has_other_processes() {
            check_secrets(&job)?;
        }
        if arguments.run_job(&job)? == ControlFlow::Break(()) {
            break;
        }
    }
    if arguments.check {
        tidegate::stdout::print(format_args!("the script is valid\n"))?;
    }
    Ok(())
}

fn check_secrets(script: &Script) -> Result {
    if let Some(option) = script.literal_secrets.first() {
        let message = format!(
            "others could read '{}' in the job's arguments; write '${{VARIABLE}}' for the password, and export that",
            option.name
        );
        return Err(Problem::new(message).at(option.position).into());
    }
    Ok(())
}

fn read_script(argument: &str) -> Result<String> {
    let is_one_word = !argument.is_empty()
        && !argument
            .contains(|character: char| character.is_whitespace() || "(;".contains(character));
    if !is_one_word && !Path::new(argument).is_file() {
        return Ok(argument.to_owned());
    }
    read_file(argument)
}

fn read_file(argument: &str) -> Result<String> {
    let failed = |reason: &dyn std::fmt::Display| {
        Error::user(format_args!(
            "could not read the script {argument}: {reason}; give a file with SQL, or a whole query in quotes"
        ))
    };
    let input: Box<dyn Read> = match argument {
        "-" => Box::new(io::stdin()),
        path => Box::new(std::fs::File::open(path).map_err(|error| failed(&error))?),
    };

    let mut bytes = Vec::new();
    input
        .take(MAX_SCRIPT_BYTES as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| failed(&error))?;
    if bytes.len() > MAX_SCRIPT_BYTES {
        return Err(failed(&"it is longer than 1 MB"));
    }
    String::from_utf8(bytes).map_err(|_| failed(&"it is not UTF-8 text"))
}

/// Replaces this process with one that has the text as its argument. Workers get the same, and the file may change meanwhile.
fn start_again(mut words: Vec<OsString>, file: &str, text: &str) -> Error {
    let index = (1..words.len()).find(|index| words[*index] == file).unwrap_or(1);
    words[index] = format!("{text}\n").into();

    match std::env::current_exe()
        .map_or_else(|error| error, |program| Command::new(program).args(&words[1..]).exec())
    {
        error if error.kind() == io::ErrorKind::ArgumentListTooLong => Error::user(format_args!(
            "could not pass {file} to other processes: Linux limits an argument to 128 KB; shorten the script"
        )),
        error => Error::user(format_args!("could not pass {file} to other processes: {error}")),
    }
}
