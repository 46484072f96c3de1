//! Requests to a REST catalog about one table. All of them block.

use super::table::Table;
use crate::kit::Tls;
use crate::kit::advice::{CATALOG_LOGIN, CATALOG_TLS, RENAME_SINK, WAREHOUSE};
use crate::kit::bucket::{explained, wait};
use crate::kit::http::{body_of, client_for, root_cause};
use http::{Method, Request, header};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::{Value, json};
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_login;
use tidegate_object_storage::{amazon_credentials, environment, is_local};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// An answer has all snapshots of the table, of less than 1 KB each.
const MAX_ANSWER_BYTES: usize = 256 << 20;

const NOT_FOUND: u16 = 404;
const CONFLICT: u16 = 409;

#[derive(Clone, Default)]
pub(super) enum Login {
    #[default]
    None,
    Token(String),
    Client {
        id: String,
        secret: String,
    },
    Amazon {
        service: String,
        region: String,
    },
}

/// The way to a table.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub url: String,
    pub table: String,
    pub warehouse: Option<String>,
    pub login: Login,
    pub tls: Tls,
    pub scope: Option<String>,
    pub token_url: Option<String>,
}

struct Answer {
    status: u16,
    body: Vec<u8>,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Fails unless the request has succeeded. Only an external error may go away by itself.
    fn accept(self) -> Result<Self> {
        if (200..300).contains(&self.status) {
            return Ok(self);
        }

        let json = self.json();
        let reason = [&json["error"]["message"], &json["error"], &json["message"]]
            .into_iter()
            .find_map(Value::as_str)
            .unwrap_or_default();
        let message = format!("status {} {reason:.500}", self.status)
            .trim_end()
            .replace(char::is_control, " ");
        Err(match self.status {
            408 | 429 | 500.. => Error::external(message),
            401 | 403 | 419 => {
                Error::user(format_args!("{message}; check {CATALOG_LOGIN}, and their rights"))
            }
            _ => Error::user(format_args!("{message}; check the URL and {WAREHOUSE}")),
        })
    }
}

fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');
    utf8_percent_encode(text, RESERVED)
}

pub(super) struct Catalog {
    pub access: Access,
    client: reqwest::Client,
    /// The URL of the namespaces, once the catalog has named it.
    namespaces: Option<String>,
    /// The settings that the catalog gives all its tables.
    defaults: Value,
    token: Option<String>,
    amazon: Option<AwsCredentialProvider>,
}

impl Catalog {
    /// Creates a client, without a request.
    pub fn new(access: &Access) -> Result<Self> {
        let Access { url, table, .. } = access;
        if !table.contains('.') || table.split('.').any(str::is_empty) {
            return Err(Error::user(format_args!(
                "invalid table '{table}': expected NAMESPACE.TABLE"
            )));
        }
        if !url.starts_with("http") || url.contains('@') || reqwest::Url::parse(url).is_err() {
            return Err(Error::user(format_args!(
                "invalid catalog '{}': expected a URL such as https://HOST:8181, without a login",
                without_login(url.as_ref())
            )));
        }

        // A catalog may redirect to any URL.
        let client = client_for(&[], &access.tls)
            .map_err(|need| Error::user(format_args!("the catalog at {url} {need}")))?
            .timeout(REQUEST_TIMEOUT);
        let client = if is_local(url) { client.no_proxy() } else { client };

        let is_signed = matches!(access.login, Login::Amazon { .. });
        Ok(Catalog {
            access: Access { url: url.trim_end_matches('/').to_owned(), ..access.clone() },
            client: client.build().map_err(Error::external)?,
            namespaces: None,
            defaults: Value::Null,
            token: None,
            amazon: is_signed
                .then(|| amazon_credentials(&environment()))
                .transpose()
                .map_err(Error::user)?,
        })
    }

    /// Returns the table, if it exists.
    pub fn load(&mut self) -> Result<Option<Table>> {
        let answer = self.ask("load", &self.table_path(), None, NOT_FOUND)?;
        answer
            .map(|answer| Table::parse(&self.access.table, &answer.body, &self.defaults))
            .transpose()
    }

    /// Returns the table. Fails unless it still has this UUID.
    pub fn load_same(&mut self, uuid: u128) -> Result<Table> {
        let change = match self.load()? {
            Some(table) if table.metadata.uuid().as_u128() == uuid => return Ok(table),
            Some(_) => "dropped and created again",
            None => "dropped or renamed",
        };
        Err(Error::user(format_args!(
            "the table {} was {change}, and the checkpoint keeps its waiting rows; bring it back, or {RENAME_SINK} and resume with --allow-non-restored-state",
            self.access.table
        )))
    }

    /// Creates the table and its namespace, unless another writer has.
    pub fn create(&mut self, mut table: Value) -> Result {
        let (namespace, name) = self.names();
        let levels = json!({ "namespace": Vec::from_iter(namespace.split('.')), "properties": {} });
        table["name"] = name.into();

        // A user may have the right to create tables, and no namespaces.
        if self.ask("find the namespace of", &self.namespace_path(), None, NOT_FOUND)?.is_none() {
            self.ask("create the namespace of", "", Some(&levels), CONFLICT)?;
        }
        self.ask("create", &format!("{}/tables", self.namespace_path()), Some(&table), CONFLICT)
            .map(drop)
    }

