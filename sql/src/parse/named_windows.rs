//! Replaces the names from a `WINDOW` clause with their definitions. The planner would ignore one that is extended.

use datafusion_sql::sqlparser::ast::{
    Expr, Function, NamedWindowDefinition, NamedWindowExpr, Select, WindowSpec, WindowType,
    visit_expressions_mut,
};
use std::collections::HashMap;
use std::ops::ControlFlow;

type Windows = HashMap<String, WindowSpec>;

/// Leaves the names that it can't replace, which are refused later.
pub fn expand(select: &mut Select) {
    let mut windows = Windows::new();
    for NamedWindowDefinition(name, definition) in std::mem::take(&mut select.named_window) {
        let written = match definition {
            NamedWindowExpr::NamedWindow(other) => WindowType::NamedWindow(other),
            NamedWindowExpr::WindowSpec(window) => WindowType::WindowSpec(window),
        };
        windows.extend(resolve(&written, &windows).map(|window| (name.value, window)));
    }

    let mut replace = |expr: &mut Expr| {
        if let Expr::Function(Function { over: Some(over), .. }) = expr
            && let Some(window) = resolve(over, &windows)
        {
            *over = WindowType::WindowSpec(window);
        }
        ControlFlow::<()>::Continue(())
    };
    _ = visit_expressions_mut(&mut select.projection, &mut replace);
    _ = visit_expressions_mut(&mut select.qualify, &mut replace);
}

fn resolve(written: &WindowType, windows: &Windows) -> Option<WindowSpec> {
    let own = match written {
        WindowType::NamedWindow(name) => return windows.get(&name.value).cloned(),
        WindowType::WindowSpec(own) => own.clone(),
    };
    let Some(name) = &own.window_name else { return Some(own) };

    let mut base = windows.get(&name.value)?.clone();
    let only_adds =
        own.partition_by.is_empty() && (own.order_by.is_empty() || base.order_by.is_empty());
    base.order_by.extend(own.order_by);
    base.window_frame = own.window_frame.or(base.window_frame);
    only_adds.then_some(base)
}
