//! The certificate authority (CA) of a cluster, which issues a certificate for each role.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use std::fs;
use std::io;
use std::path::Path;
use tidegate_actors::private_file;
use tidegate_actors::tls::CertificateRole;
use tidegate_engine::clock::Clock;
use time::{Duration, OffsetDateTime};

/// The time for which a certificate is valid.
const CERTIFICATE_VALIDITY: Duration = Duration::days(365);

/// The time for which the CA's own certificate is valid.
const AUTHORITY_VALIDITY: Duration = Duration::days(3650);

/// The longest difference between the clocks of two machines at which new certificates are valid.
const MAX_CLOCK_SKEW: Duration = Duration::days(1);

/// The reasons why a certificate can't be issued.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// A file can't be read or written.
    #[error("could not use {path}: {cause}")]
    File {
        /// The path of the file.
        path: String,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The key or a name is invalid.
    #[error("could not make a certificate for {name}: {cause}")]
    Certificate {
        /// The first host of the certificate, or its role.
        name: String,
        /// The error of the library that makes certificates.
        cause: rcgen::Error,
    },
}

/// The CA of a cluster. Protect its key: every process with a certificate of this CA can join the cluster.
///
/// ```
/// use tidegate_actors::tls::{CertificateRole, TlsFiles};
/// use tidegate_cluster::authority::CertificateAuthority;
///
/// let folder = tempfile::tempdir()?;
/// let authority = CertificateAuthority::open(folder.path())?;
/// let keystore = folder.path().join("keystore.pem");
/// std::fs::write(&keystore, authority.issue(CertificateRole::JobManager, &["node1".to_owned()])?)?;
/// let truststore = folder.path().join("ca.pem");
/// let files = TlsFiles { keystore: Some(keystore), truststore };
/// files.check()?;
/// let later = std::time::Duration::from_secs(400 * 24 * 60 * 60);
/// assert!(files.check_in(later).is_err(), "it lasts a year");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's own certificate, as PEM.
    pub certificate: String,
}

impl CertificateAuthority {
    /// Opens the CA in a folder, which consists of `ca.pem` and `ca.key`. Creates it if `ca.pem` is missing.
    pub fn open(folder: &Path) -> Result<Self, AuthorityError> {
        let certificate = &folder.join("ca.pem");
        let key = &folder.join("ca.key");
        let failed =
            |path: &Path, cause| AuthorityError::File { path: path.display().to_string(), cause };

        // A CA without `ca.key` is kept, because its key may be stored at a safer place.
        if !certificate.exists() {
            let (new_certificate, new_key) = Self::generate()?;
            private_file::write(key, new_key.as_bytes()).map_err(|cause| failed(key, cause))?;
            // The certificate is written last, because its presence marks the CA as complete.
            private_file::write(certificate, new_certificate.as_bytes())
                .map_err(|cause| failed(certificate, cause))?;
        }

        let read = |path: &Path| fs::read_to_string(path).map_err(|cause| failed(path, cause));
        Self::from_pem(read(certificate)?, &read(key)?)
    }

    /// Returns the certificate and the key of a new CA, as PEM.
    pub fn generate() -> Result<(String, String), AuthorityError> {
        let key = KeyPair::generate().map_err(invalid_authority)?;
        let certificate = parameters().self_signed(&key).map_err(invalid_authority)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }

    /// Opens the CA with a certificate and a key from [`CertificateAuthority::generate`].
    pub fn from_pem(certificate: String, key: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key).map_err(invalid_authority)?;
        Ok(CertificateAuthority { issuer: Issuer::new(parameters(), key), certificate })
    }

    /// Returns a new certificate with its key, as PEM. It is valid for a year, and for these host names and IP addresses.
    pub fn issue(&self, role: CertificateRole, hosts: &[String]) -> Result<String, AuthorityError> {
        let invalid = |cause| AuthorityError::Certificate {
            name: hosts.first().map_or(role.name(), |host| host).to_owned(),
            cause,
        };

        let mut names = vec![role.name().to_owned()];
        names.extend_from_slice(hosts);
        let mut parameters = CertificateParams::new(names).map_err(invalid)?;
        parameters.distinguished_name = distinguished_name(role.name());
        (parameters.not_before, parameters.not_after) = validity_period(CERTIFICATE_VALIDITY);
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = match role {
            CertificateRole::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
            _ => vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth],
        };

        let key = KeyPair::generate().map_err(invalid)?;
        let certificate = parameters.signed_by(&key, &self.issuer).map_err(invalid)?;
        Ok(format!("{}{}", certificate.pem(), key.serialize_pem()))
    }
}

fn invalid_authority(cause: rcgen::Error) -> AuthorityError {
    AuthorityError::Certificate { name: "the CA".to_owned(), cause }
}

/// Returns the parameters of the CA. They never change, so they aren't read from its certificate.
fn parameters() -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = distinguished_name("Tidegate cluster");
    (parameters.not_before, parameters.not_after) = validity_period(AUTHORITY_VALIDITY);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn distinguished_name(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn validity_period(validity: Duration) -> (OffsetDateTime, OffsetDateTime) {
    let now = OffsetDateTime::UNIX_EPOCH + Duration::milliseconds(Clock::System.now().0);
    (now - MAX_CLOCK_SKEW, now + validity)
}
