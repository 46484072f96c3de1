//! Runs the `INSERT` statements of a script with a function in Rust, in place of one that Flink would load from a jar.

use clap::Parser;
use std::path::PathBuf;
use tidegate::prelude::*;
use tidegate_sql::Sql;

#[derive(Parser)]
struct Arguments {
    /// A file with SQL
    script: PathBuf,
    #[command(flatten)]
    env: EnvArgs,
}

fn count_char(text: String, character: String) -> i64 {
    text.matches(&character).count() as i64
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let script = std::fs::read_to_string(&arguments.script)?;
    let env = StreamEnv::new(arguments.env);

    Sql::new(&env).function("count_char", count_char).execute(&script)?;
    env.execute("own functions")?;
    Ok(())
}
