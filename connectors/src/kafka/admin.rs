//! Creates and deletes topics.

use super::client::{ClientSettings, KafkaError};
use super::client_errors::ClientErrors;
use rdkafka::admin::{
    AdminClient, AdminOptions, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication,
    TopicResult,
};
use rdkafka::error::{KafkaResult, RDKafkaErrorCode};
use rdkafka::metadata::Metadata;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};

/// Timeout for one request to a broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for reading a setting. Callers continue without it, and some clusters never answer.
const SETTING_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before the next attempt.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Creates and deletes topics. Every call waits for its outcome, and fails if no broker answers.
pub struct KafkaAdmin {
    client: Arc<AdminClient<ClientErrors>>,
    errors: ClientErrors,
    servers: String,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl KafkaAdmin {
    /// Creates a client for these brokers. It connects with the first call.
    ///
    /// ```no_run
    /// use tidegate::connectors::kafka::{ClientSettings, KafkaAdmin};
    ///
    /// let mut settings = ClientSettings::new();
    /// settings.bootstrap_servers("localhost:9092");
    /// let admin = KafkaAdmin::new(&settings)?;
    /// # Ok::<(), tidegate::connectors::kafka::KafkaError>(())
    /// ```
    pub fn new(settings: &ClientSettings) -> Result<Self, KafkaError> {
        let mut config = settings.with_login(&[("client.id", "tidegate")], &[])?;
        // Otherwise a request for a missing topic would create it.
        config.set("allow.auto.create.topics", "false");

        let errors = ClientErrors::default();
        errors.watch_login(&config);
        let client = config
            .connect(errors.clone())
            .map_err(|error| KafkaError::Client(error.to_string()))?;
        Ok(KafkaAdmin { client, errors, servers: settings.servers().to_owned() })
    }

    /// Returns the number of partitions of a topic, or `None` if the topic does not exist.
    ///
    /// ```no_run
    /// # use tidegate::{Result, connectors::kafka::KafkaAdmin};
    /// # fn check(admin: &KafkaAdmin) -> Result<()> {
    /// if let Some(partitions) = admin.partitions("orders")? {
    ///     println!("a source of 'orders' can use {partitions} subtasks");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn partitions(&self, topic: &str) -> Result<Option<i32>> {
        let metadata = self.fetch_metadata(topic)?;

        Ok(metadata
            .topics()
            .iter()
            .find(|found| found.name() == topic)
            // Brokers describe unknown topics too, with an error.
            .filter(|found| found.error().is_none() && !found.partitions().is_empty())
            .map(|found| found.partitions().len() as i32))
    }

    /// Creates a topic. `settings` are those of the topic, such as `("retention.ms", "604800000")`. The brokers'
    /// default is the number of replicas. Returns `false` if the topic exists.
    ///
    /// ```no_run
    /// # use tidegate::{Result, connectors::kafka::KafkaAdmin};
    /// # fn prepare(admin: &KafkaAdmin) -> Result<()> {
    /// let week = ("retention.ms", "604800000");
    /// let created = admin.create("orders", 8, &[week])?;
    /// assert!(!admin.create("orders", 8, &[week])?, "the topic exists now");
    /// # Ok(()) }
    /// ```
    pub fn create(&self, topic: &str, partitions: i32, settings: &[(&str, &str)]) -> Result<bool> {
        self.create_with_replicas(topic, partitions, None, settings)
    }

    /// Returns the number of replicas of a topic's first partition; `None` if there is no such topic.
    pub(crate) fn replicas(&self, topic: &str) -> Result<Option<i32>> {
        let metadata = self.fetch_metadata(topic)?;
        let found = metadata.topics().iter().find(|found| found.name() == topic);
        let partition = found.and_then(|found| found.partitions().first());
        Ok(partition.map(|partition| partition.replicas().len() as i32))
    }

    pub(crate) fn create_with_replicas(
        &self,
        topic: &str,
        partitions: i32,
        replicas: Option<i32>,
        settings: &[(&str, &str)],
    ) -> Result<bool> {
        // -1 lets the brokers choose the number of replicas.
        let mut new =
            NewTopic::new(topic, partitions, TopicReplication::Fixed(replicas.unwrap_or(-1)));
        for (name, value) in settings {
            new = new.set(name, value);
        }

        match self.await_error_code(self.client.create_topics([&new], &options()))? {
            Some(RDKafkaErrorCode::TopicAlreadyExists) => Ok(false),
            Some(code) => Err(self.refused("create", topic, code)),
            None => {
                self.await_leaders(topic, partitions)?;
                Ok(true)
            }
        }
    }

    /// Deletes a topic and its records. Returns `false` if there is no such topic.
    ///
    /// ```no_run
    /// # use tidegate::{Result, connectors::kafka::KafkaAdmin};
    /// # fn clean_up(admin: &KafkaAdmin) -> Result<()> {
    /// admin.remove("orders-test")?;
    /// assert_eq!(admin.partitions("orders-test")?, None);
    /// # Ok(()) }
    /// ```
    pub fn remove(&self, topic: &str) -> Result<bool> {
        match self.await_error_code(self.client.delete_topics(&[topic], &options()))? {
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => Ok(false),
            Some(code) => Err(self.refused("delete", topic, code)),
            None => Ok(true),
        }
    }

