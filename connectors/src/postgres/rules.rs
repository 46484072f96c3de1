//! The constraints of a table that make the order of its changes matter.
//!
//! A copy with the schema of its source accepts the changes in the source's order. But a snapshot has another order, and nothing
//! orders the commits of several tables. So a table that the job owns is written as a replica, which checks no foreign keys.

use super::connection::Session;
use super::failure::Failure;
use super::statements::quote_table;
use crate::kit::advice::OWNS_TABLE;
use postgres::error::SqlState;
use postgres::types::Type;
use serde::{Deserialize, Serialize};

pub(super) const AS_REPLICA: &str = "SET LOCAL session_replication_role = replica";

/// `$2` has all tables of the job. The constraints of partitions repeat those of their root.
const RULES: &str = "
    SELECT (SELECT count(*) > 1 FROM pg_index WHERE indrelid = to_regclass($1) AND (indisunique OR indisexclusion)) AS has_second_key,
        EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass($1) AND NOT tgisinternal AND tgenabled IN ('O', 'R')) AS has_triggers,
        bool_or(is_inside) IS TRUE AS has_inner_links, bool_and(is_inside) IS FALSE AS has_outer_links,
        bool_or(is_inside AND confdeltype IN ('c', 'n', 'd')) IS TRUE AS cascades
    FROM pg_constraint, LATERAL (
        SELECT ARRAY[conrelid, confrelid] <@ ARRAY(SELECT to_regclass(name)::oid FROM unnest($2) AS tables (name)) AS is_inside) link
    WHERE contype = 'f' AND conparentid = 0 AND to_regclass($1) IN (conrelid, confrelid)";

/// The way in which a sink of changes writes them.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Rules {
    /// `false` if only the last change of each key matters.
    pub keeps_order: bool,
    pub is_replica: bool,
    pub is_owned: bool,
}

impl Rules {
    /// Finds the rules for a table. `others` are the other tables of the job.
    pub fn load(
        session: &mut Session,
        table: &str,
        others: &[String],
        is_owned: bool,
    ) -> Result<Self, Failure> {
        let quoted = quote_table(table);
        let all: Vec<_> =
            others.iter().map(|name| quote_table(name)).chain([quoted.clone()]).collect();
        let row = session
            .client()?
            .query_typed_one(RULES, &[(&quoted, Type::TEXT), (&all, Type::TEXT_ARRAY)])?;
        let has = |name| row.get::<_, bool>(name);

        // A replica would also skip these triggers and foreign keys, which the source knows nothing of.
        let may_skip = is_owned && !has("has_triggers") && !has("has_outer_links");
        let is_replica = may_skip && has("has_inner_links") && may_be_replica(session)?;
        if has("cascades") && !is_replica {
            tracing::warn!(
                "a foreign key of '{table}' acts ON DELETE, and may change rows that the source keeps; drop it, or set {OWNS_TABLE} and let \
                 the user set session_replication_role"
            );
        }
        Ok(Rules {
            keeps_order: has("has_second_key") || has("has_inner_links") && !is_replica,
            is_replica,
            is_owned,
        })
    }
}

fn may_be_replica(session: &mut Session) -> Result<bool, Failure> {
    let is_allowed = match session.begin(AS_REPLICA) {
        Err(Failure::Database(error))
            if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) =>
        {
            false
        }
        begun => begun.map(|()| true)?,
    };
    session.client()?.batch_execute("ROLLBACK")?;
    Ok(is_allowed)
}
