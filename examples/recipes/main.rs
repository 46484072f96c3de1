//! Runs a recipe of the manual, and prints its sorted results. The pages in `docs/recipes/` have the input.
//!
//! ```text
//! cargo run --example recipes -- sessions input
//! cargo run --example recipes -- sessions input --source-rate 8
//! cargo run --example recipes -- sessions input --through-crashes
//! ```

mod a_then_no_b;
mod count_by_status;
mod deduplication;
mod early_results;
mod foreign_key_join;
mod history_then_live;
mod previous_record;
mod price_at_the_time;
mod rolling_average;
mod running_total;
mod sessions;
mod top_n;

use clap::{Parser, ValueEnum};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tidegate::prelude::*;
use tidegate::println;
use tidegate::testing::{Crashes, through_crashes_with};

/// Runs a recipe of the manual, and prints its sorted results.
#[derive(Parser)]
struct Arguments {
    /// The name of a page in docs/recipes
    #[arg(value_enum)]
    recipe: Recipe,
    /// The folder with the input files of that page
    folder: PathBuf,
    /// Check that crashes and rescales don't change the results; ignores the other options
    #[arg(long)]
    through_crashes: bool,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum Recipe {
    AThenNoB,
    CountByStatus,
    Deduplication,
    EarlyResults,
    ForeignKeyJoin,
    HistoryThenLive,
    PreviousRecord,
    PriceAtTheTime,
    RollingAverage,
    RunningTotal,
    Sessions,
    TopN,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let records = |define: Definition<String>| run(&arguments, define, sort_lines);
    let table = |define: Definition<Change<String, String>>| run(&arguments, define, apply_changes);

    let lines = match arguments.recipe {
        Recipe::AThenNoB => records(a_then_no_b::define)?,
        Recipe::CountByStatus => table(count_by_status::define)?,
        Recipe::Deduplication => records(deduplication::define)?,
        Recipe::EarlyResults => table(early_results::define)?,
        Recipe::ForeignKeyJoin => table(foreign_key_join::define)?,
        Recipe::HistoryThenLive => table(history_then_live::define)?,
        Recipe::PreviousRecord => records(previous_record::define)?,
        Recipe::PriceAtTheTime => records(price_at_the_time::define)?,
        Recipe::RollingAverage => records(rolling_average::define)?,
        Recipe::RunningTotal => records(running_total::define)?,
        Recipe::Sessions => records(sessions::define)?,
        Recipe::TopN => records(top_n::define)?,
    };
    for line in lines {
        println!("{line}");
    }
    Ok(())
}

/// A function that defines a job over the files of a folder, up to its sink.
type Definition<T> = fn(&StreamEnv, &Path) -> DataStream<T>;

/// Runs a job until its input ends, and returns the summary of its output.
fn run<T: Clone + Send + 'static>(
    arguments: &Arguments,
    define: Definition<T>,
    summarize: fn(Vec<T>) -> Vec<String>,
) -> Result<Vec<String>> {
    let folder = arguments.folder.as_path();
    if arguments.through_crashes {
        return through_crashes_with(Crashes::default(), summarize, |env| define(env, folder));
    }

    let env = StreamEnv::new(arguments.env.clone());
    let output = Collect::new();
    define(&env, folder).sink("output", output.clone());
    env.execute("recipe")?;
    Ok(summarize(output.values()))
}

fn sort_lines(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

/// Returns the rows that are left after all changes, sorted by key.
fn apply_changes(changes: Vec<Change<String, String>>) -> Vec<String> {
    let mut rows = BTreeMap::new();
    for change in changes {
        rows.insert(change.key, change.after);
    }
    rows.into_values().flatten().collect()
}
