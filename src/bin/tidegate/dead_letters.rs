//! The command `tidegate dead-letters`: lists, shows and retries the records that a job could not process.

use crate::local_path::local_path;
use crate::table::Table;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use tidegate::connectors::dead_letter_folder::{Marks, State, StoredLetter, StoredLetters};

/// The subcommands of `tidegate dead-letters`.
#[derive(Subcommand)]
pub enum DeadLettersCommand {
    /// List dead letters with their operator and the reason of the failure
    List(ListArgs),
    /// Show complete dead letters as JSON
    Show(ShowArgs),
    /// Mark dead letters: their operators retry them now, or when the job starts again
    Retry(RetryArgs),
}

/// The choice of dead letters.
#[derive(Args)]
struct Selection {
    /// Folder with the dead letters of a job, or the file to which a source writes them
    #[arg(value_name = "PATH", value_parser = local_path())]
    path: PathBuf,
    /// Only letters of this operator
    #[arg(long, value_name = "NAME")]
    operator: Option<String>,
    /// Only letters whose reason contains this text
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

/// The options of `tidegate dead-letters list`.
#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    selection: Selection,
    /// Show the last N letters; 0 for all
    #[arg(long, value_name = "N", default_value_t = 50)]
    last: usize,
    /// Print JSON, a letter a line
    #[arg(long)]
    json: bool,
}

/// The options of `tidegate dead-letters show`.
#[derive(Args)]
pub struct ShowArgs {
    #[command(flatten)]
    selection: Selection,
    /// Ids of the letters, from `list`
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
}

/// The options of `tidegate dead-letters retry`.
#[derive(Args)]
pub struct RetryArgs {
    #[command(flatten)]
    selection: Selection,
    /// Ids of the letters, from `list`
    #[arg(value_name = "ID", required_unless_present = "all", conflicts_with = "all")]
    ids: Vec<String>,
    /// Retry all letters that match --operator and --reason and are not marked yet
    #[arg(long)]
    all: bool,
}

impl Selection {
    /// Visits the selected letters, each with its line in the file.
    fn each(&self, mut visit: impl FnMut(StoredLetter, &[u8])) -> Result<(), String> {
        let failed = |error: io::Error| {
            format!("could not read the dead letters in {}: {error}", self.path.display())
        };

        let mut letters = StoredLetters::open(&self.path).map_err(failed)?;
        while let Some(next) = letters.next() {
            let (letter, line) = next.map_err(failed)?;
            let is_from_operator =
                self.operator.as_ref().is_none_or(|name| *name == letter.operator);
            let has_reason =
                self.reason.as_ref().is_none_or(|text| letter.reason.contains(text.as_str()));
            if is_from_operator && has_reason {
                visit(letter, line);
            }
        }
        Ok(())
    }

    fn states(&self) -> Result<HashMap<String, State>, String> {
        Marks::of(&self.path).states().map_err(|error| {
            format!("could not read the marks in {}: {error}", self.path.display())
        })
    }
}

/// Describes the state of a letter.
fn state_text(state: Option<&State>) -> String {
    match state {
        None => "waits".to_owned(),
        Some(State::Marked) => "marked".to_owned(),
        Some(State::Taken) => "taken again".to_owned(),
        Some(State::Refused(why)) => format!("can't be taken: {why}"),
    }
}

/// Runs the command, and returns its output.
pub(crate) fn run(command: &DeadLettersCommand) -> Result<String, String> {
    match command {
        DeadLettersCommand::List(args) => list(args),
        DeadLettersCommand::Show(args) => show(args),
        DeadLettersCommand::Retry(args) => retry(args),
    }
}

