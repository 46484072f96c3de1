//! Hides secrets in the arguments and settings of jobs, which everybody with the role `read` sees.

use tidegate_actors::cluster_client::secrets::{HIDDEN, hide_in_script, is_secret};

/// Returns the arguments of a program without secrets.
pub(super) fn hide_in_arguments(arguments: &[String]) -> Vec<String> {
    let mut follows_secret = false;
    arguments
        .iter()
        .map(|argument| {
            // A word with one dash may be the secret, or the option that names the next one.
            let is_hidden = follows_secret && !argument.starts_with("--");
            follows_secret =
                argument.starts_with('-') && !argument.contains('=') && is_secret(argument);

            if is_hidden { HIDDEN.to_owned() } else { hide_in_text(&hide_in_script(argument)) }
        })
        .collect()
}

/// Returns a text without the passwords of URLs, and without the secrets in pairs such as `password=..`.
pub(super) fn hide_in_text(text: &str) -> String {
    let mut shown = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find([' ', '&', ';', ',', '?', '\n', '\t']);
        let (piece, after) = rest.split_at(end.unwrap_or(rest.len()));
        let piece = hide_password(piece);
        match split_at_secret(&piece) {
            Some((name, value)) => {
                shown.push_str(&format!("{name}={HIDDEN}"));
                if value.starts_with(['\'', '"']) || name.starts_with('-') {
                    // A quoted value, or that of an option, may contain any separator, so the rest is hidden, too.
                    return shown;
                }
            }
            None => shown.push_str(&piece),
        }

        let separator_len = after.chars().next().map_or(0, char::len_utf8);
        let (separator, next) = after.split_at(separator_len);
        shown.push_str(separator);
        rest = next;
    }
    shown
}

/// Splits a text at the first `=` that follows the name of a secret, as in `--conf=password=x`.
fn split_at_secret(text: &str) -> Option<(&str, &str)> {
    let mut end = 0;
    for name in text.split_inclusive('=') {
        end += name.len();
        if name.ends_with('=') && is_secret(name) {
            return Some((&text[..end - 1], &text[end..]));
        }
    }
    None
}

/// Hides the password of a URL such as `postgres://user:password@host`.
fn hide_password(text: &str) -> String {
    let hidden = || {
        let (scheme, rest) = text.split_once("://")?;
        let authority_end = rest.find('/').unwrap_or(rest.len());
        let (credentials, host) = rest.split_at(rest[..authority_end].rfind('@')?);
        let (user, _) = credentials.split_once(':')?;
        Some(format!("{scheme}://{user}:{HIDDEN}{host}"))
    };
    hidden().unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_and_the_rest_stays() {
        for (given, shown) in [
            ("--topic orders --parallelism 4", "--topic orders --parallelism 4"),
            ("--db-password hunter2 --fast", "--db-password ****** --fast"),
            ("--api_key=abc --port=5", "--api_key=****** --port=5"),
            ("--conf=password=x --token=a,b", "--conf=password=****** --token=******"),
            ("--quiet-token -password x", "--quiet-token ****** ******"),
            ("--db=postgres://ann:mysecret=@db", "--db=postgres://ann:******@db"),
            ("--password -abc", "--password ******"),
            ("--quiet-token --fast x", "--quiet-token --fast x"),
            (
                "postgres://ann:p@ss@db:5432/shop?sslmode=require",
                "postgres://ann:******@db:5432/shop?sslmode=require",
            ),
            ("http://host/a:b@c", "http://host/a:b@c"),
        ] {
            let arguments: Vec<String> = given.split(' ').map(str::to_owned).collect();
            assert_eq!(hide_in_arguments(&arguments).join(" "), shown);
        }
        for (given, shown) in [
            ("host=db password=x user=ann", "host=db password=****** user=ann"),
            ("host=db password='a b' user=ann", "host=db password=******"),
            ("größe=3;token=ü", "größe=3;token=******"),
            ("", ""),
        ] {
            assert_eq!(hide_in_text(given), shown);
        }
    }
}
