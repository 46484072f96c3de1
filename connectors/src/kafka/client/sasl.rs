//! The ways in which a client logs in.

use crate::kafka::tokens::renewal::Tokens;
use crate::kafka::tokens::{MECHANISM, TokenProvider};
#[cfg(feature = "kafka-logins")]
use crate::kafka::tokens::{amazon::MskIam, oidc::Oidc};
use std::fmt;

/// SASL credentials: a user name and a password, or tokens.
#[derive(Clone, PartialEq, Eq)]
pub struct Sasl {
    pub(super) mechanism: &'static str,
    pub(super) proof: Proof,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Proof {
    Password { user: String, password: String },
    Tokens(Tokens),
}

impl Sasl {
    fn new(mechanism: &'static str, user: impl Into<String>, password: impl Into<String>) -> Self {
        Sasl { mechanism, proof: Proof::Password { user: user.into(), password: password.into() } }
    }

    /// Uses PLAIN, which sends the password itself. Use it together with [`Tls`](super::Tls) only.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::{Sasl, Tls}};
    ///
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9095").topic("payments");
    /// assert!(payments.tls(Tls::new()).sasl(Sasl::plain("alice", "secret")).build().is_ok());
    /// ```
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        Sasl::new("PLAIN", user, password)
    }

    /// Uses SCRAM-SHA-256, which never sends the password.
    ///
    /// ```
    /// use tidegate::connectors::kafka::Sasl;
    ///
    /// let alice = Sasl::scram_sha_256("alice", "secret");
    /// assert_eq!(format!("{alice:?}"), "Sasl(SCRAM-SHA-256 as alice)", "logs never show the password");
    /// ```
    pub fn scram_sha_256(user: impl Into<String>, password: impl Into<String>) -> Self {
        Sasl::new("SCRAM-SHA-256", user, password)
    }

    /// Uses SCRAM-SHA-512, which never sends the password.
    ///
    /// ```
    /// use tidegate::connectors::kafka::{ClientSettings, Sasl};
    ///
    /// let mut settings = ClientSettings::new();
    /// settings.bootstrap_servers("kafka:9094");
    /// settings.sasl(Sasl::scram_sha_512("alice", "secret"));
    /// assert_eq!(settings.config(&[], &[])?.get("security.protocol"), Some("SASL_PLAINTEXT"));
    /// # Ok::<(), tidegate::connectors::kafka::KafkaError>(())
    /// ```
    pub fn scram_sha_512(user: impl Into<String>, password: impl Into<String>) -> Self {
        Sasl::new("SCRAM-SHA-512", user, password)
    }

    /// Uses OAUTHBEARER with the tokens of a provider. Clones of this value share each token.
    ///
    /// ```
    /// use std::time::SystemTime;
    /// use tidegate::connectors::kafka::{Sasl, Token};
    /// use tidegate::prelude::*;
    ///
    /// let login = Sasl::token(|| {
    ///     let token = std::fs::read_to_string("/var/run/secrets/kafka/token")?;
    ///     Ok(Token::new(token.trim(), SystemTime::now() + Duration::from_secs(60)))
    /// });
    /// ```
    pub fn token(provider: impl TokenProvider) -> Self {
        Sasl { mechanism: MECHANISM, proof: Proof::Tokens(Tokens::new(provider)) }
    }

    /// Uses the tokens of an issuer.
    #[cfg(feature = "kafka-logins")]
    pub fn oidc(issuer: Oidc) -> Self {
        Sasl::token(issuer)
    }

    /// Logs in to Amazon's MSK in a region such as `eu-west-1`, with the same credentials as for S3.
    #[cfg(feature = "kafka-logins")]
    pub fn aws_msk_iam(region: impl Into<String>) -> Self {
        Sasl::token(MskIam { region: region.into() })
    }
}

impl fmt::Debug for Sasl {
    /// Leaves out the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.proof {
            Proof::Password { user, .. } => write!(f, "Sasl({} as {user})", self.mechanism),
            Proof::Tokens(_) => write!(f, "Sasl({})", self.mechanism),
        }
    }
}
