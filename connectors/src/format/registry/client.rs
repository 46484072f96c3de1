//! Blocking requests to a schema registry. If one of its URLs doesn't answer, the next one gets the request.

use crate::kit::Tls;
use crate::kit::advice::REGISTRY_LOGIN;
use crate::kit::http::{client_for, root_cause, unusable};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Url, blocking};
use serde_json::Value;
use std::io::Read;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit of a schema with all that it references.
pub(super) const MAX_SCHEMA_BYTES: usize = 4 << 20;
pub(super) const MAX_REFERENCE_DEPTH: usize = 32;
pub(super) const MAX_REFERENCES: usize = 1000;

/// The characters of the registry's reason that an error shows.
const MAX_REASON_CHARS: usize = 400;

/// The part of a URL before the version of Confluent's API in Apicurio, and the path of Apicurio's own API.
const APICURIO_PATH: &str = "/apis/ccompat/";
const APICURIO_OWN_PATH: &str = "/apis/registry/v2";

/// The parts of a request that all URLs share.
#[derive(Clone, Copy, Default)]
pub(super) struct Request<'a> {
    pub path: &'a [&'a str],
    pub query: &'a [(&'a str, &'a str)],
    /// The content of a POST request; `None` for GET.
    pub content: Option<&'a Value>,
    /// `true` for Apicurio's own API, whose response is returned as text.
    pub is_native: bool,
}

impl Request<'_> {
    fn url(&self, base: &Url) -> Url {
        let mut url = base.clone();
        if self.is_native
            && let Some((start, _)) = base.path().split_once(APICURIO_PATH)
        {
            url.set_path(&format!("{start}{APICURIO_OWN_PATH}"));
        }

        url.path_segments_mut().expect("HTTP has paths").pop_if_empty().extend(self.path);
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(self.query);
        }
        url
    }
}

#[derive(Clone)]
pub(super) enum Credentials {
    Basic(String, String),
    Bearer(String),
}

#[derive(Clone)]
pub(super) struct Settings {
    urls: String,
    pub credentials: Option<Credentials>,
    pub tls: Tls,
    pub id_bytes: usize,
    /// `true` if the ids in messages are the global ones of Apicurio; `None` if the user has not said.
    pub has_global_ids: Option<bool>,
    pub is_apicurio: bool,
    pub timeout: Duration,
    pub unknown_id_timeout: Duration,
}

impl Settings {
    pub fn new(urls: &str) -> Self {
        Settings {
            urls: urls.to_owned(),
            credentials: None,
            tls: Tls::new(),
            id_bytes: 4,
            has_global_ids: None,
            is_apicurio: urls.contains(APICURIO_PATH),
            timeout: Duration::from_secs(120),
            unknown_id_timeout: Duration::from_secs(30),
        }
    }

    fn parse_urls(&self) -> Option<Vec<Url>> {
        // A password with a slash ends up in the path.
        let is_valid =
            |url: &Url| matches!(url.scheme(), "http" | "https") && !url.path().contains('@');
        self.urls.split(',').map(|url| Url::parse(url.trim()).ok().filter(is_valid)).collect()
    }

