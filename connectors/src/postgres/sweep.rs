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
use tidegate_engine::error::Error;

/// Each statement has a timeout, so none looks at the whole table.
const STEP_ROWS: usize = 100_000;

const IS_PARTITIONED: &str = "SELECT FROM pg_partitioned_table WHERE partrelid = to_regclass($1)";

const ABANDONED: &str = "
    SELECT tablename::text FROM pg_tables
    WHERE schemaname = current_schema AND tableowner = current_user AND starts_with(tablename, $1) AND tablename <> $2";

/// The keys that a reading has brought to one table.
pub(super) struct SeenKeys<'a> {
    pub name: String,
    /// The start of that name, which is the same for all readings of the table.
    prefix: String,
    target: &'a Target,
}

impl<'a> SeenKeys<'a> {
    pub fn new(reading: u64, target: &'a Target) -> Self {
        let table = Checksum::of(target.table.as_bytes()).to_string();
        let prefix = format!("tidegate_seen_{table:.16}_");

        // An upgrade during a reading may bring another key, and so other columns.
        let suffix = reading ^ target.identity();
        SeenKeys { name: format!("{prefix}{suffix:x}"), prefix, target }
    }

    /// Creates their table in a transaction of its own, unless another subtask has.
    pub fn create(&self, session: &mut Session) -> Result<(), Failure> {
        let SeenKeys { name, target, .. } = self;
        session.begin(&format!("SELECT pg_advisory_xact_lock(hashtext('{name}'))"))?;

        let found = format!("SELECT FROM pg_class WHERE relname = '{name}'");
        if session.client()?.query_typed(&found, &[])?.is_empty() {
            let (key, table) = (quote_all(&target.key), quote_table(&target.table));
            let create = format!(
                "CREATE TABLE {name} AS SELECT {key} FROM {table} WITH NO DATA; CREATE INDEX ON {name} ({key})"
            );
            match session.client()?.batch_execute(&create) {
                Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                    let cause = Failure::from(error).cause();
                    let advice = "grant the user CREATE on that schema";
                    return Err(Error::user(format_args!(
                        "could not create a table for the keys of '{}': {cause}; {advice}",
                        target.table
                    ))
                    .into());
                }
                created => created?,
            }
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
        self.drop_abandoned(session)?;

        // A table that inherits from this one is not a part of it, unlike a partition.
        let name = quote_table(&self.target.table);
        let is_partitioned =
            session.client()?.execute_typed(IS_PARTITIONED, &[(&name, Type::TEXT)])? > 0;
        let table = if is_partitioned { name } else { format!("ONLY {name}") };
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

    /// Drops the keys that are left because a job has ended, or has changed its key, during a reading.
    fn drop_abandoned(&self, session: &mut Session) -> Result<(), Failure> {
        for row in session
            .client()?
            .query_typed(ABANDONED, &[(&self.prefix, Type::TEXT), (&self.name, Type::TEXT)])?
        {
            session
                .client()?
                .batch_execute(&format!("DROP TABLE IF EXISTS {}", quote(row.get(0))))?;
        }
        Ok(())
    }

    /// Drops their table, in a transaction of its own.
    pub fn drop(&self, session: &mut Session) -> Result<(), Failure> {
        session.begin(&format!("DROP TABLE IF EXISTS {}; COMMIT", self.name))
    }
}