    /// Creates an empty topic, and deletes one of the same name first.
    ///
    /// ```no_run
    /// # use tidegate::{Result, connectors::kafka::KafkaAdmin};
    /// # fn before_each_run(admin: &KafkaAdmin) -> Result<()> {
    /// admin.recreate("benchmark-results", 4, &[("cleanup.policy", "delete")])?;
    /// # Ok(()) }
    /// ```
    pub fn recreate(&self, topic: &str, partitions: i32, settings: &[(&str, &str)]) -> Result {
        self.remove(topic)?;

        let started = Instant::now();
        // The broker deletes the old topic in the background, and until then its name is taken.
        while !self.create(topic, partitions, settings)? {
            if started.elapsed() > REQUEST_TIMEOUT {
                let why = format_args!(
                    "could not empty the topic '{topic}' of {}: the broker does not finish deleting it",
                    self.servers
                );
                return Err(Error::external(why));
            }
            thread::park_timeout(RETRY_DELAY);
        }
        Ok(())
    }

    /// Raises the number of partitions of a topic to `partitions`.
    ///
    /// ```no_run
    /// # use tidegate::{Result, connectors::kafka::KafkaAdmin};
    /// # fn scale(admin: &KafkaAdmin) -> Result<()> {
    /// admin.grow("orders", 16)?;
    /// assert_eq!(admin.partitions("orders")?, Some(16));
    /// # Ok(()) }
    /// ```
    pub fn grow(&self, topic: &str, partitions: i32) -> Result {
        let new = NewPartitions::new(topic, partitions.max(0) as usize);
        match self.await_error_code(self.client.create_partitions([&new], &options()))? {
            Some(code) => Err(self.refused("add partitions to", topic, code)),
            None => self.await_leaders(topic, partitions),
        }
    }

    /// Returns a setting of a topic, or `None` if the brokers don't tell it.
    pub(crate) fn setting(&self, topic: &str, name: &str) -> Result<Option<String>> {
        let asked = [ResourceSpecifier::Topic(topic)];
        let options = AdminOptions::new().request_timeout(Some(SETTING_TIMEOUT));
        let request = self.client.describe_configs(asked.iter(), &options);
        let answer = wait(request, REQUEST_TIMEOUT)
            .ok_or_else(|| self.silent())?
            .map_err(|error| self.unanswered(&error))?;

        let described = answer.into_iter().next().and_then(Result::ok);
        Ok(described.and_then(|all| all.get(name)?.value.clone()))
    }

    fn fetch_metadata(&self, topic: &str) -> Result<Metadata> {
        self.client
            .inner()
            .fetch_metadata(Some(topic), REQUEST_TIMEOUT)
            .map_err(|error| self.unanswered(&error))
    }

    /// Waits for the answer to a request. Returns the error code of the topic, `None` on success.
    fn await_error_code(
        &self,
        answer: impl Future<Output = KafkaResult<Vec<TopicResult>>>,
    ) -> Result<Option<RDKafkaErrorCode>> {
        // The request has its own timeout. The longer one guards against a client that never answers.
        let results = match wait(answer, REQUEST_TIMEOUT + REQUEST_TIMEOUT) {
            None => return Err(self.silent()),
            Some(results) => results.map_err(|error| self.unanswered(&error))?,
        };
        Ok(results.into_iter().find_map(|result| result.err().map(|(_, code)| code)))
    }

    /// Waits until each partition has a leader. Before that, clients can't use the topic.
    fn await_leaders(&self, topic: &str, partitions: i32) -> Result {
        let started = Instant::now();
        loop {
            let metadata = self.fetch_metadata(topic)?;

            let found = metadata.topics().iter().flat_map(|topic| topic.partitions());
            if found.filter(|partition| partition.leader() >= 0).count() as i32 >= partitions {
                return Ok(());
            }
            if started.elapsed() > REQUEST_TIMEOUT {
                return Err(self.silent());
            }
            thread::park_timeout(RETRY_DELAY);
        }
    }

    fn silent(&self) -> Error {
        let trouble = self.errors.error_suffix();
        Error::external(format_args!(
            "no broker of {} answers within {REQUEST_TIMEOUT:?}{trouble}",
            self.servers
        ))
    }

    fn unanswered(&self, error: &rdkafka::error::KafkaError) -> Error {
        let trouble = self.errors.error_suffix();
        Error::external(format_args!("{} does not answer: {error}{trouble}", self.servers))
    }

    fn refused(&self, what: &str, topic: &str, code: RDKafkaErrorCode) -> Error {
        let advice = match code {
            RDKafkaErrorCode::TopicAuthorizationFailed
            | RDKafkaErrorCode::ClusterAuthorizationFailed => {
                format!("; grant this client the right to {what} it")
            }
            _ => String::new(),
        };
        Error::external(format_args!(
            "{} could not {what} the topic '{topic}': {code}{advice}",
            self.servers
        ))
    }
}

fn options() -> AdminOptions {
    AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT))
}

/// Blocks until the future is complete, at most for `timeout`.
fn wait<T>(future: impl Future<Output = T>, timeout: Duration) -> Option<T> {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    let until = Instant::now() + timeout;

    loop {
        if let Poll::Ready(ready) = future.as_mut().poll(&mut context) {
            return Some(ready);
        }

        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return None;
        }
        // A wake-up before this line isn't lost: parking returns immediately then.
        thread::park_timeout(left);
    }
}
