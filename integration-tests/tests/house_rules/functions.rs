//! Functions fit on a screen, so that a reader sees the whole of one at once.

use super::checkout::Checkout;
use super::code::{code_of, count_lines};

/// The most lines of code in a function, from its name to its closing brace.
const MAX_LINES: usize = 70;

/// A function in a text that has neither comments nor strings.
struct Function<'a> {
    name: &'a str,
    /// The line of its name, counted from 1.
    line: usize,
    lines: usize,
}

/// Returns the functions that have a body, those inside of others too.
fn functions(code: &str) -> impl Iterator<Item = Function<'_>> {
    let names = code.match_indices("fn ").filter(|(at, _)| {
        let before = code[..*at].chars().next_back();
        before.is_none_or(|c| c.is_whitespace() || c == '(')
    });
    names.filter_map(|(at, keyword)| {
        let declared = &code[at + keyword.len()..];
        let name = declared.split(|c: char| !c.is_alphanumeric() && c != '_').next()?;
        let length = body_end(declared)?;
        (!name.is_empty()).then(|| Function {
            name,
            line: code[..at].matches('\n').count() + 1,
            lines: count_lines(&declared[..=length]),
        })
    })
}

/// Returns the position of the brace that closes the first body, or `None` for a declaration without one.
fn body_end(declared: &str) -> Option<usize> {
    let (mut braces, mut brackets) = (0, 0);
    for (at, c) in declared.char_indices() {
        match c {
            '(' | '[' => brackets += 1,
            ')' | ']' => brackets -= 1,
            '{' => braces += 1,
            '}' if braces == 1 && brackets == 0 => return Some(at),
            '}' => braces -= 1,
            ';' if braces == 0 && brackets == 0 => return None,
            _ => {}
        }
    }
    None
}

/// Complains about functions that are too long.
pub fn functions_fit_a_screen(checkout: &Checkout) -> Vec<String> {
    let mut complaints = Vec::new();
    for file in checkout.sources() {
        let code = code_of(&file.text);
        for Function { name, line, lines } in functions(&code).filter(|f| f.lines > MAX_LINES) {
            complaints.push(format!(
                "{}:{line}: `{name}` has {lines} lines of code: split it, so that each part has at most {MAX_LINES} and a name that \
                 says what it does",
                file.path
            ));
        }
    }
    complaints
}

#[test]
fn functions_are_measured_with_what_is_inside_of_them() {
    let text = "fn a(x: [u8; 2]) -> u8 {\n    let f = |y| { y };\n    f(1)\n}\n\ntrait T {\n    fn b(&self);\n    fn c(&self) {}\n}\n\
                static F: fn(u8) -> u8 = a;\n";
    let found: Vec<_> = functions(text).map(|f| (f.name, f.line, f.lines)).collect();
    assert_eq!(found, [("a", 1, 4), ("c", 8, 1)]);
}

#[test]
fn blank_lines_and_comments_cost_nothing() {
    let code = code_of("fn a() {\n    b();\n\n    // The reason.\n    c();\n}\n");
    assert_eq!(functions(&code).next().unwrap().lines, 4);
}
