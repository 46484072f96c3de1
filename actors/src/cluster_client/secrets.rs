//! Tells which options are secret. A job and its JobManagers must hide the same ones.

/// Parts of the names of options and settings whose values are secret.
const SECRET_NAMES: [&str; 17] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "credential",
    "apikey",
    "api-key",
    "access-key",
    "private-key",
    "basic-auth",
    "jaas",
    "user-info",
    "key-pem",
    "authorization",
    "account-key",
    "sse-key",
];

/// The text that users see instead of a secret.
pub const HIDDEN: &str = "******";

/// Returns `true` if the value of an option or setting with this name is secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase().replace(['_', '.'], "-");
    SECRET_NAMES.iter().any(|part| name.contains(part))
}

/// Hides the secrets in options of SQL, as in `'password' = 'x'`, also within comments.
pub fn hide_in_script(text: &str) -> String {
    let mut shown: Vec<&str> = Vec::new();
    let mut pieces = text.split('\'').peekable();

    while let Some(piece) = pieces.next() {
        let is_name = |name: &str| is_secret(name) && !name.contains(char::is_whitespace);
        let follows_name =
            matches!(shown[..], [_, .., name, sign] if sign.trim() == "=" && is_name(name));
        let ends_with_variable =
            piece.contains("${") && piece.trim_end_matches(['"', ';']).ends_with('}');
        if !follows_name || ends_with_variable {
            shown.push(piece);
            continue;
        }

        shown.push(HIDDEN);
        // Two quotes in a row stand for one within the value.
        while pieces.next_if_eq(&"").is_some() {
            if pieces.next().is_none() {
                shown.push("");
            }
        }
    }
    shown.join("'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_loses_only_its_secrets() {
        let script = |secret: &str| {
            format!(
                "-- It's 'a.key.pem' =\n'{secret}', 'token' = '${{T}}', 'a' = '', 's3.secret-key'='{secret}'"
            )
        };
        for secret in ["o''x", "${U}:x", "x${y"] {
            assert_eq!(hide_in_script(&script(secret)), script(HIDDEN));
        }
        assert!(is_secret("properties.basic.auth.user.info"));
    }
}
