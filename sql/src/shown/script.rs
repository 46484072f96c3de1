//! The text of a script without its secrets.

use crate::options::{Setting, has_literal_secret};
use regex::{Captures, Regex};
use tidegate::actors::cluster_client::secrets::{HIDDEN, hide_in_script};

/// Hides the values of the options that the parser has found, and of those in comments.
pub fn without_secrets(text: &str, secrets: &[Setting]) -> String {
    let option = Regex::new(r"('([\w.-]+)'\s*=\s*)'((?:[^']|'')*)'").expect("it is valid");
    let hidden = option.replace_all(text, |found: &Captures<'_>| {
        let is_secret = has_literal_secret(&found[2], &found[3]);
        if is_secret { format!("{}'{HIDDEN}'", &found[1]) } else { found[0].to_owned() }
    });

    let literals = secrets.iter().map(|secret| format!("'{}'", secret.value.replace('\'', "''")));
    literals.fold(hide_in_script(&hidden), |text, literal| {
        text.replace(&literal, &format!("'{HIDDEN}'"))
    })
}

#[cfg(test)]
mod tests {
    use crate::functions::Functions;
    use crate::script::Script;

    #[test]
    fn only_secrets_are_hidden() {
        let script = |old: &str, new: &str| {
            format!(
                "-- It's been 'password' = '{old}'.
                CREATE TABLE t (id INT) WITH ('connector' = 'jdbc', 'url' = 'jdbc:postgresql://localhost/shop',
                    'table-name' = 't', 'username' = 'ann', 'password' /* new */ = '{new}');
                SELECT 1"
            )
        };
        let read =
            Script::read(&script("tulip", "o''rose"), Functions::built_in(), Vec::new()).unwrap();
        assert_eq!(read.shown, script("******", "******"));
    }
}
