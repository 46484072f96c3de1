//! Requests to the JobManagers of a cluster. If one does not answer, the client tries the next one.

mod long_request;

use super::KnownCluster;
use crate::http::TOKEN_VARIABLE;
use crate::system::pause::pause;
use crate::system::{dns, private_file};
use crate::tls::TlsFiles;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_engine::sync::Mutex;
use ureq::http::Method;
use ureq::{Agent, Body};

/// The longest wait for one response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for the response to a heartbeat. It is short, so that the next JobManager gets the heartbeat in
/// time if one is unreachable.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(600);

/// The longest wait for the response to a heartbeat that JobManagers in several regions must record.
const DISTANT_HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1500);

/// The idle connections to each JobManager that are kept for downloads. A new one costs round trips between regions.
const MAX_IDLE_DOWNLOADS: usize = 16;

/// The longest time without progress while a file is transferred.
const TRANSFER_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest time for which a command retries if nothing listens at any address: processes that restart are back soon.
const REFUSED_PATIENCE: Duration = Duration::from_millis(1500);

/// The delay after none of the JobManagers has answered.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The size limit of a response that is read into memory.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// The reasons for which a request fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No JobManager answers.
    #[error(
        "no JobManager answers at {urls}: {reason}; start a cluster with `tidegate cluster start`"
    )]
    Unreachable {
        /// The URLs of all known JobManagers.
        urls: String,
        /// The last error.
        reason: String,
    },
    /// JobManagers answer, but none of them leads.
    #[error(
        "no JobManager leads the cluster at {urls}: too few of them are there or reach each other; its running jobs keep running"
    )]
    NoLeader {
        /// The URLs of all known JobManagers.
        urls: String,
    },
    /// A JobManager rejects the request.
    #[error("{text}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The reason.
        text: String,
    },
}

/// The JobManagers of a cluster.
#[derive(Debug)]
pub struct JobManagers {
    /// Makes all requests but file transfers.
    agent: OnceLock<Agent>,
    /// Makes the requests of [`JobManagers::download`].
    downloads: OnceLock<Agent>,
    timeout: Duration,
    tls: Option<TlsFiles>,
    urls: Mutex<Vec<String>>,
    /// The index of the JobManager that answered last.
    preferred: AtomicUsize,
    token: Option<String>,
    /// The time for which a request is retried if no JobManager answers.
    pub patience: Duration,
    /// The time for which it is retried if nothing listens at any address.
    refused_patience: Duration,
}

impl JobManagers {
    /// Creates a client for these URLs.
    pub fn new(urls: Vec<String>, token: Option<String>) -> Self {
        JobManagers {
            agent: OnceLock::new(),
            downloads: OnceLock::new(),
            timeout: REQUEST_TIMEOUT,
            tls: None,
            urls: Mutex::new(urls),
            preferred: AtomicUsize::new(0),
            token,
            patience: Duration::from_secs(10),
            refused_patience: Duration::MAX,
        }
    }

    /// Gives up soon if nothing listens at any address. Processes of a cluster wait longer, as their JobManagers restart.
    pub fn for_command(self) -> Self {
        JobManagers { refused_patience: REFUSED_PATIENCE, ..self }
    }

    /// Creates a client for the cluster at this URL. If this user has started the cluster on this machine, token and
    /// certificates come from its file, and otherwise from `token` and `tls`. A token in the environment takes
    /// precedence.
    pub fn find(url: &str, token: Option<String>, tls: Option<TlsFiles>) -> Self {
        let known = KnownCluster::find(url);
        let tls = match &known {
            Some(known) => known.tls.clone(),
            None => tls,
        };

        let address = url.trim_end_matches('/');
        let url = match address.split_once("://") {
            Some((_, host)) if known.is_some() && tls.is_some() => format!("https://{host}"),
            Some(_) => address.to_owned(),
            None if tls.is_some() => format!("https://{address}"),
            None => format!("http://{address}"),
        };

        let known = known.unwrap_or_default();
        let token = std::env::var(TOKEN_VARIABLE)
            .ok()
            .filter(|token| !token.is_empty())
            .or(Some(known.token).filter(|token| !token.is_empty()))
            .or(token)
            .filter(|token| !token.is_empty());

        // With TLS, the client must not send the token to a JobManager without it.
        let scheme = |url: &str| url.split("://").next().map(str::to_owned);
        let others = known
            .jobmanagers
            .into_iter()
            .filter(|other| *other != url && scheme(other) == scheme(&url));
        let urls = std::iter::once(url.clone()).chain(others);
        JobManagers::new(urls.collect(), token).with_tls(tls)
    }

