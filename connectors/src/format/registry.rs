//! The client for schema registries with Confluent's API.

mod client;
mod fetcher;
mod ids;
mod reading;
mod schemas;
#[cfg(feature = "avro")]
#[cfg(test)]
pub(super) mod tests;
mod writing;

#[cfg(any(feature = "avro", feature = "protobuf"))]
pub(super) use ids::IdPlace;
pub(super) use reading::SchemaCache;
pub(super) use schemas::RegisteredSchema;
pub use writing::Subject;
pub(super) use writing::{Registration, check_fields};

use crate::kit::Tls;
use client::{Credentials, Settings};
use fetcher::Fetcher;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::metrics::Descriptions;

pub(crate) const METRICS: Descriptions = &[(
    "registry.silence.seconds",
    "Seconds since the schema registry answered last; 0 while it does.",
)];

/// A schema registry with Confluent's API. Clones share the schemas that they have fetched.
///
/// ```
/// use tidegate::connectors::format::SchemaRegistry;
///
/// let registry = SchemaRegistry::new("https://one:8081,https://two:8081").basic_auth("orders-job", "secret");
/// assert!(!format!("{registry:?}").contains("secret"));
/// ```
#[derive(Clone)]
pub struct SchemaRegistry(Arc<Fetcher>);

impl SchemaRegistry {
    /// Creates a client for a URL, or for several that are separated by commas. Sends no request yet.
    pub fn new(urls: impl AsRef<str>) -> Self {
        SchemaRegistry(Fetcher::new(Settings::new(urls.as_ref())))
    }

    fn with(self, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = self.0.settings.clone();
        change(&mut settings);
        SchemaRegistry(Fetcher::new(settings))
    }

    /// Authenticates with a user and a password, or with an API key and its secret.
    pub fn basic_auth(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.with(|settings| {
            settings.credentials = Some(Credentials::Basic(user.into(), password.into()))
        })
    }

    /// Authenticates with a token.
    pub fn bearer_token(self, token: impl Into<String>) -> Self {
        self.with(|settings| settings.credentials = Some(Credentials::Bearer(token.into())))
    }

    /// Sets the authorities to trust, and the client's certificate.
    pub fn tls(self, tls: Tls) -> Self {
        self.with(|settings| settings.tls = tls)
    }

    /// Trusts the authorities in a PEM file instead of those of the system.
    #[deprecated(note = "use `.tls(Tls::new().authority(..))`")]
    pub fn ca_file(self, path: impl Into<PathBuf>) -> Self {
        self.with(|settings| settings.tls.authority = Some(path.into()))
    }

    /// Authenticates with a certificate and its key, both as PEM files.
    #[deprecated(note = "use `.tls(Tls::new().certificate(..))`")]
    pub fn client_certificate(
        self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.with(|settings| settings.tls.certificate = Some((certificate.into(), key.into())))
    }

    /// Sets the length of schema ids in messages: 4 by default, or 8 as for the serializers of Apicurio 2.
    pub fn id_bytes(self, bytes: usize) -> Self {
        self.with(|settings| settings.id_bytes = bytes)
    }

    /// Reads the ids at the start of messages as Apicurio's global ids, which its serializers of version 2 write by default.
    /// Otherwise, they are the ids of Confluent's API. Sinks can't write global ids.
    pub fn global_ids(self, are_global: bool) -> Self {
        self.with(|settings| settings.has_global_ids = Some(are_global))
    }

    /// Sets how long a running job waits for a registry that doesn't answer. The default is 2 minutes.
    pub fn outage_timeout(self, timeout: Duration) -> Self {
        self.with(|settings| settings.timeout = timeout)
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Sets how long an id that the registry doesn't know is retried, because its instances lag. The default is 30 s.
    pub fn unknown_id_timeout(self, timeout: Duration) -> Self {
        self.with(|settings| settings.unknown_id_timeout = timeout)
    }

    /// Creates a registry without a server, in which the id of this message names this schema.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn with_schema(schema: &str, message: &super::Message<'_>, id_bytes: usize) -> Self {
        let registry = SchemaRegistry::new("").id_bytes(id_bytes);
        if let Some(ids::Framed { id, .. }) =
            ids::Part::new(false).split(message, &registry.0.settings)
        {
            let schema =
                RegisteredSchema { text: schema.to_owned(), ..RegisteredSchema::default() };
            registry.0.insert(fetcher::Key { id, subject: String::new() }, schema);
        }
        registry
    }
}

impl fmt::Debug for SchemaRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SchemaRegistry({})", self.0.settings.addresses())
    }
}
