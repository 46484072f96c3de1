//! A job of any size that checks its own state, for the costs of restores. Each round visits every account once, and the job
//! fails if an account has missed a round or sees one twice.

use clap::Parser;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tidegate::connectors::BlackHole;
use tidegate::engine::checkpoint::codec::{decode, encode};
use tidegate::operator::{Poll, Source, SourceReader};
use tidegate::prelude::*;

/// The splits of the source. Each has its own accounts, which therefore see their rounds in order.
const LANES: u64 = 400;

/// The time between two looks at the file of rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

static MOVES_ONE_KEY: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Parser)]
struct Rounds {
    /// Number of accounts, a multiple of 400
    #[arg(long)]
    accounts: u64,
    /// File with the number of rounds that may be read so far. With a full stop after it, the job then ends
    #[arg(long)]
    rounds: PathBuf,
    /// Fail once whenever this file appears
    #[arg(long)]
    fail_on: Option<PathBuf>,
}

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    rounds: Rounds,
    /// Bytes of each account that can't be compressed
    #[arg(long, default_value_t = 100)]
    bytes: usize,
    /// Give one account another hash, as a new version of the program might
    #[arg(long)]
    move_one_key: bool,
    /// Folder for the numbers of all visits. They wait in checkpoints for an hour before they are published
    #[arg(long)]
    output: Option<PathBuf>,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Account(u64);

impl Hash for Account {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let is_moved = self.0 == 7 && MOVES_ONE_KEY.load(Relaxed);
        hasher.write_u64(if is_moved { u64::MAX } else { self.0 });
    }
}

impl Source for Rounds {
    type Item = u64;
    type Reader = Lanes;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Lanes> {
        let next = match context.restored_splits()? {
            Some(splits) => splits.iter().map(|split| decode(split)).collect::<Result<_>>()?,
            None => {
                (context.subtask().into()..LANES).step_by(context.parallelism() as usize).collect()
            }
        };
        Ok(Lanes { source: self.clone(), next, end: 0 })
    }

    fn replayable(&self) -> bool {
        true
    }
}

struct Lanes {
    source: Rounds,
    /// The next number of each lane.
    next: Vec<u64>,
    /// The first number of the round that may not be read yet.
    end: u64,
}

impl SourceReader for Lanes {
    type Item = u64;

    fn poll<C: Collector<u64>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if let Some(next) = self.next.iter_mut().find(|next| **next < self.end) {
            let count = (self.end - *next).div_ceil(LANES).min(budget as u64);
            for _ in 0..count {
                out.collect(Timestamp::MIN, *next)?;
                *next += LANES;
            }
            return Ok(Poll::Read(count as usize));
        }

        if self.source.fail_on.as_ref().is_some_and(|file| std::fs::remove_file(file).is_ok()) {
            return Err(Error::external("the job was told to fail"));
        }

        let rounds = std::fs::read_to_string(&self.source.rounds).unwrap_or_default();
        let end = rounds.trim().trim_end_matches('.').parse().unwrap_or(0) * self.source.accounts;
        if end > self.end {
            self.end = end;
            return Ok(Poll::Read(0));
        }
        Ok(if rounds.contains('.') { Poll::End } else { Poll::Wait(POLL_INTERVAL) })
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.next.iter().map(encode).collect()
    }

    fn positions(&self) -> Vec<String> {
        let rounds = self.next.iter().min().map(|next| next / self.source.accounts);
        rounds.map(|rounds| format!("{rounds} rounds")).into_iter().collect()
    }

    fn position(&self) -> String {
        String::new()
    }
}

#[derive(Clone)]
struct Check {
    accounts: u64,
    bytes: usize,
}

impl KeyedProcessFunction<Account, u64> for Check {
    type Out = u64;
    /// The rounds that an account has seen, and its bytes.
    type State = ValueState<Account, (u64, Vec<u64>)>;

    fn open(
        &mut self,
        states: &mut KeyedStates<Account>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("account")
    }

    fn process<C: Collector<u64>>(
        &mut self,
        state: &mut Self::State,
        cx: &ProcessContext<'_, Account>,
        number: u64,
        out: &mut C,
    ) -> Result {
        let seen = state.update(cx, |(seen, bytes)| {
            let noise = |word: usize| tidegate::engine::hash::key_hash(&(number, word));
            *bytes = (0..self.bytes / 9).map(noise).collect();
            std::mem::replace(seen, *seen + 1)
        });

        let round = number / self.accounts;
        if seen == round {
            return out.collect(Timestamp::MIN, number);
        }
        let account = number % self.accounts;
        Err(Error::user(format_args!(
            "account {account} has seen {seen} rounds instead of {round}"
        )))
    }
}

fn main() -> Result<()> {
    let Arguments { rounds, bytes, move_one_key, output, env } = Arguments::parse();
    MOVES_ONE_KEY.store(move_one_key, Relaxed);
    let accounts = rounds.accounts;

    let env = StreamEnv::new(env);
    let visits = env
        .source("rounds", rounds)
        .key_by(move |number| Account(number % accounts))
        .process(Check { accounts, bytes })
        .uid("accounts");
    match output {
        None => visits.sink("nowhere", BlackHole),
        Some(folder) => {
            let files = FileSink::lines(folder).partition_by(|_: &u64| "all".to_owned());
            visits.sink("visits", files.roll_every(Duration::from_secs(3_600)))
        }
    };
    env.execute("accounts")?;
    Ok(())
}