    /// Creates a client for one of the JobManagers.
    pub fn only(&self, url: String) -> Self {
        JobManagers::new(vec![url], self.token.clone()).with_tls(self.tls.clone())
    }

    /// Sets the certificates.
    pub fn with_tls(self, tls: Option<TlsFiles>) -> Self {
        JobManagers { agent: OnceLock::new(), downloads: OnceLock::new(), tls, ..self }
    }

    /// Sets the longest wait for each response.
    pub fn waiting_for(self, timeout: Duration) -> Self {
        JobManagers { agent: OnceLock::new(), timeout, ..self }
    }

    fn agent(&self) -> Result<&Agent, ureq::Error> {
        if let Some(agent) = self.agent.get() {
            return Ok(agent);
        }
        let agent = self.new_agent(Some(self.timeout))?;
        Ok(self.agent.get_or_init(|| agent))
    }

    fn new_agent(&self, timeout: Option<Duration>) -> Result<Agent, ureq::Error> {
        // An error of the agent would only have the status, and not the reason in the response.
        let config = Agent::config_builder().http_status_as_error(false);
        let config = match timeout {
            Some(_) => config,
            None => config
                .max_idle_connections(MAX_IDLE_DOWNLOADS)
                .max_idle_connections_per_host(MAX_IDLE_DOWNLOADS),
        };

        let config = config
            .timeout_global(timeout)
            .timeout_connect(Some(REQUEST_TIMEOUT))
            // A proxy could read the token. The agent would use one from the environment, even for this machine.
            .proxy(None)
            .timeout_per_read(Some(TRANSFER_IDLE_TIMEOUT))
            .timeout_per_write(Some(TRANSFER_IDLE_TIMEOUT))
            .build();
        Ok(TlsFiles::agent(self.tls.as_ref(), config).map_err(io::Error::from)?)
    }

    /// Returns the URLs of all known JobManagers.
    pub fn urls(&self) -> Vec<String> {
        self.urls.lock().clone()
    }

    /// Returns the URL of the JobManager that answered last.
    pub(super) fn preferred_url(&self) -> Option<String> {
        let urls = self.urls.lock();
        urls.get(self.preferred.load(Relaxed)).cloned()
    }

    /// Sets the URLs of all JobManagers, as one of them has reported them. An empty list changes nothing.
    pub fn update_urls(&self, urls: Vec<String>) {
        dns::prefetch(&urls);

        let mut known = self.urls.lock();
        if !urls.is_empty() && *known != urls {
            *known = urls;
            // The index belongs to the old list.
            self.preferred.store(0, Relaxed);
        }
    }

    /// Sends a GET request, and decodes the response.
    pub fn get<R: DeserializeOwned>(&self, path: &str) -> Result<R, CallError> {
        self.call(Method::GET, path, &(), None)
    }

    /// Sends a POST request with a message, and decodes the response.
    pub fn post<A: Serialize, R: DeserializeOwned>(
        &self,
        path: &str,
        message: &A,
    ) -> Result<R, CallError> {
        self.call(Method::POST, path, message, None)
    }

    /// Sends a heartbeat. If a JobManager does not answer soon, the next one gets the same heartbeat.
    pub fn report<A: Serialize, R: DeserializeOwned>(
        &self,
        path: &str,
        report: &A,
    ) -> Result<R, CallError> {
        self.call(Method::POST, path, report, Some(HEARTBEAT_TIMEOUT))
    }

