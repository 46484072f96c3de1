//! The settings of TLS, which connectors share.

use std::path::{Path, PathBuf};

/// TLS settings: the authorities to trust and, if servers ask for one, the client's certificate. All files are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub(crate) authority: Option<PathBuf>,
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
}

impl Tls {
    /// Trusts the authorities that the system trusts.
    ///
    #[cfg_attr(feature = "kafka", doc = "```")]
    #[cfg_attr(not(feature = "kafka"), doc = "```ignore")]
    /// use tidegate::connectors::{KafkaSource, Tls};
    ///
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9093").topic("payments");
    /// assert!(payments.tls(Tls::new()).build().is_ok());
    /// ```
    pub fn new() -> Self {
        Tls::default()
    }

    /// Trusts only the authorities in this file. The job doesn't start if it can't be read.
    ///
    #[cfg_attr(feature = "kafka", doc = "```")]
    #[cfg_attr(not(feature = "kafka"), doc = "```ignore")]
    /// use tidegate::connectors::{KafkaSource, Tls};
    ///
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9093").topic("payments");
    /// let error = payments.tls(Tls::new().authority("missing/ca.pem")).build().unwrap_err();
    /// assert!(error.to_string().starts_with("property 'ssl.ca.location'"));
    /// ```
    pub fn authority(mut self, path: impl Into<String>) -> Self {
        self.authority = Some(PathBuf::from(path.into()));
        self
    }

    /// Authenticates the client with a certificate and its private key.
    ///
    #[cfg_attr(feature = "kafka", doc = "```no_run")]
    #[cfg_attr(not(feature = "kafka"), doc = "```ignore")]
    /// use tidegate::connectors::{KafkaSource, Tls};
    ///
    /// let tls = Tls::new().authority("ca.pem").certificate("client.pem", "client.key");
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9093").topic("payments").tls(tls).build()?;
    /// # Ok::<(), tidegate::connectors::kafka::KafkaError>(())
    /// ```
    pub fn certificate(mut self, path: impl Into<String>, key_path: impl Into<String>) -> Self {
        self.certificate = Some((PathBuf::from(path.into()), PathBuf::from(key_path.into())));
        self
    }

    /// Returns the file with the trusted authorities, for the client of a connector.
    pub fn authority_file(&self) -> Option<&Path> {
        self.authority.as_deref()
    }

    /// Returns the file with the client's certificate, and that with its key.
    pub fn certificate_files(&self) -> Option<(&Path, &Path)> {
        self.certificate.as_ref().map(|(certificate, key)| (&**certificate, &**key))
    }
}
