//! Requests to a REST catalog about one table. All of them block.

mod config;
mod requests;

use super::history::History;
use super::table::Table;
use crate::kit::Tls;
use crate::kit::advice::{LOCATION, RENAME_SINK};
use crate::kit::bucket::explained;
use crate::kit::client::retry_delay;
use crate::kit::http::client_for;
use config::Config;
use object_store::aws::AwsCredentialProvider;
use requests::{Answer, escape};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::location::without_login;
use tidegate_object_storage::{amazon_credentials, environment, is_local};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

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
    /// The settings of Iceberg's own client.
    pub properties: BTreeMap<String, String>,
}

pub(super) struct Catalog {
    pub access: Access,
    client: reqwest::Client,
    /// The URL of the namespaces, once the catalog has named it.
    namespaces: Option<String>,
    config: Config,
    token: Option<String>,
    /// The time at which the token is renewed, if it has a lifetime.
    renewal: Option<Instant>,
    /// The time of the next try, if the last answer has asked for one.
    busy_until: Option<Instant>,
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
        let client = client.redirect(config::redirects_for(access));
        let client = if is_local(url) { client.no_proxy() } else { client };

        let is_signed = matches!(access.login, Login::Amazon { .. });
        Ok(Catalog {
            access: Access { url: url.trim_end_matches('/').to_owned(), ..access.clone() },
            client: client.build().map_err(Error::external)?,
            namespaces: None,
            config: Config::merged(&access.properties, &Value::Null)?,
            token: None,
            renewal: None,
            busy_until: None,
            amazon: is_signed
                .then(|| amazon_credentials(&environment()))
                .transpose()
                .map_err(Error::user)?,
        })
    }

    /// Returns the time for which the catalog wants no request.
    pub fn requested_pause(&self) -> Duration {
        self.busy_until.map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()))
    }

    /// Repeats some work while the catalog says that it is busy. One that doesn't answer at all may have another address.
    pub fn patiently<R>(
        &mut self,
        timeout: Duration,
        work: impl Fn(&mut Self) -> Result<R>,
    ) -> Result<R> {
        let began = Instant::now();
        let mut retries = 0;
        loop {
            let result = work(self);
            let pause = self.requested_pause().max(retry_delay(retries));
            match result {
                Err(error) if self.busy_until.is_some() && began.elapsed() + pause < timeout => {
                    tracing::warn!("{error}; tries again")
                }
                result => return result,
            }

            std::thread::park_timeout(pause);
            retries += 1;
        }
    }

    /// Returns all snapshots of the table.
    pub fn load_history(&mut self) -> Result<History> {
        Ok(self.load_with("all")?.map(|table| table.history).unwrap_or_default())
    }

    /// Returns the table, if it exists.
    pub fn load(&mut self) -> Result<Option<Table>> {
        self.load_with("refs")
    }

    fn load_with(&mut self, snapshots: &str) -> Result<Option<Table>> {
        let path = format!("{}?snapshots={snapshots}", self.table_path());
        let answer = self.ask("load", &path, None, NOT_FOUND)?;
        answer
            .map(|answer| Table::parse(&self.access.table, &answer.body, &self.config.settings))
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
        let found = self.ask("find the namespace of", &self.namespace_path(), None, NOT_FOUND)?;
        if found.is_none() {
            self.ask("create the namespace of", "", Some(&levels), CONFLICT)?;
        }

        let tables = format!("{}/tables", self.namespace_path());
        let refusal = match self.ask("create", &tables, Some(&table), CONFLICT) {
            Err(error) if error.kind() != ErrorKind::External && table["location"].is_null() => {
                error
            }
            created => return created.map(drop),
        };

        // Glue chooses no location. Other catalogs have rules of their own for that, so it is not sent at first.
        let namespace = found.map(|answer| answer.json()).unwrap_or_default();
        let Some(folder) = ["location", "locationUri"]
            .iter()
            .find_map(|name| namespace["properties"][name].as_str())
        else {
            return Err(Error::user(format_args!(
                "{}; if the catalog chooses no folder, set {LOCATION}",
                refusal.message()
            )));
        };
        table["location"] = format!("{}/{}", folder.trim_end_matches('/'), self.names().1).into();
        self.ask("create", &tables, Some(&table), CONFLICT).map(drop)
    }

    /// Changes the table. Returns its new history; `None` if a requirement no longer holds. After an error, the outcome is unknown.
    pub fn commit(
        &mut self,
        table: &Table,
        mut requirements: Vec<Value>,
        updates: Value,
    ) -> Result<Option<History>> {
        requirements.push(
            json!({ "type": "assert-table-uuid", "uuid": table.metadata.uuid().to_string() }),
        );
        let request = json!({ "requirements": requirements, "updates": updates });

        let own_login =
            table.token.clone().map(|token| (self.token.replace(token), self.renewal.take()));
        let answer = self.ask("commit to", &self.table_path(), Some(&request), CONFLICT);
        if let Some(login) = own_login {
            (self.token, self.renewal) = login;
        }
        Ok(answer?.map(|answer| History::parse(&answer.body).unwrap_or_default()))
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
        let answer =
            self.send(&format!("{}/v1/config{query}", self.access.url), None)?.accept()?.json();

        self.config = Config::merged(&self.access.properties, &answer)?;
        let namespaces = self.config.namespaces_at(&self.access.url);
        Ok(self.namespaces.insert(namespaces).clone())
    }
}
