//! Blocking requests to a schema registry. If one of its URLs doesn't answer, the next one gets the request.

use reqwest::header::CONTENT_TYPE;
use reqwest::{Certificate, Identity, Url, blocking};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::HashSet;
use std::io::Read;
use std::path::PathBuf;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit of a schema with all that it references.
const MAX_SCHEMA_BYTES: usize = 4 << 20;
const MAX_REFERENCE_DEPTH: usize = 32;
const MAX_REFERENCES: usize = 1000;

/// The characters of the registry's reason that an error shows.
const MAX_REASON_CHARS: usize = 400;

#[derive(Clone)]
pub(super) enum Credentials {
    Basic(String, String),
    Bearer(String),
}

#[derive(Clone)]
pub(super) struct Settings {
    urls: String,
    pub credentials: Option<Credentials>,
    pub ca_file: Option<PathBuf>,
    /// The files of a certificate and its key.
    pub identity: Option<[PathBuf; 2]>,
    pub id_bytes: usize,
    pub timeout: Duration,
    pub unknown_id_timeout: Duration,
}

impl Settings {
    pub fn new(urls: &str) -> Self {
        Settings {
            urls: urls.to_owned(),
            credentials: None,
            ca_file: None,
            identity: None,
            id_bytes: 4,
            timeout: Duration::from_secs(120),
            unknown_id_timeout: Duration::from_secs(30),
        }
    }

    fn parse_urls(&self) -> Option<Vec<Url>> {
        // A password with a slash ends up in the path.
        let is_valid =
            |url: &Url| matches!(url.scheme(), "http" | "https") && !url.path().contains('@');
        self.urls
            .split(',')
            .map(|url| Url::parse(url.trim()).ok().filter(is_valid))
            .collect()
    }

    /// Returns the URLs for messages, without passwords.
    pub fn addresses(&self) -> String {
        let Some(urls) = self.parse_urls() else {
            return self.urls.rsplit('@').next().unwrap_or_default().to_owned();
        };
        let address =
            |url: &Url| url.origin().ascii_serialization() + url.path().trim_end_matches('/');
        urls.iter().map(address).collect::<Vec<_>>().join(", ")
    }

