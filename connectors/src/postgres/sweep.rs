//! Deletes the rows of a table that a reading has not brought again.
//!
//! Each commit during the reading adds its keys to a table of their own, so all subtasks and attempts share them.

use super::connection::Session;
use super::failure::Failure;
use super::statements::{quote, quote_all, quote_table};
use super::transactions::Target;
use postgres::error::SqlState;
use postgres::types::Type;
use tidegate_engine::checkpoint::Checksum;

/// Each statement has a timeout, so none looks at the whole table.
const STEP_ROWS: usize = 100_000;

/// The keys that a reading has brought to one table.
pub(super) struct SeenKeys<'a> {
    pub name: String,
    target: &'a Target,
}

impl<'a> SeenKeys<'a> {
    pub fn new(reading: u64, target: &'a Target) -> Self {
        let id = Checksum::of(format!("{reading} {}", target.table).as_bytes());
        SeenKeys { name: format!("tidegate_seen_{id}"), target }
    }

    /// Creates their table in a transaction of its own, unless another subtask has.
    pub fn create(&self, session: &mut Session) -> Result<(), Failure> {
        let SeenKeys { name, target } = self;
        session.begin(&format!("SELECT pg_advisory_xact_lock(hashtext('{name}'))"))?;

        let found = format!("SELECT FROM pg_class WHERE relname = '{name}'");
        if session.client()?.query_typed(&found, &[])?.is_empty() {
            let (key, table) = (quote_all(&target.key), quote_table(&target.table));
            session.client()?.batch_execute(&format!("CREATE TABLE {name} AS SELECT {key} FROM {table} WITH NO DATA; CREATE INDEX ON {name} ({key})"))?;
        }
        Ok(session.client()?.batch_execute("COMMIT")?)
    }

    /// Runs a statement that adds keys. Another subtask may have closed the reading, and then they no longer matter.
    pub fn add(
        session: &mut Session,
        insert: impl FnOnce(&mut Session) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        session.client()?.batch_execute("SAVEPOINT seen")?;
        match insert(session) {
            Err(Failure::Database(error)) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {
                Ok(session.client()?.batch_execute("ROLLBACK TO seen")?)
            }
            inserted => inserted,
        }
    }

    /// Deletes all other rows. A row that another subtask writes meanwhile moves, and so it stays.
    pub fn sweep(&self, session: &mut Session) -> Result<(), Failure> {
        let table = quote_table(&self.target.table);
        let equal: Vec<_> = self
            .target
            .key
            .iter()
            .map(|column| format!("seen.{0} = copy.{0}", quote(column)))
            .collect();
        session.client()?.batch_execute(&format!(
            "SET LOCAL enable_seqscan = off; SET LOCAL jit = off;
             DECLARE sweep NO SCROLL CURSOR FOR SELECT tableoid, ctid::text, (SELECT true FROM {} seen WHERE {} LIMIT 1) IS NULL FROM {table} copy",
            self.name,
            equal.join(" AND ")
        ))?;

        let delete = format!("DELETE FROM {table} WHERE tableoid = $1 AND ctid = ANY($2::tid[])");
        loop {
            let mut rows =
                session.client()?.query_typed(&format!("FETCH {STEP_ROWS} FROM sweep"), &[])?;
            if rows.is_empty() {
                return Ok(session.client()?.batch_execute("CLOSE sweep")?);
            }

            rows.retain(|row| row.get(2));
            for partition in
                rows.chunk_by(|one, other| one.get::<_, u32>(0) == other.get::<_, u32>(0))
            {
                let oid: u32 = partition[0].get(0);
                let places: Vec<&str> = partition.iter().map(|row| row.get(1)).collect();
                session
                    .client()?
                    .execute_typed(&delete, &[(&oid, Type::OID), (&places, Type::TEXT_ARRAY)])?;
            }
        }
    }

    /// Drops their table, in a transaction of its own.
    pub fn drop(&self, session: &mut Session) -> Result<(), Failure> {
        session.begin(&format!("DROP TABLE IF EXISTS {}; COMMIT", self.name))
    }
}
