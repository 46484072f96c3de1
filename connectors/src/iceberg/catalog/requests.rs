//! Sends one request to a catalog, with its login.

use super::config::is_same_server;
use super::{Access, Catalog, Login};
use crate::kit::advice::{CATALOG_LOGIN, CATALOG_TLS, WAREHOUSE};
use crate::kit::bucket::{explained, wait};
use crate::kit::http::{body_of, retry_after, root_cause};
use http::{Method, Request, header};
use object_store::aws::AwsAuthorizer;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};

/// An answer has all snapshots of the table, of less than 1 KB each.
const MAX_ANSWER_BYTES: usize = 256 << 20;

/// The longest `Retry-After` that is obeyed.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Answer {
    pub status: u16,
    pub body: Vec<u8>,
    retry_after: Duration,
}

impl Answer {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    fn is_busy(&self) -> bool {
        matches!(self.status, 408 | 429 | 500..)
    }

    /// Fails unless the request has succeeded. Only an external error may go away by itself.
    pub fn accept(self) -> Result<Self> {
        if (200..300).contains(&self.status) {
            return Ok(self);
        }

        let json = self.json();
        let reason = [&json["error"]["message"], &json["error"], &json["message"]]
            .into_iter()
            .find_map(Value::as_str)
            .unwrap_or_default();
        let message = format!("status {} {reason:.500}", self.status)
            .trim_end()
            .replace(char::is_control, " ");
        Err(match self.status {
            _ if self.is_busy() => Error::external(message),
            401 | 403 | 419 => {
                Error::user(format_args!("{message}; check {CATALOG_LOGIN}, and their rights"))
            }
            _ => Error::user(format_args!("{message}; check the URL and {WAREHOUSE}")),
        })
    }
}

pub(super) fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');
    utf8_percent_encode(text, RESERVED)
}

impl Catalog {
    /// Sends a request, and once more with a new token if the old one has expired.
    pub(super) fn send(&mut self, url: &str, body: Option<&Value>) -> Result<Answer> {
        loop {
            let is_new =
                self.token.is_none() || self.renewal.is_some_and(|due| Instant::now() >= due);
            if is_new {
                self.token = self.log_in()?;
            }

            let method = if body.is_some() { Method::POST } else { Method::GET };
            let mut request = Request::builder()
                .method(method)
                .uri(url)
                .header(header::CONTENT_TYPE, "application/json");
            if let Some(token) = &self.token {
                request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
            }

            let answer =
                self.execute(request.body(body.map(Value::to_string).unwrap_or_default()))?;
            if is_new || !matches!(answer.status, 401 | 403 | 419) {
                return Ok(answer);
            }
            self.token = None;
        }
    }

    fn log_in(&mut self) -> Result<Option<String>> {
        let Access { url, login, scope, token_url, properties, .. } = &self.access;
        let (id, secret) = match login {
            Login::Client { id, secret } => (escape(id), escape(secret)),
            Login::Token(token) => return Ok(Some(token.trim().to_owned())),
            Login::None | Login::Amazon { .. } => return Ok(None),
        };

        let scope = escape(scope.as_deref().unwrap_or("catalog"));
        let optional = ["audience", "resource"]
            .into_iter()
            .filter_map(|name| Some(format!("&{name}={}", escape(properties.get(name)?))));
        let optional: String = optional.collect();
        let request = Request::post(token_url.clone().unwrap_or(format!("{url}/v1/oauth/tokens")))
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(format!(
                "grant_type=client_credentials&client_id={id}&client_secret={secret}&scope={scope}{optional}"
            ));
        let answer = self
            .execute(request)
            .and_then(Answer::accept)
            .map_err(|error| explained("the login failed", &error))?;

        let issued = answer.json();
        let lifetime = issued["expires_in"].as_u64().map(Duration::from_secs);
        self.renewal = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime / 2));
        Ok(issued["access_token"].as_str().map(str::to_owned))
    }

    fn execute(&mut self, request: http::Result<Request<String>>) -> Result<Answer> {
        self.busy_until = None;
        let mut request = request.map_err(Error::user)?;
        // An issuer elsewhere has no use for the catalog's headers, which may be secret.
        if is_same_server(&self.access.url, &request.uri().to_string()) {
            for (name, value) in &self.config.headers {
                request.headers_mut().entry(name).or_insert_with(|| value.clone());
            }
        }

        let answer = async {
            self.sign(&mut request).await.map_err(Error::external)?;
            let request = request.try_into().map_err(Error::user)?;
            let mut response = self.client.execute(request).await.map_err(unanswered)?;

            let body = body_of(&mut response, MAX_ANSWER_BYTES).await.map_err(unanswered)?;
            let body = body.ok_or_else(|| {
                Error::user("the answer has more than 256 MiB; expire old snapshots")
            })?;
            let retry_after =
                retry_after(response.headers()).unwrap_or_default().min(MAX_RETRY_AFTER);
            Ok::<_, Error>(Answer { status: response.status().as_u16(), body, retry_after })
        };

        let answer = wait(answer).map_err(Error::external)??;
        self.busy_until = answer.is_busy().then(|| Instant::now() + answer.retry_after);
        Ok(answer)
    }

    async fn sign(&self, request: &mut Request<String>) -> object_store::Result<()> {
        if let (Login::Amazon { service, region }, Some(credentials)) =
            (&self.access.login, &self.amazon)
        {
            let mut signed = request.clone().map(Into::into);
            AwsAuthorizer::new(&*credentials.get_credential().await?, service, region)
                .try_authorize(&mut signed, None)?;
            *request.headers_mut() = signed.into_parts().0.headers;
        }
        Ok(())
    }
}

fn unanswered(error: reqwest::Error) -> Error {
    let cause = root_cause(&error);
    if cause.to_lowercase().contains("certificate") {
        return Error::external(format_args!("{cause}; check the URL and {CATALOG_TLS}"));
    }
    Error::external(format_args!("{cause}; check the URL, and that the catalog runs"))
}
