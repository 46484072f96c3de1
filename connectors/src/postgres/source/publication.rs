//! The publication, which tells the server whose changes to send.

use super::Settings;
use super::catalog::Catalog;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::statements::quote;
use postgres::error::SqlState;

const HAS_ALL_CHANGES: &str =
    "SELECT pubinsert AND pubupdate AND pubdelete FROM pg_publication WHERE pubname = $1";

/// Version 14 has no columns for filters, and JSON tolerates that.
const TABLES: &str = "
    SELECT relid, to_jsonb(r) ->> 'prqual' IS NULL AND to_jsonb(r) ->> 'prattrs' IS NULL
    FROM pg_publication p CROSS JOIN pg_get_publication_tables(pubname)
    LEFT JOIN pg_publication_rel r ON prpubid = p.oid AND prrelid = relid
    WHERE pubname = $1";

/// Creates the publication, or adds the tables that it lacks. Returns their definitions.
pub(super) fn publish(session: &mut Session, settings: &Settings) -> Result<Catalog, Failure> {
    let catalog = Catalog::load(session, settings)?;
    let Some(statement) = missing_statement(session, settings, &catalog)? else {
        return Ok(catalog);
    };

    session.begin("SET LOCAL synchronous_commit = local")?;
    match session.client()?.batch_execute(&statement) {
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            let cause = Failure::from(error).cause();
            return Err(settings
                .refuse(format_args!("{cause}; let an administrator run {statement}"))
                .into());
        }
        result => result?,
    }

    if missing_statement(session, settings, &catalog)?.is_some() {
        let reason = "the publication sends their changes under other names; set publish_via_partition_root, and follow no single partition";
        return Err(settings.refuse(reason).into());
    }
    session.client()?.batch_execute("COMMIT")?;
    Catalog::load(session, settings)
}

/// Returns the statement after which the publication has all tables, unless it has them. Fails if it holds changes back.
fn missing_statement(
    session: &mut Session,
    settings: &Settings,
    catalog: &Catalog,
) -> Result<Option<String>, Failure> {
    let name = settings.publication();
    let existing = session.client()?.query_opt(HAS_ALL_CHANGES, &[&name])?;
    let mut is_whole = existing.as_ref().map_or(Ok(true), |row| row.try_get(0))?;

    let mut missing = Vec::from_iter(&catalog.tables);
    for row in session.client()?.query(TABLES, &[&name])? {
        let oid: u32 = row.try_get(0)?;
        is_whole &= catalog.number_of(oid).is_none() || row.try_get(1)?;
        missing.retain(|table| table.identity.oid != oid);
    }
    if !is_whole {
        let reason = format!(
            "the publication '{name}' leaves out rows, columns or kinds of changes; name another one with .publication(..)"
        );
        return Err(settings.refuse(reason).into());
    }

    let tables = Vec::from_iter(missing.iter().map(|table| table.in_statement())).join(", ");
    if existing.is_some() {
        return Ok((!missing.is_empty())
            .then(|| format!("ALTER PUBLICATION {} ADD TABLE {tables}", quote(name))));
    }

    // The server looks a publication up as of each change, so it must be older than the slot.
    let slot = &settings.slot;
    if session
        .client()?
        .query_opt("SELECT FROM pg_replication_slots WHERE slot_name = $1", &[slot])?
        .is_some()
    {
        let reason = format!(
            "the slot exists, and the publication '{name}' doesn't; name the slot's with .publication(..), or run \
             SELECT pg_drop_replication_slot('{slot}')"
        );
        return Err(settings.refuse(reason).into());
    }
    Ok(Some(format!(
        "CREATE PUBLICATION {} FOR TABLE {tables} WITH (publish_via_partition_root)",
        quote(name)
    )))
}
