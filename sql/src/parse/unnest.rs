//! Puts each `UNNEST` into parentheses with all tables before it, so that it is planned with their columns at hand.

use datafusion_sql::sqlparser::ast::{
    Join, JoinConstraint, JoinOperator, TableFactor, TableWithJoins,
};

pub fn is_unnest(relation: &TableFactor) -> bool {
    matches!(relation, TableFactor::Table { name, args: Some(_), .. } if name.to_string().eq_ignore_ascii_case("UNNEST"))
}

pub fn group(from: &mut Vec<TableWithJoins>) {
    for item in std::mem::take(from) {
        if !is_unnest(&item.relation) && !item.joins.iter().any(|join| is_unnest(&join.relation)) {
            from.push(item);
            continue;
        }

        let mut earlier = from.drain(..).map(in_parentheses).chain([item.relation]);
        let relation = earlier.next().expect("it has the item's own");
        let joins = earlier.map(cross_join).chain(item.joins);

        let grouped = joins.fold(TableWithJoins { relation, joins: Vec::new() }, |left, join| {
            let relation = in_parentheses(TableWithJoins { joins: vec![join], ..left });
            TableWithJoins { relation, joins: Vec::new() }
        });
        from.push(grouped);
    }
}

fn in_parentheses(tables: TableWithJoins) -> TableFactor {
    TableFactor::NestedJoin { table_with_joins: Box::new(tables), alias: None }
}

fn cross_join(relation: TableFactor) -> Join {
    Join { relation, global: false, join_operator: JoinOperator::CrossJoin(JoinConstraint::None) }
}
