//! Turns both of Flink's notations for windows into calls of markers, which the steps recognise.
//!
//! A marker has the arguments `('tumble', time, interval.., column of PARTITION BY..)`.

use super::dialect::Flink;
use super::nodes::{alias, arguments_of, call, name_of, text, values_of};
use super::position;
use crate::functions::markers::WINDOW_BOUNDS;
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::ast::{
    Expr, Function, FunctionArg, Ident, ObjectName, SelectItem, SetExpr, Spanned, TableAlias,
    TableFactor,
};
use datafusion_sql::sqlparser::parser::Parser;

pub const KINDS: [&str; 4] = ["tumble", "hop", "cumulate", "session"];
/// The names of arguments, in the order that all kinds have.
const PARAMETERS: [&str; 7] = ["DATA", "TIMECOL", "SLIDE", "STEP", "SIZE", "GAP", "OFFSET"];

fn marker(bound: &str, kind: &str, arguments: &[Expr]) -> Expr {
    call(bound, [&[text(kind)], arguments].concat())
}

/// Returns the keys for `GROUP BY TUMBLE(..)`, or else the key itself.
pub fn group_keys(key: Expr) -> Vec<Expr> {
    match &key {
        Expr::Function(function) if KINDS.contains(&&*name_of(function)) => WINDOW_BOUNDS
            .map(|bound| marker(bound, &name_of(function), &values_of(arguments_of(function))))
            .into(),
        Expr::Tuple(keys) => keys.iter().cloned().flat_map(group_keys).collect(),
        _ => vec![key],
    }
}

/// Returns the marker for a call such as `TUMBLE_START(..)`.
pub fn bound(function: &Function) -> Option<Expr> {
    let name = name_of(function);
    let (kind, bound) = name.split_once('_').filter(|(kind, _)| KINDS.contains(kind))?;
    if bound == "proctime" {
        return Some(call(bound, Vec::new()));
    }
    let index = ["start", "end", "rowtime"].iter().position(|known| *known == bound)?;
    Some(marker(WINDOW_BOUNDS[index], kind, &values_of(arguments_of(function))))
}

/// Returns a subquery for `TUMBLE(TABLE t, DESCRIPTOR(time), ..)`: all columns of `t`, and the markers.
pub fn table(
    name: &ObjectName,
    arguments: &[FunctionArg],
    outer_alias: Option<TableAlias>,
) -> PlanResult<TableFactor> {
    let kind = name.to_string().to_lowercase();
    let place = position(name.span());
    if !KINDS.contains(&&*kind) {
        refuse!(at: place, "unknown table function '{name}'; expected TUMBLE, HOP, CUMULATE or SESSION, or a file as in FROM 'flights.csv'");
    }

    let values = in_order(arguments);
    let (input, time, intervals) = match &values[..] {
        [input @ (Expr::Tuple(_) | Expr::Subquery(_)), Expr::Function(time), intervals @ ..]
            if name_of(time) == "descriptor" && arguments_of(time).len() == 1 =>
        {
            (input, values_of(arguments_of(time)), intervals)
        }
        _ => {
            refuse!(at: place, "invalid arguments of {name}; write {name}(TABLE name, DESCRIPTOR(time_column), INTERVAL '1' HOUR)")
        }
    };

    let mut subquery =
        Parser::new(&Flink::new(0, None)).try_with_sql("SELECT * FROM input")?.parse_query()?;
    let SetExpr::Select(select) = &mut *subquery.body else { unreachable!("the text is a SELECT") };
    let mut arguments = [&time, intervals].concat();

    match (input, &mut select.from[0].relation) {
        (Expr::Tuple(names), TableFactor::Table { name, .. })
            if let [Expr::CompoundIdentifier(table), partition @ ..] = &names[..] =>
        {
            *name = table.clone().into();
            arguments.extend_from_slice(partition);
        }
        (Expr::Subquery(query), relation) => {
            *relation = TableFactor::Derived {
                lateral: false,
                subquery: query.clone(),
                alias: Some(alias(Ident::new("$input"))),
                sample: None,
            };
        }
        _ => refuse!(at: place, "the first argument of {name} must be TABLE and a name"),
    }

    for bound in WINDOW_BOUNDS {
        select.projection.push(SelectItem::ExprWithAlias {
            expr: marker(bound, &kind, &arguments),
            alias: Ident::new(&bound[1..]),
        });
    }
    Ok(TableFactor::Derived { lateral: false, subquery, alias: outer_alias, sample: None })
}

fn in_order(arguments: &[FunctionArg]) -> Vec<Expr> {
    let mut arguments = arguments.to_vec();
    arguments.sort_by_key(|argument| match argument {
        FunctionArg::Named { name, .. } => {
            PARAMETERS.iter().position(|known| name.value.eq_ignore_ascii_case(known))
        }
        _ => None,
    });
    values_of(&arguments)
}
