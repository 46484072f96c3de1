//! Links in documents lead to a file of the checkout, and to a heading in it.

use super::checkout::Checkout;

/// Returns the lines outside of code blocks, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut is_code = false;
    text.lines().zip(1..).filter(move |(line, _)| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns the anchor that GitHub gives to a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
    Some(
        title.replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', ""),
    )
}

/// Returns the path in the checkout that a page means with a relative path.
fn resolve(page: &str, relative: &str) -> Option<String> {
    let mut path: Vec<&str> = page.split('/').collect();
    if !relative.is_empty() {
        path.pop();
    }

    for name in relative.split_terminator('/') {
        if name == ".." {
            path.pop()?;
        } else {
            path.push(name);
        }
    }
    Some(path.join("/"))
}

fn exists(checkout: &Checkout, page: &str, link: &str) -> bool {
    let (relative, heading) = link.split_once('#').unwrap_or((link, ""));
    let Some(path) = resolve(page, relative) else { return false };

    let folder = format!("{path}/");
    let target =
        checkout.files.iter().find(|file| file.path == path || file.path.starts_with(&folder));
    target.is_some_and(|file| {
        heading.is_empty()
            || prose(&file.text).any(|(line, _)| anchor(line).as_deref() == Some(heading))
    })
}

/// Complains about links that lead nowhere.
pub fn links_resolve(checkout: &Checkout) -> Vec<String> {
    let mut complaints = Vec::new();

    for page in checkout.documents() {
        for (line, number) in prose(&page.text) {
            for (link, _) in line.split("](").skip(1).filter_map(|rest| rest.split_once(')')) {
                if !link.contains("://") && !exists(checkout, &page.path, link) {
                    complaints.push(format!("{}:{number}: {link} not found", page.path));
                }
            }
        }
    }
    complaints
}

/// Complains about pages of the manual that its book would leave out.
pub fn pages_are_in_the_summary(checkout: &Checkout) -> Vec<String> {
    let summary = checkout.documents().find(|file| file.path == "docs/SUMMARY.md");
    let summary = summary.map_or("", |file| &file.text);

    checkout
        .documents()
        .filter_map(|file| file.path.strip_prefix("docs/"))
        .filter(|page| *page != "SUMMARY.md" && !summary.contains(&format!("]({page})")))
        .map(|page| format!("docs/{page}: add it to docs/SUMMARY.md"))
        .collect()
}
