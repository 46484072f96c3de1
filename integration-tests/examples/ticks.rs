//! Sends a thousand numbers per second over an exchange to a server, for tests that look for gaps in a job's output.

use clap::Parser;
use tidegate::connectors::SocketSink;
use tidegate::prelude::*;

#[derive(Parser)]
struct Arguments {
    /// Address of the server
    #[arg(long)]
    server: String,
    #[command(flatten)]
    env: EnvArgs,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env);
    env.source("numbers", Generator::unbounded(|n| n).per_second(1000.0))
        .key_by(|n| n % 256)
        .reduce(|_, n| n)
        .map(|n| n.to_string())
        .sink("server", SocketSink::connect(arguments.server));
    env.execute("ticks")?;
    Ok(())
}
