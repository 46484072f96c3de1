//! Makes nodes of the syntax tree. They have no position, which tells them from those that the user wrote.

use datafusion_sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident,
    TableAlias, UnaryOperator, Value, Visit, Visitor,
};
use std::ops::ControlFlow;

pub fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let args = arguments.into_iter().map(argument).collect();
    Expr::Function(Function {
        name: Ident::new(name).into(),
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

pub fn argument(value: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
}

pub fn text(content: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(content.to_owned()))
}

pub fn number(value: u64) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

pub fn not_if(negated: bool, condition: Expr) -> Expr {
    if negated {
        Expr::UnaryOp { op: UnaryOperator::Not, expr: condition.into() }
    } else {
        condition
    }
}

pub fn alias(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

/// Returns the name of a function in lower case.
pub fn name_of(function: &Function) -> String {
    function.name.to_string().trim_matches('`').to_lowercase()
}

pub fn arguments_of(function: &Function) -> &[FunctionArg] {
    match &function.args {
        FunctionArguments::List(list) => &list.args,
        _ => &[],
    }
}

/// Returns the values of arguments, without their names.
pub fn values_of(arguments: &[FunctionArg]) -> Vec<Expr> {
    let values = arguments.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
        | FunctionArg::Named { arg: FunctionArgExpr::Expr(value), .. } => Some(value),
        _ => None,
    });
    values.cloned().collect()
}

/// Returns the most expressions inside of each other.
pub fn depth_of(node: &impl Visit) -> usize {
    let mut depth = Depth::default();
    _ = node.visit(&mut depth);
    depth.greatest
}

#[derive(Default)]
struct Depth {
    present: usize,
    greatest: usize,
}

impl Visitor for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.present += 1;
        self.greatest = self.greatest.max(self.present);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.present -= 1;
        ControlFlow::Continue(())
    }
}
