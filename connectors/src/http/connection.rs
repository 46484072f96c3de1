//! The connections to a service, and the requests over them.

use super::address::{self, PublicResolver};
use super::error::HttpError;
use super::unanswered::UnansweredKeys;
use super::{HttpAnswer, MAX_ANSWER_BYTES};
use crate::kit::Tls;
use crate::kit::http::{client_for, retry_after};
use reqwest::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LOCATION,
};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Response, StatusCode, Url};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Retry delay if the service still processes an earlier request with the same key, and names no delay.
const IN_PROGRESS_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The most bytes of an answer that an error quotes.
const MAX_QUOTED: usize = 200;

/// The length from which on a body may still be on its way when the answer arrives.
const MIN_LARGE_BODY: usize = 16 << 10;

/// The statuses that the head of a request can earn alone, and the longest wait for one.
const EARLY_REFUSALS: [u16; 7] = [401, 403, 404, 405, 413, 415, 429];
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of requests, as the user gave them.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) url: String,
    pub(super) method: String,
    /// Names and values; never shown, because they may be secrets.
    pub(super) headers: Vec<(String, String)>,
    pub(super) tls: Tls,
    pub(super) allow_local: bool,
    pub(super) max_answer_bytes: usize,
}

/// An idempotency key and a record as JSON.
pub(super) type Message = (Option<String>, Vec<u8>);

/// A client for one URL, with its pool of connections. They belong to the thread that opened them.
pub(super) struct Connection {
    client: Client,
    method: Method,
    url: Url,
    headers: HeaderMap,
    max_answer_bytes: usize,
    unanswered: UnansweredKeys,
}

/// Returns a URL without its password, parameters and fragment, which may be secrets.
pub(super) fn shown(url: &Url) -> String {
    let mut url = url.clone();
    url.set_query(None);
    url.set_fragment(None);
    // Fails for URLs without a host, which have no password.
    let _ = url.set_username("");
    let _ = url.set_password(None);
    url.to_string()
}

impl Settings {
    fn parse_url(&self) -> Result<Url, HttpError> {
        let invalid = |cause: &str| {
            HttpError::permanent(format_args!(
                "invalid URL of an HTTP service: {cause}; use one such as https://example.com/orders"
            ))
        };
        let url = Url::parse(&self.url).map_err(|error| invalid(&error.to_string()))?;
        if !["http", "https"].contains(&url.scheme()) {
            return Err(invalid(&format!(
                "it begins with '{}' and not with 'https'",
                url.scheme()
            )));
        }

        // An address needs no resolver, so only this check sees it. The URL has it in its usual form by now.
        let host = url.host_str().unwrap_or_default();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        if !self.allow_local
            && let Ok(address) = address
        {
            address::check(&address.to_string(), address).map_err(|local| {
                HttpError::permanent(format_args!("could not use {}: {local}", shown(&url)))
            })?;
        }
        Ok(url)
    }

    fn parse_headers(&self) -> Result<HeaderMap, HttpError> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for (name, value) in &self.headers {
            let invalid = |what: &str| {
                HttpError::permanent(format_args!(
                    "invalid {what} of the HTTP header '{}'; use visible ASCII characters",
                    name.escape_debug()
                ))
            };
            let parsed = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid("name"))?;
            let mut value = HeaderValue::from_str(value).map_err(|_| invalid("value"))?;
            value.set_sensitive(true);
            headers.insert(parsed, value);
        }
        Ok(headers)
    }

    /// Checks the settings and creates the client. It connects with the first request.
    pub(super) fn connect(&self) -> Result<Arc<Connection>, HttpError> {
        let url = self.parse_url()?;
        let headers = self.parse_headers()?;
        let method = Method::from_bytes(self.method.as_bytes()).map_err(|_| {
            let method = self.method.escape_debug();
            HttpError::permanent(format_args!("invalid HTTP method '{method}'; use POST"))
        })?;

        let mut client = client_for(&[url.as_str()], &self.tls)
            .map_err(|need| HttpError::permanent(format_args!("{} {need}", shown(&url))))?
            // A redirect could lead to another service, which would then get the record.
            .redirect(Policy::none())
            // A proxy would resolve names itself, past the check of addresses.
            .no_proxy()
            .tcp_nodelay(true);
        if !self.allow_local {
            client = client.dns_resolver(PublicResolver);
        }
        let client = client.build().map_err(|error| HttpError::connection(&shown(&url), &error))?;

        Ok(Arc::new(Connection {
            client,
            method,
            url,
            headers,
            max_answer_bytes: self.max_answer_bytes,
            unanswered: UnansweredKeys::default(),
        }))
    }
}

impl Connection {
    /// Returns the URL for messages.
    pub(super) fn shown_url(&self) -> String {
        shown(&self.url)
    }

    /// Sends a message and returns the answer, with a body up to the limit of the settings.
    pub(super) async fn request(&self, message: Message) -> Result<HttpAnswer, HttpError> {
        let limit = self.max_answer_bytes;
        let mut response = self.send(message, false).await?;
        let status = response.status().as_u16();

        let (body, is_whole) = self.read(&mut response, limit).await?;
        if !is_whole {
            return Err(HttpError::permanent(format_args!(
                "{} answered with more than {limit} bytes; raise the limit with .max_answer_bytes(..)",
                self.shown_url()
            ))
            .with_status(status));
        }
        Ok(HttpAnswer { status, body })
    }

