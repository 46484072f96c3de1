//! The settings for authentication: certificates and the token of a process.

use super::{Config, ConfigError, JobManagers, TlsFiles, TlsSettings};
use std::path::PathBuf;
use tidegate_engine::error::{Error, Result};

impl Config {
    fn file(&self, name: &str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from)
    }

    /// Returns the origins of `rest.allowed-origins`, as browsers write them.
    #[doc(hidden)]
    pub fn allowed_origins(&self) -> Vec<String> {
        let urls = self.text("rest.allowed-origins").into_iter().flat_map(|urls| urls.split(','));
        let origins = urls.map(|url| {
            let url = url.trim().trim_end_matches('/');
            let usual_port = if url.starts_with("https:") { ":443" } else { ":80" };
            url.strip_suffix(usual_port).unwrap_or(url).to_owned()
        });
        origins.collect()
    }

    /// Returns the certificates of this process; `None` without TLS.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "security.ssl.rest:\n  enabled: true\n  truststore: ca.pem\n")?;
    /// let tls = Config::of_file(&file)?.tls()?.expect("it is enabled");
    /// assert!(tls.rest.truststore.is_absolute(), "the path begins in the folder of the file");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn tls(&self) -> std::result::Result<Option<TlsSettings>, ConfigError> {
        let is_on = |name| self.flag(name) == Some(true);
        let missing = |name: &str, needed_by: &str| ConfigError::Missing {
            name: name.to_owned(),
            needed_by: needed_by.to_owned(),
        };

        let internal = if is_on("security.ssl.internal.enabled") {
            let file = |name| {
                self.file(name).ok_or_else(|| missing(name, "security.ssl.internal.enabled"))
            };
            Some(TlsFiles {
                keystore: Some(file("security.ssl.internal.keystore")?),
                truststore: file("security.ssl.internal.truststore")?,
            })
        } else {
            None
        };
        // Processes and users connect to the same port of a JobManager, so internal TLS also enables TLS for users.
        if internal.is_none() && !is_on("security.ssl.rest.enabled") {
            return Ok(None);
        }

        let inherited = internal.as_ref();
        let keystore = self
            .file("security.ssl.rest.keystore")
            .or(inherited.and_then(|files| files.keystore.clone()));
        let truststore = self
            .file("security.ssl.rest.truststore")
            .or(inherited.map(|files| files.truststore.clone()))
            .ok_or_else(|| missing("security.ssl.rest.truststore", "security.ssl.rest.enabled"))?;
        Ok(Some(TlsSettings { rest: TlsFiles { keystore, truststore }, internal }))
    }

    /// Returns a client for the cluster of this URL, with the token and the certificates of this configuration.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let managers = Config::default().jobmanagers("127.0.0.1:9")?;
    /// assert_eq!(managers.urls()[0], "http://127.0.0.1:9");
    /// # Ok::<(), tidegate::Error>(())
    /// ```
    pub fn jobmanagers(&self, url: &str) -> Result<JobManagers> {
        let tls = self.tls().map_err(Error::user)?;
        tls.as_ref().map_or(Ok(()), TlsSettings::check)?;

        let token = self.file("security.token-file").map(|file| {
            std::fs::read_to_string(&file).map(|token| token.trim().to_owned()).map_err(|error| {
                let file = file.display();
                Error::user(format_args!("could not read the token in {file}: {error}"))
            })
        });

        let tls = tls.as_ref().map(TlsSettings::to_jobmanager);
        Ok(JobManagers::find(url, token.transpose()?, tls))
    }
}