fn list(args: &ListArgs) -> Result<String, String> {
    let states = args.selection.states()?;

    let mut kept = BTreeMap::new();
    let mut count = 0;
    args.selection.each(|letter, _| {
        count += 1;
        kept.insert((letter.failed_at, count), letter);
        // A folder may have millions of letters.
        if args.last > 0 && kept.len() > args.last {
            kept.pop_first();
        }
    })?;
    let kept: Vec<StoredLetter> = kept.into_values().collect();

    if args.json {
        let lines = kept.iter().map(|letter| {
            let mut value = json!(letter);
            value["state"] = json!(state_text(states.get(&letter.id)));
            format!("{value}\n")
        });
        return Ok(lines.collect());
    }
    if kept.is_empty() {
        return Ok(format!("no dead letters in {}\n", args.selection.path.display()));
    }

    let mut table =
        Table::new(&["id", "failed at", "operator", ">attempts", "origin", "state", "reason"]);
    let shown = kept.len();
    for letter in kept {
        table.row([
            letter.id.clone(),
            letter.failed_at.map_or_else(String::new, |at| at.to_string()),
            letter.operator,
            letter.attempts.to_string(),
            letter.origin.unwrap_or_default(),
            state_text(states.get(&letter.id)),
            shortened(&letter.reason),
        ]);
    }

    let more = match count - shown {
        0 => String::new(),
        more => format!("{more} older ones are not shown; --last 0 shows all\n"),
    };
    Ok(table.render() + &more)
}

/// Cuts a reason that would fill many lines of a terminal.
fn shortened(reason: &str) -> String {
    const MAX_CHARS: usize = 120;
    let line = reason.lines().next().unwrap_or_default();
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.to_owned(),
    }
}

/// Fails if a wanted id was not found.
fn check_found(path: &Path, wanted: &[String], found: &HashSet<String>) -> Result<(), String> {
    match wanted.iter().find(|id| !found.contains(*id)) {
        Some(id) => Err(format!(
            "dead letter '{id}' not found in {}; `tidegate dead-letters list` shows the ids",
            path.display()
        )),
        None => Ok(()),
    }
}

fn show(args: &ShowArgs) -> Result<String, String> {
    let mut text = String::new();
    let mut found = HashSet::new();
    args.selection.each(|letter, line| {
        if !args.ids.contains(&letter.id) {
            return;
        }
        // The line has fields that `StoredLetter` lacks. It was parsed before, so it is JSON.
        let value: Value = serde_json::from_slice(line).unwrap_or_default();
        text.push_str(&format!("{value:#}\n"));
        found.insert(letter.id);
    })?;

    check_found(&args.selection.path, &args.ids, &found)?;
    Ok(text)
}

fn retry(args: &RetryArgs) -> Result<String, String> {
    let path = &args.selection.path;
    if path.is_file() {
        return Err(format!(
            "could not retry {}: a source could not read these records, so no operator received them; correct them, and add \
             them to the job's input: `raw` contains their text, and `raw_base64` their bytes if they aren't valid text",
            path.display()
        ));
    }

    let states = args.selection.states()?;
    let mut lines = Vec::new();
    let mut found = HashSet::new();
    let mut marked = 0;
    args.selection.each(|letter, line| {
        // `--all` skips letters that were marked before; ids select them again.
        let is_selected =
            if args.all { !states.contains_key(&letter.id) } else { args.ids.contains(&letter.id) };
        if !is_selected {
            return;
        }
        found.insert(letter.id.clone());
        // A second mark would make the operator process the letter twice.
        if states.get(&letter.id) != Some(&State::Marked) {
            marked += 1;
            lines.extend_from_slice(line.trim_ascii_end());
            lines.push(b'\n');
        }
    })?;

    check_found(path, &args.ids, &found)?;
    if marked == 0 {
        return Ok("no dead letter to mark\n".to_owned());
    }

    Marks::of(path)
        .add(&lines)
        .map_err(|error| format!("could not mark dead letters in {}: {error}", path.display()))?;
    let letters = if marked == 1 { "letter" } else { "letters" };
    Ok(format!(
        "marked {marked} dead {letters}: a running job retries them within a second, others after their next start\n"
    ))
}
