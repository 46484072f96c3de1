//! Puts the planner's errors into our words. Its own may contain whole plans, and Arrow's names of types.

use crate::functions::markers::ONE_COLUMN;
use crate::problem::{Position, Problem};
use datafusion_common::{Column, DataFusionError, SchemaError};

/// Words in a message of the planner, the word of the query that it is about, and what we say instead.
const TRANSLATIONS: [(&str, &str, &str); 16] = [
    (
        "number of columns",
        "UNION",
        "the queries of a UNION, INTERSECT or EXCEPT have different numbers of columns",
    ),
    ("Too many columns", "SELECT", ONE_COLUMN),
    (
        "OuterReferenceColumn",
        "SELECT",
        "a subquery can't use a field of an outer ROW; select that field as a column first",
    ),
    ("non-boolean predicate", "WHERE", "expected a condition; compare the value with something"),
    ("not allowed in the WHERE", "WHERE", "WHERE can't contain an aggregate; use HAVING"),
    ("HAVING clause references", "HAVING", "HAVING needs a GROUP BY or an aggregate; use WHERE"),
    ("unique expression names", "SELECT", "two columns have the same name; rename one with AS"),
    (
        "For SELECT DISTINCT",
        "ORDER",
        "after SELECT DISTINCT, ORDER BY can use only the selected columns",
    ),
    ("with no tables", "*", "SELECT * needs a FROM"),
    (
        "Invalid qualifier",
        "*",
        "the table before .* is not in FROM; for a ROW, name each field, as in r.a, r.b",
    ),
    (
        "column with position",
        "GROUP",
        "GROUP BY has a number that is not the position of a selected column",
    ),
    ("Order by", "ORDER", "ORDER BY has a number that is not the position of a selected column"),
    (
        "nterval",
        "INTERVAL",
        "invalid INTERVAL: expected a number and one unit, as in INTERVAL '5' MINUTE; add a multiple to a time, as in t + n * INTERVAL '1' MINUTE",
    ),
    ("Inconsistent data", "VALUES", "the rows of VALUES differ in their lengths or types"),
    ("column alias", "AS", "the alias has another number of columns than its table"),
    ("coerc", "", "the types of two values don't fit together; convert one with CAST"),
];

impl From<Problem> for DataFusionError {
    fn from(problem: Problem) -> Self {
        DataFusionError::External(Box::new(problem))
    }
}

impl From<DataFusionError> for Problem {
    fn from(error: DataFusionError) -> Self {
        let first = error.iter().next().unwrap_or(&error);
        let start =
            first.diagnostic().and_then(|diagnostic| diagnostic.span).map(|span| span.start);

        let problem = match first.find_root() {
            DataFusionError::External(cause)
                if let Some(problem) = cause.downcast_ref::<Problem>() =>
            {
                problem.clone()
            }
            DataFusionError::SchemaError(error, _) => of_names(error),
            other => of_message(&other.message()),
        };
        problem.at(start.map(|start| Position { line: start.line, column: start.column }))
    }
}

fn of_names(error: &SchemaError) -> Problem {
    match error {
        SchemaError::FieldNotFound { field, valid_fields } => {
            let show = |column: &Column| match &column.relation {
                Some(table) if field.relation.is_some() && !table.table().starts_with('$') => {
                    column.flat_name()
                }
                _ => column.name.clone(),
            };
            let known = valid_fields.iter().map(show).filter(|name| !name.contains(['(', '$']));
            let mut problem = Problem::unknown(
                "column",
                &show(field),
                std::collections::BTreeSet::from_iter(known),
            );
            problem.word = Some(field.name.clone());
            problem
        }
        SchemaError::AmbiguousReference { field } => Problem::new(format_args!(
            "several columns are named '{}'; put its table before it, or rename one with AS",
            field.name
        ))
        .near(&field.name),
        SchemaError::DuplicateQualifiedField { qualifier, .. } => Problem::new(format_args!(
            "the table '{qualifier}' is in FROM twice; name each with AS"
        ))
        .near(qualifier.table()),
        SchemaError::DuplicateUnqualifiedField { .. } => {
            Problem::new("two columns or aggregates look alike; name them apart in a subquery")
        }
    }
}

fn of_message(message: &str) -> Problem {
    if let Some((start, _)) = message.split_once("\" must appear in the GROUP BY") {
        let name = start.rsplit(['.', '"']).next().unwrap_or_default();
        return Problem::new(format_args!(
            "'{name}' is not in GROUP BY; add it there, or use an aggregate such as max({name})"
        ))
        .near(name);
    }

    tracing::debug!("the planner has refused the query: {message}");
    match TRANSLATIONS.iter().find(|(words, ..)| message.contains(words)) {
        Some((_, word, translation)) => Problem::new(translation).near(word),
        None => Problem::new(
            "this form of query is not supported; the manual's page on queries has those that are",
        ),
    }
}
