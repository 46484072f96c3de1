//! Tokens for Amazon's MSK. Each is a URL with a signature of version 4, which the broker verifies; nobody requests it.

use super::{Token, TokenProvider};
use crate::kit::bucket::wait;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use object_store::aws::AwsCredential;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use std::time::{Duration, SystemTime};
use tidegate_engine::error::{Error, Result};
use tidegate_object_storage::{amazon_credentials, environment};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A signature holds for 15 minutes, but the credentials of a role may have only this time left.
const LIFE: Duration = Duration::from_secs(5 * 60);

/// The login with the credentials that buckets use, too.
pub(crate) struct MskIam {
    pub region: String,
}

impl TokenProvider for MskIam {
    fn token(&self) -> Result<Token> {
        // Looking each time finds the keys that have replaced those in a profile.
        let keys = match amazon_credentials(&environment()) {
            Ok(provider) => wait(provider.get_credential())?.map_err(|error| error.to_string()),
            Err(reason) => Err(reason),
        };
        let keys = keys.map_err(|reason| {
            Error::external(format_args!(
                "found no credentials for AWS: {reason}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the machine a role"
            ))
        })?;

        let url = signed_url(&self.region, &keys, jiff::Timestamp::now());
        Ok(Token::new(BASE64_URL_SAFE_NO_PAD.encode(url), SystemTime::now() + LIFE))
    }
}

fn signed_url(region: &str, keys: &AwsCredential, now: jiff::Timestamp) -> String {
    let host = format!("kafka.{region}.amazonaws.com");
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{region}/kafka-cluster/aws4_request", now.strftime("%Y%m%d"));
    let credential = format!("{}/{scope}", keys.key_id);

    // The signature needs them in the order of their names.
    let parameters = [
        ("Action", Some("kafka-cluster:Connect")),
        ("X-Amz-Algorithm", Some(ALGORITHM)),
        ("X-Amz-Credential", Some(credential.as_str())),
        ("X-Amz-Date", Some(time.as_str())),
        ("X-Amz-Expires", Some("900")),
        ("X-Amz-Security-Token", keys.token.as_deref()),
        ("X-Amz-SignedHeaders", Some("host")),
    ];
    let pairs = parameters.into_iter().filter_map(|(name, value)| {
        Some(format!("{name}={}", utf8_percent_encode(value?, ESCAPED)))
    });
    let query = pairs.collect::<Vec<_>>().join("&");

    let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", hash(""));
    let statement = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hash(&request));
    let key = scope.split('/').fold(format!("AWS4{}", keys.secret_key).into_bytes(), sign);
    let signature = hex::encode(sign(key, &statement));
    format!("https://{host}/?{query}&X-Amz-Signature={signature}&User-Agent=tidegate")
}

fn hash(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

fn sign(key: Vec<u8>, text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signatures are those that aws-msk-iam-sasl-signer-python 1.0.2 gives for these keys at this time.
    #[test]
    fn a_token_has_the_signature_of_amazons_signer() {
        for (session, signature) in [
            (None, "123b7c37140d7f12a23f2702bf072e21ce3022e160ef562fca15c7e2d3349b53"),
            (
                Some("dummy/session+token=="),
                "7d8fde0cec606234688d3f9e66b7e5d8aa90ca2d228f35c43c0dbb3af887f436",
            ),
        ] {
            let keys = AwsCredential {
                key_id: "DUMMYKEY".to_owned(),
                secret_key: "dummy-secret".to_owned(),
                token: session.map(str::to_owned),
            };
            let url = signed_url("eu-west-1", &keys, "2026-01-02T03:04:05Z".parse().unwrap());
            assert!(url.contains(&format!("&X-Amz-Signature={signature}&")), "{url}");
        }
    }
}
