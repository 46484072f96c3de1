//! The publication, which tells the server whose changes to send.

use super::Settings;
use super::catalog::Catalog;
use super::replica_identity::{UNLESS_SUBSCRIBED, WITH_GENERATED, publish_generated};
use crate::kit::advice::{PUBLICATION, READ_AGAIN};
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::statements::quote;
use postgres::error::SqlState;

const OPTIONS: &str = "
    SELECT pubinsert AND pubupdate AND pubdelete AS has_all_changes, to_jsonb(p) ->> 'pubgencols' = 's' IS TRUE AS has_generated
    FROM pg_publication p WHERE pubname = $1";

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
    let existing = session.client()?.query_opt(OPTIONS, &[&name])?;
    let mut is_whole = existing.as_ref().map_or(Ok(true), |row| row.try_get("has_all_changes"))?;

    let mut missing = Vec::from_iter(&catalog.tables);
    for row in session.client()?.query(TABLES, &[&name])? {
        let oid: u32 = row.try_get(0)?;
        is_whole &= catalog.number_of(oid).is_none() || row.try_get(1)?;
        missing.retain(|table| table.identity.oid != oid);
    }
    if !is_whole {
        let reason = format!(
            "the publication '{name}' leaves out rows, columns or kinds of changes; let it publish all (a job that has run meanwhile also needs {READ_AGAIN}), or name another one with {PUBLICATION} and start from scratch"
        );
        return Err(settings.refuse(reason).into());
    }

    let tables = Vec::from_iter(missing.iter().map(|table| table.in_statement())).join(", ");
    let Some(existing) = existing else {
        return creation(session, settings, catalog, &tables).map(Some);
    };

    let mut statements = Vec::new();
    if !existing.try_get::<_, bool>("has_generated")? {
        statements.extend(generated_columns_statement(settings, catalog)?);
    }
    if !missing.is_empty() {
        statements.push(format!("ALTER PUBLICATION {} ADD TABLE {tables}", quote(name)));
    }
    Ok((!statements.is_empty()).then(|| statements.join("; ")))
}

/// Returns the statement that publishes generated columns, if the updates of a table would fail without them.
fn generated_columns_statement(
    settings: &Settings,
    catalog: &Catalog,
) -> Result<Option<String>, Failure> {
    let mut tables = catalog.tables.iter();
    let Some(table) =
        tables.find(|table| table.has_full_identity && catalog.generated(table).has_stored)
    else {
        return Ok(None);
    };

    let statement = publish_generated(settings.publication());
    // A publication with another name may have subscribers that can't take these columns.
    if settings.publication() != settings.slot {
        let reason = format!(
            "the updates of '{}' fail in a publication without its generated columns; name another one and start from scratch, or, {UNLESS_SUBSCRIBED} run {statement}",
            table.name
        );
        return Err(settings.refuse(reason).into());
    }
    Ok(Some(statement))
}

/// Returns the statement that creates the publication.
fn creation(
    session: &mut Session,
    settings: &Settings,
    catalog: &Catalog,
    tables: &str,
) -> Result<String, Failure> {
    let name = settings.publication();

    // The server looks a publication up as of each change, so it must be older than the slot.
    let slot = &settings.slot;
    if session
        .client()?
        .query_opt("SELECT FROM pg_replication_slots WHERE slot_name = $1", &[slot])?
        .is_some()
    {
        let reason = format!(
            "the slot exists, and the publication '{name}' doesn't; rename it back, name the slot's with {PUBLICATION} and \
             start from scratch, or run SELECT pg_drop_replication_slot('{slot}')"
        );
        return Err(settings.refuse(reason).into());
    }

    // A table may get its generated column or its full identity later, so the option is always set.
    let mut options = "publish_via_partition_root".to_owned();
    if catalog.counts_generated {
        options += &format!(", {WITH_GENERATED}");
    }
    Ok(format!("CREATE PUBLICATION {} FOR TABLE {tables} WITH ({options})", quote(name)))
}