    /// Returns the URLs for messages, without passwords.
    pub fn addresses(&self) -> String {
        let Some(urls) = self.parse_urls() else {
            return self.urls.rsplit('@').next().unwrap_or_default().to_owned();
        };

        urls.iter()
            .map(|url| url.origin().ascii_serialization() + url.path().trim_end_matches('/'))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Runs requests on a separate thread, because the caller's may belong to an asynchronous runtime.
    pub fn with_client<T: Send>(
        &self,
        requests: impl FnOnce(&mut Client) -> Result<T> + Send,
    ) -> Result<T> {
        let run = || {
            let mut client =
                Client::new(self).map_err(|failure| self.error("send a request", &failure))?;
            requests(&mut client)
        };
        std::thread::scope(|scope| scope.spawn(run).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Returns the error that fails an attempt.
    pub fn error(&self, action: &str, failure: &Failure) -> Error {
        let start = format!("could not {action}: the schema registry at {}", self.addresses());
        match failure {
            Failure::Unavailable(reason) => Error::external(format_args!(
                "{start} does not answer: {reason}; start it, or correct its URL"
            )),
            Failure::Rejected(status @ (401 | 403), reason) => Error::user(format_args!(
                "{start} answers {status}: {reason}; check {REGISTRY_LOGIN}, and their rights"
            )),
            Failure::Rejected(status, reason) => {
                Error::user(format_args!("{start} answers {status}: {reason}"))
            }
            Failure::Invalid(reason) | Failure::MissingReference(reason) => {
                Error::user(format_args!("{start} {reason}"))
            }
        }
    }
}

/// The reasons for which a request fails.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// A retry may succeed.
    Unavailable(String),
    /// A status and the registry's reason.
    Rejected(u16, String),
    /// Settings or a response that can't be used. The text follows the registry's address.
    Invalid(String),
    /// The schema exists, but not one that it uses. The text follows the registry's address.
    MissingReference(String),
}

pub(super) struct Client {
    http: blocking::Client,
    /// The URL that has answered last comes first.
    urls: Vec<Url>,
    credentials: Option<Credentials>,
    pub is_apicurio: bool,
}

impl Client {
    pub fn new(settings: &Settings) -> Result<Self, Failure> {
        let invalid = |reason: &str| Failure::Invalid(reason.to_owned());
        let urls = settings.parse_urls().ok_or_else(|| {
            invalid("has an invalid URL: expected http://HOST:PORT or https://HOST:PORT")
        })?;
        if ![4, 8].contains(&settings.id_bytes) {
            return Err(invalid("has invalid .id_bytes(..): expected 4 or 8"));
        }
        if settings.has_global_ids == Some(true) && !settings.is_apicurio {
            return Err(invalid(
                "has no .global_ids(..): expected a URL of Apicurio, which ends like /apis/ccompat/v7",
            ));
        }

        let texts: Vec<_> = urls.iter().map(Url::as_str).collect();
        let builder = client_for(&texts, &settings.tls).map_err(Failure::Invalid)?;
        let http = blocking::ClientBuilder::from(builder.no_proxy()).build();

        Ok(Client {
            http: http.map_err(|error| Failure::Invalid(unusable(error)))?,
            urls,
            credentials: settings.credentials.clone(),
            is_apicurio: settings.is_apicurio,
        })
    }

    pub fn get(&mut self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, Failure> {
        self.call(Request { path, query, ..Request::default() })
    }

    pub fn call(&mut self, request: Request<'_>) -> Result<Value, Failure> {
        for _ in 1..self.urls.len() {
            match self.call_first(request) {
                Err(Failure::Unavailable(_)) => self.urls.rotate_left(1),
                answered => return answered,
            }
        }
        self.call_first(request)
    }

    fn call_first(&self, request: Request<'_>) -> Result<Value, Failure> {
        let Request { content, is_native, .. } = request;
        let url = request.url(&self.urls[0]);
        let request = match content {
            None => self.http.get(url),
            Some(content) => self
                .http
                .post(url)
                .header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json")
                .body(content.to_string()),
        };
        let request = match &self.credentials {
            None => request,
            Some(Credentials::Basic(user, password)) => request.basic_auth(user, Some(password)),
            Some(Credentials::Bearer(token)) => request.bearer_auth(token),
        };

        let response = request
            .timeout(REQUEST_TIMEOUT)
            .send()
            .map_err(|error| Failure::Unavailable(root_cause(&error.without_url())))?;
        let status = response.status();

        let mut body = Vec::new();
        let length = response
            .take(MAX_SCHEMA_BYTES as u64 + 1)
            .read_to_end(&mut body)
            .map_err(|error| Failure::Unavailable(root_cause(&error)))?;
        if length > MAX_SCHEMA_BYTES {
            return Err(too_large());
        }

        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let reason = json["message"].as_str().or(status.canonical_reason()).unwrap_or_default();
        let reason: String =
            reason.chars().take_while(|c| !c.is_control()).take(MAX_REASON_CHARS).collect();

        match status.as_u16() {
            // A schema need not be JSON, but only a gateway's page starts with a tag.
            200 if is_native && !body.trim_ascii_start().starts_with(b"<") => {
                Ok(String::from_utf8_lossy(&body).into())
            }
            // A gateway answers like this while the registry behind it is down. That must not make records invalid.
            200 | 404 if json.is_null() => {
                Err(Failure::Unavailable(format!("status {status} without JSON")))
            }
            200 => Ok(json),
            status @ (408 | 429 | 500..) => {
                Err(Failure::Unavailable(format!("status {status}: {reason}")))
            }
            status => Err(Failure::Rejected(status, reason)),
        }
    }
}

pub(super) fn too_large() -> Failure {
    Failure::Invalid(format!(
        "has sent more than {} MB, {MAX_REFERENCES} references or {MAX_REFERENCE_DEPTH} levels of them",
        MAX_SCHEMA_BYTES >> 20
    ))
}
