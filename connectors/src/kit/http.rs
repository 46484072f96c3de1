//! The start of every HTTP client of a connector: its resolver, its name and its certificates.

#[cfg(any(feature = "http", feature = "iceberg", feature = "kafka-logins"))]
mod retry_after;

#[cfg(any(feature = "http", feature = "iceberg", feature = "kafka-logins"))]
pub(crate) use retry_after::retry_after;

use super::Tls;
use super::dns::CachingResolver;
use reqwest::{Certificate, ClientBuilder, Identity};
use std::path::Path;

/// Begins a client for these URLs, or for any if there are none. An error continues a sentence about the server: "needs ca.pem: ..".
pub(crate) fn client_for(urls: &[&str], tls: &Tls) -> Result<ClientBuilder, String> {
    // An error means that a provider is installed already, and any is good.
    #[allow(deprecated, reason = "the successor of ring needs cmake")]
    drop(rustls::crypto::ring::default_provider().install_default());
    let mut builder = ClientBuilder::new()
        .user_agent(concat!("tidegate/", env!("CARGO_PKG_VERSION")))
        .dns_resolver(CachingResolver);

    if let Some(path) = &tls.authority {
        let authorities = Certificate::from_pem_bundle(&read(path)?).map_err(unusable)?;
        builder = builder.tls_certs_only(authorities);
    } else if !urls.is_empty() && urls.iter().all(|url| url.starts_with("http:")) {
        // Small systems lack the certificates of public authorities.
        builder = builder.tls_certs_only([]);
    }

    if let Some((certificate, key)) = &tls.certificate {
        let both = [read(certificate)?, read(key)?].join(&b'\n');
        builder = builder.identity(Identity::from_pem(&both).map_err(unusable)?);
    }
    Ok(builder)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("needs {}: {error}", path.display()))
}

/// Words the error of a client that can't be built, like those of [`client_for`].
pub(crate) fn unusable(error: reqwest::Error) -> String {
    format!("needs valid certificates as PEM: {}", root_cause(&error))
}

/// Returns the system's message. The errors above it only say that a request has failed.
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Reads the body of an answer; `None` if it is longer than `max_bytes`.
pub(crate) async fn body_of(
    response: &mut reqwest::Response,
    max_bytes: usize,
) -> reqwest::Result<Option<Vec<u8>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > max_bytes {
            return Ok(None);
        }
    }
    Ok(Some(body))
}
