//! Requests to the API server of Kubernetes, within one namespace.

use super::OrchestratorError::{self, Rejected};
use super::http::{Api, Response};
use reqwest::{Certificate, Method};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use tidegate_actors::dns::CachingResolver;

/// The folder in which Kubernetes provides the service account of a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The address of an API server, and the credentials for it.
#[derive(Clone, Debug)]
pub struct KubernetesApi {
    /// The URL of the server.
    pub url: String,
    /// The file with the bearer token.
    pub token_file: PathBuf,
    /// The file with the server's CA; `None` for the authorities of the system.
    pub ca_file: Option<PathBuf>,
    /// The namespace of all objects.
    pub namespace: String,
}

impl KubernetesApi {
    /// Returns the server and the service account of this pod; `None` outside of a pod, or without a service account.
    pub fn from_pod() -> Option<Self> {
        let host = std::env::var("KUBERNETES_SERVICE_HOST").ok()?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let port = std::env::var("KUBERNETES_SERVICE_PORT").ok()?;
        let account = Path::new(SERVICE_ACCOUNT);
        Some(KubernetesApi {
            url: format!("https://{host}:{port}"),
            token_file: account.join("token"),
            ca_file: Some(account.join("ca.crt")),
            namespace: read(&account.join("namespace")).ok()?,
        })
    }

    /// Fails if the token or the CA can't be read.
    pub fn check(&self) -> Result<(), OrchestratorError> {
        read(&self.token_file)?;
        Namespace::open(self.clone()).map(drop)
    }
}

fn read(file: &Path) -> Result<String, OrchestratorError> {
    fs::read_to_string(file).map(|text| text.trim().to_owned()).map_err(|error| {
        Rejected(format!(
            "could not read the credentials for Kubernetes in {}: {error}",
            file.display()
        ))
    })
}

/// The client for the objects of a namespace.
pub(super) struct Namespace {
    server: KubernetesApi,
    pub api: Api,
}

impl Namespace {
    pub fn open(server: KubernetesApi) -> Result<Self, OrchestratorError> {
        let mut client = reqwest::Client::builder().dns_resolver(CachingResolver);
        if let Some(file) = &server.ca_file {
            let authorities =
                Certificate::from_pem_bundle(read(file)?.as_bytes()).unwrap_or_default();
            if authorities.is_empty() {
                return Err(Rejected(format!(
                    "invalid CA in {}: expected certificates as PEM",
                    file.display()
                )));
            }
            client = client.tls_certs_only(authorities);
        }

        let api = Api::new(format!("Kubernetes at {}", server.url), client)?;
        Ok(Namespace { server, api })
    }

    /// Sends a request for a path such as `pods/NAME`.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        content: Option<&Value>,
        tolerated: &[u16],
    ) -> Result<Response, OrchestratorError> {
        let KubernetesApi { url, namespace, .. } = &self.server;
        let url = format!("{url}/api/v1/namespaces/{namespace}/{path}");
        // Kubernetes replaces the token every hour.
        let token = read(&self.server.token_file)?;
        let request = self.api.client.request(method, url).bearer_auth(token);
        self.api.send(request, content, tolerated).await
    }
}