    /// Sends a heartbeat with news, which JobManagers in other regions must record before the response.
    pub(super) fn report_news<A: Serialize, R: DeserializeOwned>(
        &self,
        path: &str,
        report: &A,
    ) -> Result<R, CallError> {
        self.call(Method::POST, path, report, Some(DISTANT_HEARTBEAT_TIMEOUT))
    }

    /// Sends a PUT request with a message.
    pub(super) fn put<A: Serialize>(&self, path: &str, message: &A) -> Result<(), CallError> {
        let _: IgnoredAny = self.call(Method::PUT, path, message, None)?;
        Ok(())
    }

    /// Sends a DELETE request.
    pub fn delete(&self, path: &str) -> Result<(), CallError> {
        let _: IgnoredAny = self.call(Method::DELETE, path, &(), None)?;
        Ok(())
    }

    /// Sends a GET request, and returns the response as text.
    pub fn get_text(&self, path: &str) -> Result<String, CallError> {
        let mut answer = self.send(|url| {
            let mut request = self.agent()?.get(locate(url, path));
            if let Some(token) = &self.token {
                request = request.header("Authorization", format!("Bearer {token}"));
            }
            request.call()
        })?;
        read(&mut answer)
    }

    fn call<A: Serialize, R: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        message: &A,
        timeout: Option<Duration>,
    ) -> Result<R, CallError> {
        let body = match method {
            Method::GET => Vec::new(),
            _ => encode(message)?,
        };

        let mut answer = self.send(|url| {
            let agent = self.agent()?;
            let request = self.request(method.clone(), url, path).body(&body[..])?;
            match timeout {
                None => agent.run(request),
                Some(_) => {
                    agent.run(agent.configure_request(request).timeout_global(timeout).build())
                }
            }
        })?;
        decode(&mut answer)
    }

    /// Begins a request with JSON to one JobManager.
    fn request(&self, method: Method, url: &str, path: &str) -> ureq::http::request::Builder {
        let request = ureq::http::Request::builder()
            .method(method)
            .uri(locate(url, path))
            .header("Content-Type", "application/json");
        match &self.token {
            Some(token) => request.header("Authorization", format!("Bearer {token}")),
            None => request,
        }
    }

    /// Uploads a file to a path. Retries like all other requests.
    pub fn put_file(&self, path: &str, file: &File) -> Result<(), CallError> {
        self.send(|url| {
            // An earlier attempt may have read some of the file.
            let mut content = file.try_clone()?;
            std::io::Seek::rewind(&mut content)?;

            // A large file may take longer than the timeout of other requests.
            let mut request = self.new_agent(None)?.put(locate(url, path));
            if let Some(token) = &self.token {
                request = request.header("Authorization", format!("Bearer {token}"));
            }
            request.send(content)
        })
        .map(drop)
    }

    /// Downloads a file that only this user may read. It gets its name once it is complete.
    pub fn fetch_file(&self, path: &str, to: &Path) -> Result<(), CallError> {
        let mut answer = self.send(|url| {
            let mut request = self.new_agent(None)?.get(locate(url, path));
            if let Some(token) = &self.token {
                request = request.header("Authorization", format!("Bearer {token}"));
            }
            request.call()
        })?;

        // Other processes may download the same file at the same time.
        let partial = to.with_extension(format!("{}.part", std::process::id()));
        let mut store = || {
            let mut file = private_file::open(
                &partial,
                OpenOptions::new().write(true).create(true).truncate(true),
            )?;
            std::io::copy(&mut answer.body_mut().as_reader(), &mut file)?;
            file.sync_all()?;
            std::fs::rename(&partial, to)
        };
        store().map_err(|error| {
            let file = to.display();
            rejected(0, format!("could not download {file}: {error}"))
        })
    }

    /// Sends a GET request, or a POST request with a body, and returns the response while it arrives.
    #[doc(hidden)]
    pub fn download(
        &self,
        path: &str,
        body: Option<&[u8]>,
    ) -> Result<Box<dyn io::Read>, CallError> {
        let answer = self.send(|url| {
            let method = if body.is_some() { Method::POST } else { Method::GET };
            let mut request = ureq::http::Request::builder().method(method).uri(locate(url, path));
            if let Some(token) = &self.token {
                request = request.header("Authorization", format!("Bearer {token}"));
            }

            let agent = match self.downloads.get() {
                Some(agent) => agent,
                None => {
                    let agent = self.new_agent(None)?;
                    self.downloads.get_or_init(|| agent)
                }
            };
            agent.run(request.body(body.unwrap_or_default())?)
        })?;
        Ok(Box::new(answer.into_body().into_reader()))
    }

    /// Sends a request to one JobManager after the other, until one answers.
    fn send(
        &self,
        request: impl Fn(&str) -> Result<ureq::http::Response<Body>, ureq::Error>,
    ) -> Result<ureq::http::Response<Body>, CallError> {
        let began = Instant::now();
        loop {
            let urls = self.urls();
            let first = self.preferred.load(Relaxed);
            let mut reason = String::new();
            let mut any_answers = false;
            let mut any_listens = false;

            for index in (0..urls.len()).map(|n| (first + n) % urls.len()) {
                match request(&urls[index]) {
                    // This JobManager knows no leader, or is losing its leadership.
                    Ok(answer) if answer.status().as_u16() == 503 => any_answers = true,
                    Ok(mut answer) => {
                        self.preferred.store(index, Relaxed);
                        let status = answer.status().as_u16();
                        if status < 400 {
                            return Ok(answer);
                        }

                        let text = read(&mut answer)?.trim().to_owned();
                        let is_other_server = text.is_empty() || text.starts_with('<');
                        let url = &urls[index];
                        return Err(if is_other_server {
                            let text = format!("{url} answers {status}, and is not a JobManager");
                            rejected(status, text)
                        } else {
                            rejected(status, text)
                        });
                    }
                    Err(error) => {
                        any_listens |= !is_refused(&error);
                        reason = error.to_string();
                    }
                }
            }

            let patience = if any_answers || any_listens {
                self.patience
            } else {
                self.patience.min(self.refused_patience)
            };
            if began.elapsed() >= patience {
                let urls = urls.join(", ");
                return Err(if any_answers {
                    CallError::NoLeader { urls }
                } else {
                    CallError::Unreachable { urls, reason }
                });
            }
            pause(RETRY_DELAY);
        }
    }
}

