//! Doc comments open with a verb or a noun phrase, so that a reader learns at once what an item does or is.

use super::checkout::Checkout;

/// Words that begin a dependent clause, which says nothing before its end.
const CLAUSES: &[&str] = &[
    "What", "Whatever", "Whether", "Who", "Whose", "Whom", "Whoever", "Where", "Wherever", "When",
    "Whenever", "Which", "Why", "How", "As", "Of", "Those", "So many", "So much", "So long",
    "So far", "The same",
];

/// Complains about doc comments that open with a dependent clause. A question is not one.
pub fn docs_open_plainly(checkout: &Checkout) -> Vec<String> {
    let mut complaints = Vec::new();
    for file in checkout.sources() {
        let mut opened = false;
        for (number, line) in file.text.lines().enumerate() {
            let line = line.trim();
            let doc = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            let Some(doc) = doc.map(str::trim) else {
                opened = false;
                continue;
            };
            if doc.contains('?') {
                opened = true;
            }
            if doc.is_empty() || std::mem::replace(&mut opened, true) {
                continue;
            }
            let opens = |clause: &&&str| {
                let rest = doc.strip_prefix(**clause);
                rest.is_some_and(|rest| !rest.starts_with(|c: char| c.is_alphanumeric()))
            };
            if let Some(clause) = CLAUSES.iter().find(opens) {
                complaints.push(format!(
                    "{}:{}: the comment opens with '{clause}'; open it with a verb, such as \"Returns\", or with a noun",
                    file.path,
                    number + 1
                ));
            }
        }
    }
    complaints
}
