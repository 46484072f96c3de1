//! The environment of a store's client. The library panics on values that fit no URL or header, so each is checked here.

use http::Uri;
use object_store::ClientConfigKey;
use reqwest::Url;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The size limit of a value that becomes part of a request.
const MAX_BYTES: usize = 16 << 10;

/// The most digits of a time. With more, a number of years overflows the clock.
const MAX_TIME_DIGITS: usize = 10;

/// The ends of the names of variables with paths, JSON or certificates, which no request contains.
const FREE_TEXT: [&str; 6] = [
    "_FILE",
    "_PATH",
    "_CERTIFICATE",
    "_APPLICATION_CREDENTIALS",
    "_SERVICE_ACCOUNT",
    "_SERVICE_ACCOUNT_KEY",
];

/// The ends of the names of variables with URLs.
const URLS: [&str; 7] = [
    "_ENDPOINT",
    "_ENDPOINT_URL",
    "_URL_S3",
    "_URL_STS",
    "_FULL_URI",
    "_BASE_URL",
    "_AUTHORITY_HOST",
];

/// The ends of the names of variables with a part of a host's name.
const LABELS: [&str; 2] = ["_REGION", "_ACCOUNT_NAME"];

/// The variables that are set.
#[derive(Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Templates leave unused variables empty, and Secrets often end with a line break. Both are cleaned up.
    pub fn new(all: &[(String, String)]) -> Self {
        let mut set: BTreeMap<_, _> =
            all.iter().map(|(name, value)| (name.clone(), value.trim().to_owned())).collect();
        set.retain(|_, value| !value.is_empty());
        Variables(set)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the first of these names that is set.
    pub fn first_of<'a>(&self, names: &[&'a str]) -> Option<&'a str> {
        names.iter().copied().find(|name| self.0.contains_key(*name))
    }

    /// Sets or removes a variable.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        match value {
            Some(value) => self.0.insert(name.to_owned(), value.to_owned()),
            None => self.0.remove(name),
        };
    }

    /// Returns the variables with a prefix that are settings of a provider's builder.
    pub fn settings<K: FromStr>(&self, prefix: &str) -> Result<Vec<(K, &str)>, String> {
        self.checked(|name| {
            name.starts_with(prefix).then(|| name.to_ascii_lowercase().parse().ok())?
        })
    }

    /// Returns the variables with a prefix that are settings of the HTTP client.
    pub fn client_settings(&self, prefix: &str) -> Result<Vec<(ClientConfigKey, &str)>, String> {
        self.checked(|name| name.strip_prefix(prefix)?.to_ascii_lowercase().parse().ok())
    }

    fn checked<K>(&self, key_of: impl Fn(&str) -> Option<K>) -> Result<Vec<(K, &str)>, String> {
        let mut settings = Vec::new();
        for (name, value) in &self.0 {
            if let Some(key) = key_of(name) {
                // The value may be a secret, so the message leaves it out.
                check(name, value)
                    .map_err(|expected| format!("invalid {name}: expected {expected}"))?;
                settings.push((key, value.as_str()));
            }
        }
        Ok(settings)
    }
}

fn check(name: &str, value: &str) -> Result<(), &'static str> {
    let is_one_of = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
    let is_flag = name.contains("_USE_");

    if is_one_of(&FREE_TEXT) {
        Ok(())
    } else if value.len() > MAX_BYTES || !value.chars().all(|c| c.is_ascii_graphic() || c == ' ') {
        Err("one line of ASCII, of at most 16 KiB")
    } else if is_one_of(&URLS) && !is_flag && !is_url(value) {
        Err("a URL such as https://HOST:9000")
    } else if is_one_of(&["_TIMEOUT", "_INTERVAL"])
        && value.matches(char::is_numeric).count() > MAX_TIME_DIGITS
    {
        Err("a time such as 30s")
    } else if is_one_of(&LABELS) && !is_label(value) {
        Err("letters, digits and hyphens")
    } else {
        Ok(())
    }
}

/// Returns `true` if both parsers of the library accept a URL.
fn is_url(text: &str) -> bool {
    let is_http =
        text.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    is_http && Url::parse(text).is_ok()
}

fn is_label(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && is_url(&format!("https://{text}.example"))
}