    /// Changes the table. Returns `false` if a requirement no longer holds. After an error, the outcome is unknown.
    pub fn commit(
        &mut self,
        table: &Table,
        mut requirements: Vec<Value>,
        updates: Value,
    ) -> Result<bool> {
        requirements.push(
            json!({ "type": "assert-table-uuid", "uuid": table.metadata.uuid().to_string() }),
        );
        let request = json!({ "requirements": requirements, "updates": updates });
        Ok(self.ask("commit to", &self.table_path(), Some(&request), CONFLICT)?.is_some())
    }

    fn names(&self) -> (&str, &str) {
        self.access.table.rsplit_once('.').unwrap_or_default()
    }

    fn namespace_path(&self) -> String {
        format!("/{}", escape(&self.names().0.replace('.', "\x1f")))
    }

    fn table_path(&self) -> String {
        format!("{}/tables/{}", self.namespace_path(), escape(self.names().1))
    }

    /// Sends a request to a path below the namespaces. Returns `None` for the `expected` refusal.
    fn ask(
        &mut self,
        action: &str,
        path: &str,
        body: Option<&Value>,
        expected: u16,
    ) -> Result<Option<Answer>> {
        let answer = self
            .namespaces()
            .and_then(|namespaces| self.send(&format!("{namespaces}{path}"), body));
        let Access { url, table, .. } = &self.access;
        answer
            .and_then(|answer| (answer.status != expected).then(|| answer.accept()).transpose())
            .map_err(|error| {
                explained(format_args!("could not {action} the table {table} at {url}"), &error)
            })
    }

    fn namespaces(&mut self) -> Result<String> {
        if let Some(url) = &self.namespaces {
            return Ok(url.clone());
        }

        let query = self
            .access
            .warehouse
            .as_ref()
            .map(|name| format!("?warehouse={}", escape(name)))
            .unwrap_or_default();
        let config =
            self.send(&format!("{}/v1/config{query}", self.access.url), None)?.accept()?.json();
        self.defaults = ["defaults", "overrides"]
            .iter()
            .filter_map(|part| config[part].as_object().cloned())
            .flatten()
            .collect();

        let prefix = self.defaults["prefix"]
            .as_str()
            .filter(|prefix| !prefix.is_empty())
            .map(|prefix| format!("/{prefix}"))
            .unwrap_or_default();
        Ok(self.namespaces.insert(format!("{}/v1{prefix}/namespaces", self.access.url)).clone())
    }

    /// Sends a request, and once more with a new token if the old one has expired.
    fn send(&mut self, url: &str, body: Option<&Value>) -> Result<Answer> {
        loop {
            let is_new = self.token.is_none();
            if is_new {
                self.token = self.log_in()?;
            }

            let mut request = Request::builder()
                .method(if body.is_some() { Method::POST } else { Method::GET })
                .uri(url)
                .header(header::CONTENT_TYPE, "application/json")
                .header("x-iceberg-access-delegation", "vended-credentials");
            if let Some(token) = &self.token {
                request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
            }

            let answer =
                self.execute(request.body(body.map(Value::to_string).unwrap_or_default()))?;
            if is_new || !matches!(answer.status, 401 | 419) {
                return Ok(answer);
            }
            self.token = None;
        }
    }

    fn log_in(&self) -> Result<Option<String>> {
        let Access { url, login, scope, token_url, .. } = &self.access;
        let (id, secret) = match login {
            Login::Client { id, secret } => (escape(id), escape(secret)),
            Login::Token(token) => return Ok(Some(token.trim().to_owned())),
            Login::None | Login::Amazon { .. } => return Ok(None),
        };

        let scope = escape(scope.as_deref().unwrap_or("catalog"));
        let request = Request::post(token_url.clone().unwrap_or(format!("{url}/v1/oauth/tokens")))
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(format!(
                "grant_type=client_credentials&client_id={id}&client_secret={secret}&scope={scope}"
            ));
        let answer = self
            .execute(request)
            .and_then(Answer::accept)
            .map_err(|error| explained("the login failed", &error))?;
        Ok(answer.json()["access_token"].as_str().map(str::to_owned))
    }

    fn execute(&self, request: http::Result<Request<String>>) -> Result<Answer> {
        let mut request = request.map_err(Error::user)?;
        let answer = async {
            self.sign(&mut request).await.map_err(Error::external)?;
            let request = request.try_into().map_err(Error::user)?;
            let mut response = self.client.execute(request).await.map_err(unanswered)?;

            let body = body_of(&mut response, MAX_ANSWER_BYTES).await.map_err(unanswered)?;
            let body = body.ok_or_else(|| {
                Error::user("the answer has more than 256 MiB; expire old snapshots")
            })?;
            Ok(Answer { status: response.status().as_u16(), body })
        };
        wait(answer).map_err(Error::external)?
    }

    async fn sign(&self, request: &mut Request<String>) -> object_store::Result<()> {
        if let (Login::Amazon { service, region }, Some(credentials)) =
            (&self.access.login, &self.amazon)
        {
            let mut signed = request.clone().map(Into::into);
            AwsAuthorizer::new(&*credentials.get_credential().await?, service, region)
                .try_authorize(&mut signed, None)?;
            *request.headers_mut() = signed.into_parts().0.headers;
        }
        Ok(())
    }
}

fn unanswered(error: reqwest::Error) -> Error {
    let cause = root_cause(&error);
    if cause.to_lowercase().contains("certificate") {
        return Error::external(format_args!("{cause}; check the URL and {CATALOG_TLS}"));
    }
    Error::external(format_args!("{cause}; check the URL, and that the catalog runs"))
}
