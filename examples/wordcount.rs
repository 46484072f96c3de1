//! Counts the words of a text, and prints the most frequent ones.
//!
//! ```text
//! cargo run --release --example wordcount
//! cargo run --release --example wordcount -- README.md --top 20 --parallelism 2
//! ```

use clap::Parser;
use std::path::PathBuf;
use tidegate::prelude::*;
use tidegate::println;
use tidegate::window::{EventTimeTrigger, GlobalWindows};

/// Counts the words of a text.
#[derive(Parser)]
struct Arguments {
    /// A text, plain or gzip, or a folder of texts
    #[arg(default_value = "examples/data/tide-gates.txt")]
    text: PathBuf,
    /// Number of words to show
    #[arg(long, value_name = "N", default_value_t = 12)]
    top: usize,
    #[command(flatten)]
    env: EnvArgs,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());
    let counts = Collect::new();
    env.source("lines", FileSource::lines(&arguments.text))
        .flat_map(|line: String| words(&line))
        .name("words")
        .key_by(|word| word.clone())
        // One window for all time, which fires at the end of the input.
        .window(GlobalWindows)
        .trigger(EventTimeTrigger::new())
        .count()
        .name("count")
        .sink("counts", counts.clone());
    let result = env.execute("wordcount")?;
    if arguments.env.plan.is_some() {
        return Ok(());
    }

    let mut counts: Vec<(u64, String)> =
        counts.values().into_iter().map(|w| (w.value, w.key)).collect();
    counts.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    let most = counts.first().map_or(1, |(count, _)| *count);
    for (count, word) in counts.iter().take(arguments.top) {
        let bar = "#".repeat((count * 40).div_ceil(most) as usize);
        println!("{word:>12}  {count:>5}  {bar}");
    }
    let total: u64 = counts.iter().map(|(count, _)| count).sum();
    println!(
        "{total} words, {} different, in {} lines, {:.3} s",
        counts.len(),
        result.records_in("lines"),
        result.elapsed.as_secs_f64()
    );
    Ok(())
}

fn words(line: &str) -> Vec<String> {
    line.split(|c: char| !c.is_alphanumeric() && c != '\'')
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}
