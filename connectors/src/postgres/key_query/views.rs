//! Chooses between a join of all keys with a view, and a query for each key.
//!
//! A join computes the whole of a view with `GROUP BY` or `DISTINCT ON`. A single key can reach an index below it. But where there
//! is none, each key scans a table. The database compares no such plans, so its estimates for both decide here.

use super::KeyQuery;
use std::time::{Duration, Instant};
use tidegate_engine::error::Result;

/// Tables grow, and get indexes.
const LIFE_OF_CHOICE: Duration = Duration::from_secs(60);

/// The database assumes this many keys, whatever their number is.
const ASSUMED_KEYS: f64 = 100.0;

/// An index is worth it for any number of keys if it saves this factor for one. Estimates assume that it is not in memory.
const CLEAR_SAVING: f64 = 20.0;

/// The choice for a table at some time.
pub(super) struct Form {
    /// Requests with more keys are a join.
    max_single_keys: usize,
    chosen_at: Instant,
}

struct Plan {
    cost: f64,
    scans_table: bool,
}

impl KeyQuery {
    /// Returns `true` if the database should run the query for each of this many keys.
    pub(super) fn asks_per_key(&mut self, keys: usize) -> Result<bool> {
        let form = match self.form.take().filter(|form| form.chosen_at.elapsed() < LIFE_OF_CHOICE) {
            Some(form) => form,
            None => Form { max_single_keys: self.max_single_keys()?, chosen_at: Instant::now() },
        };
        Ok(keys <= self.form.insert(form).max_single_keys)
    }

    fn max_single_keys(&mut self) -> Result<usize> {
        let view = format!(
            "SELECT FROM pg_catalog.pg_class WHERE oid = {} AND relkind = 'v'",
            self.identity()
        );
        if self.query(&view)?.is_empty() {
            return Ok(0);
        }
        let Some((joined, per_key)) = self.plan(false)?.zip(self.plan(true)?) else { return Ok(0) };

        let saving = joined.cost / (per_key.cost / ASSUMED_KEYS);
        Ok(if saving >= CLEAR_SAVING && !per_key.scans_table {
            usize::MAX
        } else {
            saving as usize
        })
    }

    /// Returns `None` if the table has changed. The request itself then finds that out.
    fn plan(&mut self, is_per_key: bool) -> Result<Option<Plan>> {
        let rows = self
            .try_query(&format!("EXPLAIN {}", self.rows_of(&[], is_per_key)))?
            .unwrap_or_default();
        let lines: Vec<_> = rows.iter().filter_map(|row| row.get(0)).collect();

        // The first line has `(cost=0.29..83.51 rows=..)`.
        let cost = lines
            .first()
            .and_then(|line| line.rsplit_once("..")?.1.split(' ').next()?.parse().ok());
        let scans_table = lines.iter().any(|line| line.contains("Seq Scan"));
        Ok(cost.map(|cost| Plan { cost, scans_table }))
    }
}
