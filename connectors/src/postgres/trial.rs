//! Tries rows in their table before a checkpoint holds them, because no later program could leave them out.
//!
//! The trial executes the statements of the commit in a transaction that is rolled back. So the table applies all of
//! its rules, which no copy of it would have: constraints, triggers, policies and partitions.

use super::connection::Session;
use super::epoch::{Epoch, STATEMENT_ROWS};
use super::failure::{
    Failure, RejectedRow, Rejection, concerns_row, concerns_value, is_transient, lacks_reference,
};
use super::statements::{REFERS, quote_table, takes};
use super::table::Column;
use postgres::types::{ToSql, Type};

/// The most bytes of earlier epochs that a trial repeats. Otherwise trials would grow for as long as checkpoints fail.
const MAX_EARLIER_BYTES: usize = 64 << 20;

/// Tells triggers that their transaction is rolled back.
const ANNOUNCE_TRIAL: &str = "SET LOCAL tidegate.trial = 'on'";

/// Tries the rows of an epoch. They may depend on `earlier` epochs of the subtask, which are not committed yet.
/// `others` are the tables that other sinks and subtasks of the job write.
pub(super) fn try_rows(
    session: &mut Session,
    earlier: &[Epoch],
    epoch: &Epoch,
    others: &[String],
) -> Result<(), Failure> {
    let bytes: usize = earlier.iter().map(|epoch| epoch.bytes).sum();
    let earlier = if bytes > MAX_EARLIER_BYTES { &[] } else { earlier };

    let tried = insert_all(session, earlier, epoch).and_then(|()| {
        // Rules that are deferred apply here.
        Ok(session.client()?.batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")?)
    });

    match tried.map_err(|failure| examine(session, failure, earlier, epoch, others)) {
        // The missing row may be part of the same checkpoint, but all other rules apply.
        Err(Failure::Waiting(_)) => {
            try_apart(session, epoch).map_err(|failure| examine(session, failure, &[], epoch, &[]))
        }
        tried => tried,
    }
}

/// Tries the statements one by one, without foreign keys. The server checks those after all rows of a statement.
fn try_apart(session: &mut Session, epoch: &Epoch) -> Result<(), Failure> {
    session.begin(ANNOUNCE_TRIAL)?;
    session.client()?.batch_execute("SAVEPOINT part")?;

    for begin in (0..epoch.count()).step_by(STATEMENT_ROWS) {
        let end = (begin + STATEMENT_ROWS).min(epoch.count());
        let next = match epoch.insert(session, begin..end) {
            Err(Failure::Database(error)) if lacks_reference(&error) => "ROLLBACK TO part",
            inserted => inserted.map(|()| "RELEASE part; SAVEPOINT part")?,
        };
        session.client()?.batch_execute(next)?;
    }

    Ok(session.client()?.batch_execute("ROLLBACK")?)
}

fn insert_all(session: &mut Session, earlier: &[Epoch], epoch: &Epoch) -> Result<(), Failure> {
    session.begin(ANNOUNCE_TRIAL)?;
    for epoch in earlier.iter().chain([epoch]) {
        epoch.insert(session, 0..epoch.count())?;
    }
    Ok(())
}

/// Finds out why the transaction with the rows of an epoch has failed. Ends the transaction.
pub(super) fn examine(
    session: &mut Session,
    failure: Failure,
    earlier: &[Epoch],
    epoch: &Epoch,
    others: &[String],
) -> Failure {
    let error = match failure {
        Failure::Database(error) if !is_transient(&error) && concerns_row(&error) => error,
        failure => return failure,
    };

    let has_detail = error.as_db_error().is_some_and(|error| error.detail().is_some());
    let mut rejection =
        Rejection { error, row: None, is_held: false, is_change: epoch.rules.is_some() };
    // If the connection fails now, the rejection is still right.
    if session.client().and_then(|client| Ok(client.batch_execute("ROLLBACK")?)).is_err() {
        return Failure::Rejected(rejection);
    }

    if lacks_reference(&rejection.error) && refers_to(session, epoch, others).unwrap_or(false) {
        return Failure::Waiting(rejection);
    }
    if !has_detail || concerns_value(&rejection.error) {
        rejection.row = find_row(session, earlier, epoch).unwrap_or_default();
    }
    Failure::Rejected(rejection)
}

/// Returns `true` if a foreign key connects the epoch's table with one of these.
fn refers_to(session: &mut Session, epoch: &Epoch, others: &[String]) -> Result<bool, Failure> {
    if others.is_empty() {
        return Ok(false);
    }

    let others: Vec<String> = others.iter().map(|name| quote_table(name)).collect();
    let table = quote_table(&epoch.target.table);
    let parameters: [(&(dyn ToSql + Sync), Type); 2] =
        [(&table, Type::TEXT), (&others, Type::TEXT_ARRAY)];
    Ok(session.client()?.query_typed_one(REFERS, &parameters)?.get(0))
}

/// Finds the first row that the table rejects, by halves, and the column with a bad value. `None` if the table takes
/// each row by itself.
fn find_row(
    session: &mut Session,
    earlier: &[Epoch],
    epoch: &Epoch,
) -> Result<Option<RejectedRow>, Failure> {
    session.begin(ANNOUNCE_TRIAL)?;
    for epoch in earlier {
        epoch.insert(session, 0..epoch.count())?;
    }

    // The table takes the rows before `good`, and rejects one of those before `bad`.
    let (mut good, mut bad) = (0, epoch.count());
    let mut found = None;
    while good < bad {
        let middle = good + (bad - good).div_ceil(2);
        session.client()?.batch_execute("SAVEPOINT half")?;
        match epoch.insert(session, good..middle) {
            Ok(()) => good = middle,
            // Foreign keys come last, so the rows violate no other rule.
            Err(Failure::Database(error)) if lacks_reference(&error) => {
                session.client()?.batch_execute("ROLLBACK TO half")?;
                good = middle;
            }
            Err(Failure::Database(error)) if !is_transient(&error) => {
                session.client()?.batch_execute("ROLLBACK TO half")?;
                if middle - good == 1 {
                    let columns = session.columns(&epoch.target)?;
                    found = Some(RejectedRow {
                        text: epoch.show(&columns, good),
                        column: find_column(session, &columns, epoch, good)?,
                    });
                    break;
                }
                bad = middle;
            }
            Err(failure) => return Err(failure),
        }
    }

    session.client()?.batch_execute("ROLLBACK")?;
    Ok(found)
}

/// Finds the first column whose type rejects the value of a row. Needs the savepoint `half`.
fn find_column(
    session: &mut Session,
    columns: &[Column],
    epoch: &Epoch,
    row: usize,
) -> Result<Option<String>, Failure> {
    for (column, value) in columns.iter().zip(epoch.row(columns.len(), row)) {
        let Some(text) = value.to_text(column.kind) else {
            continue;
        };

        let parameter: [(&(dyn ToSql + Sync), Type); 1] = [(&text, Type::TEXT)];
        let taken = session.client()?.query_typed_one(&takes(column), &parameter);
        let is_bad = match taken {
            Ok(taken) => !taken.get::<_, bool>(0),
            Err(error) if is_transient(&error) => return Err(error.into()),
            Err(_) => true,
        };

        session.client()?.batch_execute("ROLLBACK TO half")?;
        if is_bad {
            return Ok(Some(column.name.clone()));
        }
    }
    Ok(None)
}