    /// Runs requests on a separate thread, because the caller's may belong to an asynchronous runtime.
    pub fn with_client<T: Send>(
        &self,
        requests: impl FnOnce(&mut Client) -> Result<T> + Send,
    ) -> Result<T> {
        let run = || {
            requests(
                &mut Client::new(self).map_err(|failure| self.error("send a request", &failure))?,
            )
        };
        let ended = std::thread::scope(|scope| scope.spawn(run).join());
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Returns the error that fails an attempt.
    pub fn error(&self, action: &str, failure: &Failure) -> Error {
        let start = format!(
            "could not {action}: the schema registry at {}",
            self.addresses()
        );
        match failure {
            Failure::Unavailable(reason) => Error::external(format_args!(
                "{start} does not answer: {reason}; start it, or correct its URL"
            )),
            Failure::Rejected(status @ (401 | 403), reason) => Error::user(format_args!(
                "{start} answers {status}: {reason}; check .basic_auth(..) or .bearer_token(..), and their rights"
            )),
            Failure::Rejected(status, reason) => {
                Error::user(format_args!("{start} answers {status}: {reason}"))
            }
            Failure::Invalid(reason) => Error::user(format_args!("{start} {reason}")),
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
}

/// A schema as the registry stores it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::format) struct RegisteredSchema {
    /// `AVRO`, `PROTOBUF` or `JSON`; empty if the registry doesn't say.
    pub kind: String,
    pub text: String,
    /// The texts of all Avro schemas that it references, directly or not.
    pub references: Vec<String>,
}

impl RegisteredSchema {
    /// Fails if the schema is for another format.
    pub fn expect(&self, kind: &str) -> Result<&Self, String> {
        if self.kind.is_empty() || self.kind == kind {
            return Ok(self);
        }
        Err(format!("is for {}, not for {kind}", self.kind))
    }
}

pub(super) struct Client {
    http: blocking::Client,
    /// The URL that has answered last comes first.
    urls: Vec<Url>,
    credentials: Option<Credentials>,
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
        let read = |path: &PathBuf| {
            std::fs::read(path)
                .map_err(|error| Failure::Invalid(format!("needs {}: {error}", path.display())))
        };
        let unusable = |error| {
            Failure::Invalid(format!(
                "needs valid certificates as PEM: {}",
                root_cause(&error)
            ))
        };
        // An error means that a provider is installed already, and any is good.
        drop(rustls::crypto::ring::default_provider().install_default());
        let mut builder = blocking::Client::builder().no_proxy();
        if let Some(path) = &settings.ca_file {
            builder = builder
                .tls_certs_only(Certificate::from_pem_bundle(&read(path)?).map_err(unusable)?);
        } else if urls.iter().all(|url| url.scheme() == "http") {
            // Small systems lack the certificates of public authorities.
            builder = builder.tls_certs_only([]);
        }
        if let Some([certificate, key]) = &settings.identity {
            builder = builder.identity(
                Identity::from_pem(&[read(certificate)?, read(key)?].join(&b'\n'))
                    .map_err(unusable)?,
            );
        }
        Ok(Client {
            http: builder.build().map_err(unusable)?,
            urls,
            credentials: settings.credentials.clone(),
        })
    }

    /// Sends a GET request, or a POST request with content.
    pub fn call(&mut self, path: &[&str], content: Option<&Value>) -> Result<Value, Failure> {
        for _ in 1..self.urls.len() {
            match self.call_first(path, content) {
                Err(Failure::Unavailable(_)) => self.urls.rotate_left(1),
                answered => return answered,
            }
        }
        self.call_first(path, content)
    }

    fn call_first(&self, path: &[&str], content: Option<&Value>) -> Result<Value, Failure> {
        let mut url = self.urls[0].clone();
        url.path_segments_mut()
            .expect("HTTP has paths")
            .pop_if_empty()
            .extend(path);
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
        let sent = request.timeout(REQUEST_TIMEOUT).send();
        let response =
            sent.map_err(|error| Failure::Unavailable(root_cause(&error.without_url())))?;
        let (status, mut body) = (response.status(), Vec::new());
        let read = response
            .take(MAX_SCHEMA_BYTES as u64 + 1)
            .read_to_end(&mut body);
        if read.map_err(|error| Failure::Unavailable(root_cause(&error)))? > MAX_SCHEMA_BYTES {
            return Err(too_large());
        }
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let reason = json["message"]
            .as_str()
            .or(status.canonical_reason())
            .unwrap_or_default();
        let reason: String = reason
            .chars()
            .take_while(|c| !c.is_control())
            .take(MAX_REASON_CHARS)
            .collect();
        match status.as_u16() {
            // A gateway answers like this while the registry behind it is down. That must not make records invalid.
            200 | 404 if json.is_null() => Err(Failure::Unavailable(format!(
                "status {status} without JSON"
            ))),
            200 => Ok(json),
            status @ (408 | 429 | 500..) => {
                Err(Failure::Unavailable(format!("status {status}: {reason}")))
            }
            status => Err(Failure::Rejected(status, reason)),
        }
    }

    /// Returns the schema in a response, and fetches those that it references.
    pub fn resolve(&mut self, response: Value) -> Result<RegisteredSchema, Failure> {
        let text_of = |response: &Value| {
            let text = response["schema"].as_str().map(str::to_owned);
            text.ok_or_else(|| Failure::Invalid("has answered without a schema".to_owned()))
        };
        let kind = response["schemaType"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let mut schema = RegisteredSchema {
            kind,
            text: text_of(&response)?,
            references: Vec::new(),
        };
        // The other formats are decoded by their Rust type alone.
        if schema.expect("AVRO").is_err() {
            return Ok(schema);
        }
        let (mut open, mut seen, mut bytes) =
            (vec![(response, 0)], HashSet::new(), schema.text.len());
        while let Some((response, depth)) = open.pop() {
            for reference in response["references"].as_array().into_iter().flatten() {
                let (subject, version) = (
                    reference["subject"].as_str().unwrap_or_default(),
                    reference["version"].to_string(),
                );
                if !seen.insert((subject.to_owned(), version.clone())) {
                    continue;
                }
                let referenced = self.call(&["subjects", subject, "versions", &version], None)?;
                bytes += referenced.to_string().len();
                if bytes > MAX_SCHEMA_BYTES
                    || depth >= MAX_REFERENCE_DEPTH
                    || seen.len() > MAX_REFERENCES
                {
                    return Err(too_large());
                }
                schema.references.push(text_of(&referenced)?);
                open.push((referenced, depth + 1));
            }
        }
        Ok(schema)
    }
}

fn too_large() -> Failure {
    Failure::Invalid(format!(
        "has sent more than {} MB, {MAX_REFERENCES} references or {MAX_REFERENCE_DEPTH} levels of them",
        MAX_SCHEMA_BYTES >> 20
    ))
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
