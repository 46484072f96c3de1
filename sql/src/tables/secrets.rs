//! The text of a script without its secrets.

use crate::options::Setting;
use crate::options::is_listed;
use crate::tables::Listed;
use regex::{Captures, Regex};
use std::sync::LazyLock;
use tidegate::actors::cluster_client::secrets::{HIDDEN, hide_in_script};

static ASSIGNMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?:password|clientSecret)\s*=\s*["']*"#).expect("it is valid"));
const SECRET_ENDINGS: [&str; 9] = [
    "password",
    "secret",
    "secret-key",
    "secret-access-key",
    "token",
    "user-info",
    "key.pem",
    "keystore.key",
    "jaas.config",
];

/// Hides the values of the options that the parser has found, and of those in comments.
pub fn without_secrets(text: &str, secrets: &[Setting], connectors: &[Listed]) -> String {
    let option = Regex::new(r"('([\w.-]+)'\s*=\s*)'((?:[^']|'')*)'").expect("it is valid");
    let hidden = option.replace_all(text, |found: &Captures<'_>| {
        let is_secret = has_literal_secret(&found[2], &found[3], connectors);
        if is_secret { format!("{}'{HIDDEN}'", &found[1]) } else { found[0].to_owned() }
    });

    let bare =
        Regex::new(r"(?i)(\bSET\s+'?([\w.-]+)'?\s*=\s*)([^\s';][^;]*)").expect("it is valid");
    let hidden = bare.replace_all(&hidden, |found: &Captures<'_>| {
        let is_secret = has_literal_secret(&found[2], &found[3], connectors);
        if is_secret { format!("{}{HIDDEN}", &found[1]) } else { found[0].to_owned() }
    });

    let literals = secrets.iter().map(|secret| format!("'{}'", secret.value.replace('\'', "''")));
    literals.fold(hide_in_script(&hidden), |text, literal| {
        text.replace(&literal, &format!("'{HIDDEN}'"))
    })
}

/// Returns `true` if an option has a secret in its text, and not in a variable.
pub fn has_literal_secret(name: &str, value: &str, connectors: &[Listed]) -> bool {
    let mut declared = connectors.iter().flat_map(Listed::options);
    let is_declared_secret =
        declared.any(|option| option.is_secret() && is_listed(name, &[option.name]));
    let name = name.to_lowercase();
    let secret = if let Some(found) = ASSIGNMENT.find(value) {
        &value[found.end()..]
    } else if name.ends_with("jaas.config") && !value.contains('=') {
        // It only names a class, as for Amazon's IAM.
        ""
    } else if name.ends_with("authorization") || name.contains("account.key") {
        value.rsplit(' ').next().unwrap_or(value)
    } else if is_declared_secret || SECRET_ENDINGS.iter().any(|word| name.ends_with(word)) {
        value.rsplit(':').next().unwrap_or(value)
    } else {
        // The nodes of a cluster are several URLs.
        let authorities = value.split("://").skip(1).filter_map(|rest| rest.split('/').next());
        let logins =
            authorities.filter_map(|authority| authority.rsplit_once('@')?.0.split_once(':'));
        return logins.map(|(_, password)| password).any(is_literal);
    };
    is_literal(secret)
}

fn is_literal(secret: &str) -> bool {
    !secret.is_empty() && !secret.starts_with("${")
}

#[cfg(test)]
mod tests {
    use crate::script::Extensions;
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
        let text = script("tulip", "o''rose");
        let read = Script::read(&crate::parse::split(&text).unwrap(), &text, Extensions::default())
            .unwrap();
        assert_eq!(read.shown, script("******", "******"));
    }
}
