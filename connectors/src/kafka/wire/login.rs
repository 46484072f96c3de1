//! Logins with SASL: PLAIN, SCRAM and OAUTHBEARER.

use super::connection::Connection;
use super::scram::Scram;
use super::settings::Properties;
use super::{Failure, describe, text};
use crate::kafka::tokens::MECHANISM;
use crate::kafka::tokens::renewal::Tokens;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use openssl::hash::MessageDigest;
use std::time::Duration;

pub(super) const PROPERTIES: &[&str] = &["sasl.mechanism", "sasl.username", "sasl.password"];

#[derive(Clone)]
pub(super) struct Login {
    mechanism: String,
    method: Method,
    user: String,
    password: String,
}

#[derive(Clone)]
enum Method {
    Plain,
    Scram(MessageDigest),
    Tokens(Tokens),
}

impl Login {
    pub fn new(properties: Properties<'_>, tokens: Option<&Tokens>) -> Result<Self, String> {
        let get = |name| properties.get(name).unwrap_or_default().to_owned();
        let mechanism = get("sasl.mechanism");
        let method = match (mechanism.as_str(), tokens) {
            ("PLAIN", _) => Method::Plain,
            ("SCRAM-SHA-256", _) => Method::Scram(MessageDigest::sha256()),
            ("SCRAM-SHA-512", _) => Method::Scram(MessageDigest::sha512()),
            (MECHANISM, Some(tokens)) => Method::Tokens(tokens.clone()),
            _ => return Err("only librdkafka has this kind of login".to_owned()),
        };
        Ok(Login { mechanism, method, user: get("sasl.username"), password: get("sasl.password") })
    }

    /// Logs in. Returns the life of the session, if the broker limits it.
    pub fn perform(&self, connection: &mut Connection) -> Result<Option<Duration>, Failure> {
        let handshake = SaslHandshakeRequest::default().with_mechanism(text(&self.mechanism));
        if let Some(error) = connection.call(&handshake)?.error_code.err() {
            return Err(refused(connection, &describe(error)));
        }

        let last = match &self.method {
            Method::Plain => exchange(connection, format!("\0{}\0{}", self.user, self.password))?,
            Method::Scram(digest) => self.prove_password(connection, *digest)?,
            Method::Tokens(tokens) => present_token(connection, tokens)?,
        };
        let millis = u64::try_from(last.session_lifetime_ms).ok().filter(|millis| *millis > 0);
        Ok(millis.map(Duration::from_millis))
    }

    fn prove_password(
        &self,
        connection: &mut Connection,
        digest: MessageDigest,
    ) -> Result<SaslAuthenticateResponse, Failure> {
        let scram = Scram::new(digest, &self.user).map_err(|error| connection.lost(error))?;
        let challenge = exchange(connection, scram.first_message())?;
        let Some(proof) = scram.prove(&self.password, &challenge.auth_bytes) else {
            return Err(refused(connection, "the broker's challenge is not valid"));
        };

        let answer = exchange(connection, proof.message)?;
        let signature = answer.auth_bytes.split(|byte| *byte == b',').next();
        if signature != Some(proof.expected_answer.as_bytes()) {
            return Err(refused(connection, "the broker doesn't know the password"));
        }
        Ok(answer)
    }
}

fn present_token(
    connection: &mut Connection,
    tokens: &Tokens,
) -> Result<SaslAuthenticateResponse, Failure> {
    let token = tokens.current().ok_or_else(|| refused(connection, "there is no valid token"))?;
    let answer = send(connection, token.login_message())?;

    // A broker explains a refusal in an answer without an error code.
    let explained =
        || (!answer.auth_bytes.is_empty()).then(|| "the broker refuses the token".to_owned());
    if let Some(why) = refusal_in(&answer).or_else(explained) {
        tokens.reject();
        return Err(refused(connection, &why));
    }
    Ok(answer)
}

fn exchange(
    connection: &mut Connection,
    message: String,
) -> Result<SaslAuthenticateResponse, Failure> {
    let answer = send(connection, message)?;
    match refusal_in(&answer) {
        None => Ok(answer),
        Some(why) => Err(refused(connection, &why)),
    }
}

fn send(connection: &mut Connection, message: String) -> Result<SaslAuthenticateResponse, Failure> {
    connection.call(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()))
}

fn refusal_in(answer: &SaslAuthenticateResponse) -> Option<String> {
    let error = answer.error_code.err()?;
    Some(answer.error_message.as_ref().map_or_else(|| describe(error), ToString::to_string))
}

/// Creates the failure of a login. It is not final: a broker that starts may refuse the right password, too.
fn refused(connection: &Connection, why: &str) -> Failure {
    connection.lost(format_args!("could not log in: {why}"))
}