    /// Delivers a message. The body of the answer is only read so that the connection can be used again. `is_repeated` is
    /// `true` if another client may have sent it before.
    pub(super) async fn deliver(
        &self,
        message: Message,
        is_repeated: bool,
    ) -> Result<(), HttpError> {
        let mut response = self.send(message, is_repeated).await?;
        self.read(&mut response, MAX_ANSWER_BYTES.min(self.max_answer_bytes)).await.map(drop)
    }

    /// Sends a message and waits for the head of the answer. Fails unless the status is a success.
    async fn send(
        &self,
        (key, body): Message,
        mut is_repeated: bool,
    ) -> Result<Response, HttpError> {
        let length = body.len();
        let mut request = self
            .client
            .request(self.method.clone(), self.url.clone())
            .headers(self.headers.clone())
            .body(body);
        if let Some(key) = &key {
            request = request.header(IDEMPOTENCY_KEY, key);
            is_repeated |= self.unanswered.insert(key);
        }

        let response = match request.send().await {
            Ok(response) => response,
            Err(error) => self.recover_refusal(&error, length).await?,
        };

        let answer = if response.status().is_success() {
            Ok(response)
        } else {
            Err(self.refused(response, key.is_some() && is_repeated).await)
        };

        let is_final = !matches!(&answer, Err(error) if error.is_transient());
        if is_final && let Some(key) = &key {
            self.unanswered.remove(key);
        }
        answer
    }

    /// Returns the answer of a service that has refused a body of this length without reading it. The broken connection
    /// can lose that answer, so this sends the head once more. Without its body, a request has no effect.
    async fn recover_refusal(
        &self,
        error: &reqwest::Error,
        length: usize,
    ) -> Result<Response, HttpError> {
        let url = self.shown_url();
        if length < MIN_LARGE_BODY || error.is_connect() || error.is_builder() {
            return Err(HttpError::connection(&url, error));
        }

        let head = self
            .client
            .request(self.method.clone(), self.url.clone())
            .headers(self.headers.clone())
            .header(CONTENT_LENGTH, length)
            .header(CONNECTION, "close")
            .timeout(REFUSAL_TIMEOUT);
        match head.send().await {
            Ok(response) if EARLY_REFUSALS.contains(&response.status().as_u16()) => Ok(response),
            _ => {
                let target =
                    format!("{url} with a record of {length} bytes, which may be too large for it");
                Err(HttpError::connection(&target, error))
            }
        }
    }

    /// Reads the body of an answer up to a limit. Returns `true` if that was all of it.
    async fn read(
        &self,
        response: &mut Response,
        limit: usize,
    ) -> Result<(Vec<u8>, bool), HttpError> {
        let mut body = Vec::new();
        loop {
            let chunk = response.chunk().await.map_err(|error| {
                HttpError::connection(&self.shown_url(), &error)
                    .with_status(response.status().as_u16())
            })?;
            let Some(chunk) = chunk else {
                return Ok((body, true));
            };

            let room = limit - body.len();
            body.extend_from_slice(&chunk[..chunk.len().min(room)]);
            if chunk.len() > room {
                return Ok((body, false));
            }
        }
    }

    /// Returns the error for an answer without a success status. `is_repeated` is `true` if an earlier request had the
    /// same key.
    async fn refused(&self, mut response: Response, is_repeated: bool) -> HttpError {
        let status = response.status();
        let url = self.shown_url();
        let error = match status {
            _ if status.is_redirection() => {
                let target = response
                    .headers()
                    .get(LOCATION)
                    .and_then(|target| target.to_str().ok())
                    // The target may be relative.
                    .and_then(|target| self.url.join(target).ok())
                    .map_or("an unknown URL".to_owned(), |target| shown(&target));
                HttpError::permanent(format_args!(
                    "{url} answered {status}, a redirect to {target}, which is not followed; use that URL if you \
                     trust it"
                ))
            }
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_EARLY | StatusCode::TOO_MANY_REQUESTS => {
                HttpError::transient(
                    format_args!("{url} answered {status}"),
                    retry_after(response.headers()),
                )
            }
            StatusCode::CONFLICT if is_repeated => HttpError::transient(
                format_args!(
                    "{url} answered {status}, as it still processes an earlier request with the same Idempotency-Key"
                ),
                retry_after(response.headers()).or(Some(IN_PROGRESS_RETRY_DELAY)),
            ),
            _ if status.is_server_error() => HttpError::transient(
                format_args!("{url} answered {status}"),
                retry_after(response.headers()),
            ),
            _ => {
                // The answer often names the problem of the record.
                let (body, _) = self.read(&mut response, MAX_QUOTED).await.unwrap_or_default();
                HttpError::permanent(format_args!(
                    "{url} answered {status}: {:?}",
                    String::from_utf8_lossy(&body)
                ))
            }
        };
        error.with_status(status.as_u16())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let url = Url::parse("https://ann:secret@example.com/a?token=secret#secret").unwrap();
        assert_eq!(shown(&url), "https://example.com/a");
    }
}