/// Returns `true` if no process listens at the address.
fn is_refused(error: &ureq::Error) -> bool {
    matches!(error, ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused)
}

fn rejected(status: u16, text: String) -> CallError {
    CallError::Refused { status, text }
}

fn read(answer: &mut ureq::http::Response<Body>) -> Result<String, CallError> {
    answer
        .body_mut()
        .with_config()
        .limit(MAX_RESPONSE_BYTES)
        .read_to_string()
        .map_err(|error| rejected(0, format!("could not read the response: {error}")))
}

/// Returns the URL of a path, which may have the name of a job in it.
fn locate(url: &str, path: &str) -> String {
    const NOT_IN_URLS: &AsciiSet =
        &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'`');
    format!("{url}{}", utf8_percent_encode(path, NOT_IN_URLS))
}

fn encode<A: Serialize>(message: &A) -> Result<Vec<u8>, CallError> {
    serde_json::to_vec(message).map_err(|error| rejected(0, error.to_string()))
}

fn decode<R: DeserializeOwned>(answer: &mut ureq::http::Response<Body>) -> Result<R, CallError> {
    let text = read(answer)?;
    // A response without content is decoded as `()`, which is `null` in JSON.
    let text = if text.is_empty() { "null" } else { &text };
    serde_json::from_str(text).map_err(|error| {
        let advice = "run the same version of Tidegate as the cluster";
        rejected(0, format!("could not decode the response: {error}; {advice}"))
    })
}
