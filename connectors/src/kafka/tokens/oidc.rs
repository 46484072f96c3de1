//! Tokens from an issuer, for the id and the secret of a client: the grant `client_credentials` of OAuth 2.

use super::{Token, TokenProvider};
use crate::kit::Tls;
use crate::kit::bucket::wait;
use crate::kit::http::{body_of, client_for, retry_after, root_cause, unusable};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_login;
use tidegate_object_storage::is_local;

/// A job waits 10 s for its brokers at the start. With less, its error can name the issuer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The longest `Retry-After` that is obeyed.
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The login of a client at an issuer of OpenID Connect, such as Keycloak, Okta or Entra ID.
///
/// ```
/// use tidegate::connectors::kafka::{Oidc, Sasl};
///
/// let issuer = Oidc::new("https://login.example.com/token", "orders-job", "secret").scope("kafka");
/// let login = Sasl::oidc(issuer.extension("logicalCluster", "lkc-1"));
/// ```
#[derive(Clone)]
pub struct Oidc {
    url: String,
    client_id: String,
    secret: String,
    scope: Option<String>,
    extensions: Vec<(String, String)>,
    tls: Tls,
    /// The end of the pause for which the issuer has asked, in milliseconds since 1970.
    busy_until: Arc<AtomicU64>,
}

impl Oidc {
    /// Creates the login at the URL that issues tokens.
    pub fn new(
        url: impl Into<String>,
        client_id: impl Into<String>,
        secret: impl Into<String>,
    ) -> Self {
        Oidc {
            url: url.into(),
            client_id: client_id.into(),
            secret: secret.into(),
            scope: None,
            extensions: Vec::new(),
            tls: Tls::new(),
            busy_until: Arc::default(),
        }
    }

    /// Sets the scopes to ask for, with spaces between them.
    pub fn scope(mut self, scope: impl Into<String>) -> Self {
        self.scope = Some(scope.into());
        self
    }

    /// Adds a value that brokers get beside each token.
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.extensions.push((name.into(), value.into()));
        self
    }

    /// Sets the authorities to trust and the client's certificate, for the issuer only.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = tls;
        self
    }

    /// Returns the issuer's answer.
    async fn ask(&self) -> Result<Value> {
        let invalid = |need| Error::user(self.sentence(need));
        // A redirect could lead the secret to another service.
        let client = client_for(&[&self.url], &self.tls).map_err(invalid)?.redirect(Policy::none());
        let client = if is_local(&self.url) { client.no_proxy() } else { client };

        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = &self.scope {
            form += &format!("&scope={}", utf8_percent_encode(scope, NON_ALPHANUMERIC));
        }
        let request = client
            .build()
            .map_err(|error| invalid(unusable(error)))?
            .post(&self.url)
            .timeout(REQUEST_TIMEOUT)
            .basic_auth(&self.client_id, Some(&self.secret))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form);

        let unanswered = |error: reqwest::Error| {
            let cause = root_cause(&error.without_url());
            let advice = if cause.contains("certificate") {
                "name its authority with 'https.ca.location', or Oidc::tls(..) in Rust"
            } else {
                "check its URL"
            };
            Error::external(self.sentence(format!("does not answer: {cause}; {advice}")))
        };
        let mut response = request.send().await.map_err(unanswered)?;
        let body = body_of(&mut response, MAX_ANSWER_BYTES).await.map_err(unanswered)?;
        let answer: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        if response.status().is_success() {
            return Ok(answer);
        }

        if let Some(pause) = retry_after(response.headers()) {
            let end = UNIX_EPOCH.elapsed().unwrap_or_default() + pause.min(MAX_PAUSE);
            self.busy_until.store(end.as_millis() as u64, Relaxed);
        }

        let reason = answer["error_description"].as_str().or(answer["error"].as_str());
        let reason = reason.unwrap_or("no reason").replace(char::is_control, " ");
        let refusal = self.sentence(format!("answers {}: {reason:.200}", response.status()));
        Err(match response.status().as_u16() {
            408 | 429 | 500.. => Error::external(refusal),
            _ => Error::user(format_args!("{refusal}; check the client's id, secret and scope")),
        })
    }

    /// Completes a sentence about the issuer.
    fn sentence(&self, fault: String) -> String {
        format!("the issuer at {} {fault}", without_login(self.url.as_ref()))
    }

    fn token_in(&self, answer: &Value, asked: SystemTime) -> Result<Token, String> {
        let value =
            answer["access_token"].as_str().ok_or("has sent no access_token; check its URL")?;

        let by_answer = seconds(&answer["expires_in"]).and_then(|life| asked.checked_add(life));
        let expires = match (by_answer, expiry_of(value)) {
            // Brokers go by the token, which a gateway may have stored for a while. One that seems over shows a wrong clock.
            (Some(by_answer), Some(by_token)) if by_token > asked => Some(by_answer.min(by_token)),
            (by_answer, by_token) => by_answer.or(by_token),
        };
        let expires =
            expires.ok_or("has sent neither expires_in nor a token with the claim exp")?;
        Ok(Token { extensions: self.extensions.clone(), ..Token::new(value, expires) })
    }
}

impl TokenProvider for Oidc {
    fn token(&self) -> Result<Token> {
        let asked = SystemTime::now();
        let busy_until = UNIX_EPOCH + Duration::from_millis(self.busy_until.load(Relaxed));
        if let Ok(pause) = busy_until.duration_since(asked) {
            let fault =
                format!("is busy, and wants no request for another {} s", pause.as_secs() + 1);
            return Err(Error::external(self.sentence(fault)));
        }

        let answer = wait(self.ask())??;
        // A gateway may answer with a page of its own while the issuer is down.
        self.token_in(&answer, asked).map_err(|fault| Error::external(self.sentence(fault)))
    }
}

/// Some issuers put such a number in quotes.
fn seconds(number: &Value) -> Option<Duration> {
    Duration::try_from_secs_f64(number.as_f64().or_else(|| number.as_str()?.parse().ok())?).ok()
}

/// Returns the end that a JSON Web Token names.
fn expiry_of(token: &str) -> Option<SystemTime> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    UNIX_EPOCH.checked_add(seconds(&claims["exp"])?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_answer_or_the_token_tells_its_end() {
        let token = format!("head.{}.signature", BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":90}"#));
        for (answer, end) in [
            (json!({ "access_token": token, "expires_in": 60 }), Some(60)),
            (json!({ "access_token": "opaque", "expires_in": "60" }), Some(60)),
            (json!({ "access_token": token, "expires_in": 3600 }), Some(90)),
            (json!({ "access_token": token }), Some(90)),
            (json!({ "access_token": "opaque", "expires_in": 1e300 }), None),
            (json!({ "expires_in": 60 }), None),
        ] {
            let token = Oidc::new("", "", "").token_in(&answer, UNIX_EPOCH);
            let expected = end.map(|end| UNIX_EPOCH + Duration::from_secs(end));
            assert_eq!(token.ok().map(|token| token.expires), expected, "{answer}");
        }
    }
}
