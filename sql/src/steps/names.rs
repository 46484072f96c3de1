//! The text of an expression, for messages and as the name of stored state. It must stay the same in all versions.

use super::Planner;
use super::columns::id_of;
use crate::calc::intervals::millis_of;
use crate::functions::ambient;
use crate::functions::markers::IS_SINGLE;
use crate::functions::typed::Typed;
use crate::row::text::{self, Style};
use crate::row::{Value, types};
use datafusion_common::ScalarValue;
use datafusion_expr::{Case, Expr, Operator};
use sha2::{Digest, Sha256};

/// A longer name ends in a hash instead.
const MAX_NAME_CHARS: usize = 400;

impl Planner<'_> {
    pub(super) fn name_of(&self, expr: &Expr) -> String {
        let name = self.full_name(self.before_rounding(expr));
        if name.len() <= MAX_NAME_CHARS {
            name
        } else {
            format!("{name:.MAX_NAME_CHARS$}..{:.16}", hex::encode(Sha256::digest(&name)))
        }
    }

    pub(super) fn names_of(&self, exprs: &[Expr]) -> String {
        exprs.iter().map(|expr| self.name_of(expr)).collect::<Vec<_>>().join(", ")
    }

    fn operand(&self, expr: &Expr) -> String {
        let name = self.name_of(expr);
        match self.before_rounding(expr) {
            Expr::Column(_) if !name.contains(' ') => name,
            Expr::Literal(..) | Expr::ScalarFunction(_) | Expr::Cast(_) | Expr::Case(_) => name,
            _ => format!("({name})"),
        }
    }

    fn full_name(&self, expr: &Expr) -> String {
        let not = |negated: bool| if negated { "NOT " } else { "" };
        match expr {
            Expr::Column(column) => self.columns[id_of(column)].name.clone(),
            Expr::Literal(..) if let Some(millis) = millis_of(expr) => {
                format!("INTERVAL '{millis}' MILLISECOND")
            }
            Expr::Literal(value, _) => literal(value),
            Expr::BinaryExpr(operation) => format!(
                "{} {} {}",
                self.operand(&operation.left),
                symbol(operation.op),
                self.operand(&operation.right)
            ),
            Expr::Negative(value) => format!("-{}", self.operand(value)),
            Expr::Not(value) => format!("NOT {}", self.operand(value)),
            Expr::IsNull(value) => format!("{} IS NULL", self.operand(value)),
            Expr::IsNotNull(value) => format!("{} IS NOT NULL", self.operand(value)),
            Expr::IsTrue(value) => format!("{} IS TRUE", self.operand(value)),
            Expr::IsFalse(value) => format!("{} IS FALSE", self.operand(value)),
            Expr::IsNotTrue(value) => format!("{} IS NOT TRUE", self.operand(value)),
            Expr::IsNotFalse(value) => format!("{} IS NOT FALSE", self.operand(value)),
            Expr::Cast(cast) => format!(
                "CAST({} AS {})",
                self.name_of(&cast.expr),
                types::name(cast.field.data_type())
            ),
            Expr::Between(range) => {
                let [value, low, high] =
                    [&range.expr, &range.low, &range.high].map(|part| self.operand(part));
                format!("{value} {}BETWEEN {low} AND {high}", not(range.negated))
            }
            Expr::InList(list) => format!(
                "{} {}IN ({})",
                self.operand(&list.expr),
                not(list.negated),
                self.names_of(&list.list)
            ),
            Expr::Case(case) => self.name_of_case(case),
            Expr::ScalarFunction(call) => match (call.name(), &call.args[..]) {
                ("field", [row, Expr::Literal(ScalarValue::Utf8(Some(field)), _)]) => {
                    format!("{}.{field}", self.operand(row))
                }
                ("cast", [value, Expr::Literal(ScalarValue::Utf8(Some(target)), _)]) => {
                    format!("CAST({} AS {target})", self.name_of(value))
                }
                // Its place would change with an edit, too.
                (IS_SINGLE, [.., count]) => format!("{} = 1", self.name_of(count)),
                // The number of the call would change with each edit before it.
                (name, [_, arguments @ ..]) if ambient::FUNCTIONS.contains(&name) => {
                    format!("{}({})", &name[1..], self.names_of(arguments))
                }
                (name, arguments) => {
                    format!("{}({})", name.trim_start_matches('$'), self.names_of(arguments))
                }
            },
            // The compiler refuses all others.
            _ => String::new(),
        }
    }

    fn name_of_case(&self, case: &Case) -> String {
        let subject = case.expr.iter().map(|subject| self.name_of(subject));
        let branches = case.when_then_expr.iter().map(|(condition, result)| {
            format!("WHEN {} THEN {}", self.name_of(condition), self.name_of(result))
        });
        let otherwise =
            case.else_expr.iter().map(|result| format!("ELSE {}", self.name_of(result)));
        format!(
            "CASE {} END",
            subject.chain(branches).chain(otherwise).collect::<Vec<_>>().join(" ")
        )
    }
}

fn literal(value: &ScalarValue) -> String {
    let typed = Typed::literal(value);
    match (value, typed.value().unwrap_or_default()) {
        (ScalarValue::IntervalMonthDayNano(Some(span)), _) => {
            format!("INTERVAL '{}' MONTH", span.months)
        }
        (_, Value::Text(text)) => format!("'{}'", text.replace('\'', "''")),
        (_, other) => text::show(&other, &typed.data_type, Style::Output),
    }
}

fn symbol(operator: Operator) -> &'static str {
    match operator {
        Operator::Eq => "=",
        Operator::NotEq => "<>",
        Operator::Lt => "<",
        Operator::LtEq => "<=",
        Operator::Gt => ">",
        Operator::GtEq => ">=",
        Operator::Plus => "+",
        Operator::Minus => "-",
        Operator::Multiply => "*",
        Operator::Divide => "/",
        Operator::Modulo => "%",
        Operator::And => "AND",
        Operator::Or => "OR",
        Operator::IsDistinctFrom => "IS DISTINCT FROM",
        Operator::IsNotDistinctFrom => "IS NOT DISTINCT FROM",
        _ => unreachable!("the parser refuses other operators"),
    }
}
