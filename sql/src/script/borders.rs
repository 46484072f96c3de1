//! Finds the places at which a script asks for a new job, and the statements of each such job.

use crate::parse::{Command, DML_SYNC, Purpose, Statement};
use crate::problem::Problem;

/// The number of the statements before a job.
pub type Border = usize;

/// Returns the indexes of the statements that need a job.
fn queries(statements: &[Statement]) -> Vec<usize> {
    (0..statements.len()).filter(|index| statements[*index].purpose().runs()).collect()
}

/// Returns the borders by which each `SELECT` is a job, and so are the `INSERT`s between two of them.
pub fn around_selects(statements: &[Statement]) -> Vec<Border> {
    let selects = |index: &usize| statements[*index].purpose() == Purpose::Selects;
    let queries = queries(statements);
    queries.windows(2).filter(|pair| pair.iter().any(selects)).map(|pair| pair[0] + 1).collect()
}

/// Returns the borders after the queries for which `table.dml-sync` is set. A statement set counts as one query.
pub fn of_sync(statements: &[Statement]) -> Vec<Border> {
    let last_query = queries(statements).pop().unwrap_or(0);
    let mut borders = Vec::new();
    let (mut is_sync, mut is_in_set, mut has_query) = (false, false, false);

    for (index, statement) in statements[..last_query].iter().enumerate() {
        is_sync = sync_after(statement).unwrap_or(is_sync);
        is_in_set = statement.opens_set() || is_in_set && !statement.closes_set();
        has_query |= statement.purpose().runs();

        if !is_in_set && std::mem::take(&mut has_query) && is_sync {
            borders.push(index + 1);
        }
    }
    borders
}

/// Returns the value that a statement gives `table.dml-sync`, if any.
fn sync_after(statement: &Statement) -> Option<bool> {
    match (statement.purpose() == Purpose::Sets).then(|| statement.parse(None).ok())?? {
        Command::Set(mut setting) if setting.name == DML_SYNC => {
            Some(setting.expand().and_then(|_| setting.flag()).unwrap_or(false))
        }
        Command::Reset(name) if name.as_ref().is_none_or(|name| name == DML_SYNC) => Some(false),
        _ => None,
    }
}

/// Returns the warning that the query after a border runs together with the earlier ones.
pub fn warning_at(statements: &[Statement], border: Border, reason: &str) -> String {
    let warning = Problem::new(format_args!(
        "despite '{DML_SYNC}', this statement runs in one job with earlier ones: {reason}"
    ));
    let query = statements[border..].iter().find(|statement| statement.purpose().runs());
    query.unwrap_or(&statements[border]).locate(warning).to_string()
}

/// Returns the statements of each job, after the declarations of the earlier ones.
pub fn split_at(statements: &[Statement], borders: &[Border]) -> Vec<Vec<Statement>> {
    let starts = std::iter::once(0).chain(borders.iter().copied());
    let ends = borders.iter().copied().chain([statements.len()]);
    let job = |(start, end)| {
        let earlier = statements[..start].iter().filter_map(Statement::for_later_jobs);
        earlier.chain(statements[start..end].iter().cloned()).collect()
    };
    starts.zip(ends).map(job).collect()
}
