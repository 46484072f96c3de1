//! A source with a position, and a sink with transactions: together, exactly once.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use tidegate::connectors::{
    FunctionSource, SourceContext, SourceStatus, TransactionId, Transactional, TransactionalSink,
};
use tidegate::prelude::*;
use tidegate::println;
use tidegate::testing::TempDir;

/// Stores the records of each transaction as one document in a folder.
#[derive(Clone)]
struct Archive(PathBuf);

impl TransactionalSink<String> for Archive {
    /// The name and the text of the document. The checkpoint stores both.
    type Transaction = (String, String);

    fn begin_transaction(&mut self, id: TransactionId) -> Result<Self::Transaction> {
        Ok((id.to_string(), String::new()))
    }

    fn write(&mut self, (_, text): &mut Self::Transaction, record: String) -> Result {
        text.push_str(&record);
        Ok(())
    }

    fn pre_commit(&mut self, _: &mut Self::Transaction) -> Result {
        Ok(())
    }

    /// A second call writes the same text under the same name, and so changes nothing.
    fn commit(&mut self, (name, text): Self::Transaction) -> Result {
        println!("committing {name}: {text}");
        let mut file = File::create(self.0.join(name)).map_err(Error::external)?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(Error::external)
    }

    fn abort(&mut self, _: Self::Transaction) -> Result {
        Ok(())
    }
}

fn main() -> Result<()> {
    let mut last_page = 0_u32;
    let pages = FunctionSource::new(move |context: &mut SourceContext<String>| {
        if last_page == 0 {
            last_page = context.restored_position()?.unwrap_or(0);
        }
        if last_page == 3 {
            return Ok(SourceStatus::Done);
        }

        last_page += 1;
        context.collect(format!("[page {last_page}]"));
        context.set_position(&last_page)?;
        Ok(SourceStatus::More)
    });

    let folder = TempDir::new()?;
    let archive = Transactional::new(Archive(folder.path().to_owned()));

    let env = StreamEnv::from_args()?;
    env.source("pages", pages.replayable()).parallelism(1).sink("archive", archive);
    env.execute("archive")?;
    Ok(())
}
