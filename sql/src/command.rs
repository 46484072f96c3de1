//! The program `tidegate-sql`. It is a job's program like any other, with the text of a script as its argument.

use crate::answer::{Format, Notation, Printer};
use crate::job::Builder;
use crate::parse::MAX_SCRIPT_BYTES;
use crate::plan::Plan;
use crate::problem::Problem;
use crate::script::{Extensions, Reader, Script};
use crate::settings::JoinPlan;
use crate::tables::advice;
use clap::Parser;
use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tidegate::actors::cluster_client::SQL_PROGRAM_MARKER;
use tidegate::eprintln;
use tidegate::prelude::*;
use tidegate_connectors::kit::advice::set_wording;

/// Building a job recurses through its steps. Without optimisation, the longest query needs more than the main thread's 8 MB.
const JOB_STACK_BYTES: usize = 24 << 20;

/// Runs Flink's SQL: prints the answer of a SELECT, or runs the INSERT statements of a script as one job
#[derive(Parser)]
#[command(name = "tidegate sql", bin_name = "tidegate sql", version, arg_required_else_help = true)]
#[command(
    after_help = "Example: tidegate sql \"SELECT carrier, count(*) FROM 'flights.csv' GROUP BY carrier\""
)]
struct Arguments {
    /// Statements, a file that has them, or - for standard input
    #[arg(value_name = "SQL")]
    script: String,

    /// The form in which the answer is printed
    #[arg(long, value_enum, default_value = "table")]
    format: Format,

    /// With --format csv, put an apostrophe before text that a spreadsheet would compute
    #[arg(long)]
    escape_formulas: bool,

    /// Only check the script, and run nothing
    #[arg(long, conflicts_with = "jobmanager")]
    check: bool,

    /// Refuse what a cluster can't run; a JobManager checks scripts with this
    #[arg(long, hide = true)]
    for_cluster: bool,

    #[command(flatten, next_help_heading = "Options of the job")]
    job: EnvArgs,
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
    let Arguments { script: argument, format, escape_formulas, check, for_cluster, mut job } =
        arguments;
    let text = read_script(&argument)?;
    // `main` has put a space before a comment at the start.
    let written = text.strip_prefix(' ').filter(|rest| rest.starts_with("--")).unwrap_or(&text);
    let script = Script::read(written, Extensions::default())?;

    let is_submitted = job.jobmanager.is_some() || for_cluster;
    let has_other_processes = is_submitted || job.workers.is_some();
    if has_other_processes && let Some(option) = script.literal_secrets.first() {
        let message = format!(
            "others could read '{}' in the job's arguments; write '${{VARIABLE}}' for the password, and export that",
            option.name
        );
        return Err(Problem::new(message).at(option.position).into());
    }
    if has_other_processes && text != argument {
        return Err(start_again(words, &argument, &text));
    }

    script.settings.complete(&mut job)?;
    job.env.extend(script.variables.iter().cloned());
    let mut env = StreamEnv::new(job);
    let reader = if is_submitted {
        Reader::Nobody(
            "on a cluster, nobody would see the answer of a SELECT; write it to a table with INSERT INTO",
        )
    } else {
        Reader::Terminal { has_checkpoints: env.settings().checkpoints.is_some() }
    };
    let plan = script.plan(&reader, "", JoinPlan::ByKeys)?;
    plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));

    let notation = Notation { format, escape_formulas };
    let may_have_other_state =
        plan.has_found_keys && env.has_saved_state() && script.settings.join_plan.is_none();
    if may_have_other_state && let Ok(earlier) = script.plan(&reader, "", JoinPlan::AsWritten) {
        add_operators(&env, &script, earlier, notation)?;
        env.keep_as_earlier_plan();
    }
    let first_target = plan.inserts.first().map(|(table, _)| table.name.clone());
    add_operators(&env, &script, plan, notation)?;

    let name = script
        .settings
        .options
        .text("pipeline.name")
        .or(first_target)
        .unwrap_or("query".to_owned());
    if check {
        env.graph(&name)?;
        return Ok(tidegate::stdout::print(format_args!("the script is valid\n"))?);
    }
    warn_of_late_rows(env.execute(&name)?.late());
    Ok(())
}

fn add_operators(env: &StreamEnv, script: &Script, plan: Plan, notation: Notation) -> Result {
    let mut builder = Builder::new(env, script, String::new());
    // A LIMIT must not end the input of other statements.
    let stop = plan.inserts.is_empty().then(|| builder.stop.clone());

    if let Some(answer) = builder.add(plan, Default::default())? {
        let printer = Printer::new(&answer, notation, stop);
        builder
            .answer(answer)
            .global()
            .operate("answer", printer)
            .parallelism(1)
            .sink("print", Print::new());
    }
    Ok(())
}

fn warn_of_late_rows(count: u64) {
    if count > 0 {
        eprintln!(
            "warning: the result may lack {count} rows that came later than the WATERMARK allows; raise its delay, or SET \
             'execution.runtime-mode' = 'batch'"
        );
    }
}

fn read_script(argument: &str) -> Result<String> {
    let is_one_word = !argument.is_empty()
        && !argument
            .contains(|character: char| character.is_whitespace() || "(;".contains(character));
    if !is_one_word && !Path::new(argument).is_file() {
        return Ok(argument.to_owned());
    }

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
