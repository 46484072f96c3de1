//! The text of a script without its secrets.

use crate::options::Setting;
use crate::tables::is_secret_option;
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

/// Returns `true` if an option has a secret in its text, and not in a variable.
pub fn has_literal_secret(name: &str, value: &str) -> bool {
    let name = name.to_lowercase();
    let secret = if let Some((_, rest)) = value.split_once("password=") {
        rest.trim_start_matches(['"', '\''])
    } else if name.ends_with("jaas.config") && !value.contains('=') {
        // It only names a class, as for Amazon's IAM.
        ""
    } else if is_secret_option(&name)
        || ["password", "secret", "token", "user-info", "key.pem", "jaas.config"]
            .iter()
            .any(|word| name.ends_with(word))
    {
        value.rsplit(':').next().unwrap_or(value)
    } else {
        let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
        authority
            .and_then(|authority| authority.rsplit_once('@')?.0.split_once(':'))
            .map_or("", |(_, password)| password)
    };
    !secret.is_empty() && !secret.starts_with("${")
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
