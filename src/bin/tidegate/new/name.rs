//! Checks the name of a new crate as cargo does, before any file is written.

/// Words that can't name a crate, because they are keywords of Rust's 2024 edition.
const KEYWORDS: &[&str] = &[
    "Self", "abstract", "as", "async", "await", "become", "box", "break", "const", "continue",
    "crate", "do", "dyn", "else", "enum", "extern", "false", "final", "fn", "for", "if", "impl",
    "in", "let", "loop", "macro", "match", "mod", "move", "mut", "override", "priv", "pub", "ref",
    "return", "self", "static", "struct", "super", "trait", "true", "try", "type", "typeof",
    "unsafe", "unsized", "use", "virtual", "where", "while", "yield", "_",
];

/// Crates of Rust itself, and those of which the new crate needs another one with the same name.
const CRATES: &[&str] = &[
    "alloc",
    "core",
    "jiff",
    "proc-macro",
    "proc_macro",
    "serde",
    "std",
    "test",
    "tidegate",
    "tidegate-actors",
    "tidegate-cluster",
    "tidegate-connectors",
    "tidegate-engine",
    "tidegate-object-storage",
    "tidegate-stores",
];

/// Folders in which cargo puts build output beside the program.
const BUILD_FOLDERS: &[&str] = &["build", "deps", "examples", "incremental"];

/// Returns an error if cargo or the compiler would reject a crate of this name.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let Some(reason) = find_fault(name) else {
        return Ok(());
    };

    let words: Vec<&str> =
        name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let mut valid = words.join("-");
    if find_fault(&valid).is_some() {
        valid = format!("job-{valid}");
    }

    Err(format!(
        "invalid crate name '{name}': {reason}; choose another one, such as {}",
        valid.trim_end_matches('-')
    ))
}

fn find_fault(name: &str) -> Option<&'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if !name.chars().all(is_allowed) {
        Some("expected ASCII letters, digits, '-' and '_'")
    } else if !name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
        Some("it must begin with a letter")
    } else if KEYWORDS.contains(&name) {
        Some("it is a keyword of Rust")
    } else if CRATES.contains(&name) {
        Some("a crate that it needs has this name")
    } else if BUILD_FOLDERS.contains(&name) {
        Some("cargo has a build folder of this name")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_suggest_a_valid_name() {
        for (name, valid) in [
            ("my job", "my-job"),
            ("fn", "job-fn"),
            ("1st", "job-1st"),
            ("ü", "job"),
            ("tidegate", "job-tidegate"),
        ] {
            let error = check_name(name).expect_err(name);
            assert!(error.ends_with(&format!("such as {valid}")), "{error}");
            assert_eq!(check_name(valid), Ok(()));
        }
    }
}
