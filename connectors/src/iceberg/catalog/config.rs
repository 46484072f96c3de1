//! The settings for all tables of a catalog. The job's own replace the catalog's defaults, and its overrides replace both.

use super::Access;
use crate::iceberg::store::IS_VIRTUAL_HOSTED;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::Url;
use reqwest::redirect::Policy;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate_engine::error::{Error, Result};

/// Catalogs send their prefix with its escapes, so a `%` stays.
const UNSAFE_IN_PATH: &AsciiSet =
    &CONTROLS.add(b' ').add(b'?').add(b'#').add(b'<').add(b'>').add(b'`');

pub(super) struct Config {
    pub settings: Value,
    /// The headers of each request.
    pub headers: HeaderMap,
    /// The URL that the catalog wants its clients to use.
    url: Option<String>,
}

impl Config {
    /// Adds the catalog's answer to `/v1/config`, which is null for the first request.
    pub fn merged(own: &BTreeMap<String, String>, answer: &Value) -> Result<Self> {
        let parts = [&answer["defaults"], &json!(own), &answer["overrides"]];
        let mut settings: Value =
            parts.iter().filter_map(|part| part.as_object().cloned()).flatten().collect();

        // Paths work with nearly all stores, so only the job itself can give them up, for its own endpoint.
        let wants_hosts = own.get("s3.path-style-access").is_some_and(|flag| flag == "false");
        settings[IS_VIRTUAL_HOSTED] = (wants_hosts && own.contains_key("s3.endpoint")).into();

        Ok(Config {
            headers: headers_in(&settings)?,
            url: answer["overrides"]["uri"].as_str().map(str::to_owned),
            settings,
        })
    }

    /// Returns the URL of the namespaces, for a job that knows the catalog at `known`.
    pub fn namespaces_at(&self, known: &str) -> String {
        let url = match self.url.as_deref() {
            Some(other) if is_same_server(known, other) => other.trim_end_matches('/'),
            Some(other) => {
                // It is often an internal name, and the job's login must not go to a stranger.
                tracing::warn!(
                    "the catalog at {known} names another server, {other:.200?}; the job doesn't follow that"
                );
                known
            }
            None => known,
        };

        match self.settings["prefix"].as_str().map(|prefix| prefix.trim_matches('/')) {
            None | Some("") => format!("{url}/v1/namespaces"),
            Some(prefix) => {
                format!("{url}/v1/{}/namespaces", utf8_percent_encode(prefix, UNSAFE_IN_PATH))
            }
        }
    }
}

/// Returns the rule for redirects. The library would take the job's own headers, which may be secret, to any server.
pub(super) fn redirects_for(access: &Access) -> Policy {
    if !access.properties.keys().any(|name| name.starts_with("header.")) {
        return Policy::default();
    }

    let known = access.url.clone();
    Policy::custom(move |attempt| {
        if is_same_server(&known, attempt.url().as_str()) {
            Policy::default().redirect(attempt)
        } else {
            attempt.error("it redirects to another server, which must not get the job's headers")
        }
    })
}

/// Returns `true` if another URL has the same host as a known one, and doesn't give up its TLS.
pub(super) fn is_same_server(known: &str, other: &str) -> bool {
    let (Ok(known), Ok(other)) = (Url::parse(known), Url::parse(other)) else { return false };
    known.host() == other.host() && [known.scheme(), "https"].contains(&other.scheme())
}

fn headers_in(settings: &Value) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    headers.insert("x-iceberg-access-delegation", HeaderValue::from_static("vended-credentials"));

    for (setting, value) in settings.as_object().into_iter().flatten() {
        let Some(name) = setting.strip_prefix("header.") else { continue };
        let value = HeaderValue::try_from(value.as_str().unwrap_or_default().trim());
        // The value may be a secret, so the error doesn't show it.
        let (Ok(name), Ok(value)) = (HeaderName::try_from(name), value) else {
            return Err(Error::user(format_args!(
                "invalid {setting:.100?}: expected the name of a header, and a value of one line"
            )));
        };
        headers.try_insert(name, value).map_err(Error::user)?;
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn namespaces(own_prefix: Option<&str>, answer: Value) -> String {
        let own = own_prefix.map(|prefix| ("prefix".to_owned(), prefix.to_owned()));
        Config::merged(&own.into_iter().collect(), &answer)
            .unwrap()
            .namespaces_at("https://a/x/main")
    }

    #[test]
    fn overrides_come_before_the_job_and_that_before_defaults() {
        let default = json!({ "defaults": { "prefix": "d", "uri": "https://a/d" } });
        assert_eq!(namespaces(None, default.clone()), "https://a/x/main/v1/d/namespaces");
        assert_eq!(namespaces(Some("own"), default), "https://a/x/main/v1/own/namespaces");

        let overriding = |uri| json!({ "overrides": { "prefix": "o", "uri": uri } });
        assert_eq!(
            namespaces(Some("own"), overriding("https://a:7/x/")),
            "https://a:7/x/v1/o/namespaces"
        );
        for stranger in ["https://b/x", "http://a/x", "x"] {
            assert_eq!(namespaces(None, overriding(stranger)), "https://a/x/main/v1/o/namespaces");
        }
    }
}
