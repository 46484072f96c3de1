//! Builder of the Kafka source. `build()` checks all settings.

use super::deserialize::{Deserializer, Nullable};
use super::enumerate::Search;
use super::group_offsets::GroupAccess;
use super::prefetch::Prefetch;
use super::settings::{ConsumerPreset, EventTime, StartingOffsets, Topics};
use super::{DEFAULT_DISCOVERY_INTERVAL, DEFAULT_START_TIMEOUT, KafkaSource};
use crate::kafka::client::{ClientSettings, KafkaError, Sasl, Tls};
use crate::kafka::outage::{self, STATISTICS_INTERVALS, STATISTICS_PURPOSE};
use crate::kit::advice::{NAMED_GROUP, OUTAGE_TIMEOUT};
use crate::kit::dead_letters::OnError;
use regex_lite::Regex;
use std::time::Duration;

/// Settings of a [`KafkaSource`].
#[derive(Clone, Debug)]
#[must_use = "call .build()"]
pub struct KafkaSourceBuilder<D> {
    deserializer: D,
    client: ClientSettings,
    topics: Vec<String>,
    pattern: Option<String>,
    group_id: Option<String>,
    starting: StartingOffsets,
    bounded: bool,
    event_time: EventTime,
    preset: ConsumerPreset,
    on_error: OnError,
    discovery: Option<Duration>,
    start_timeout: Duration,
    outage_timeout: Duration,
    max_poll_records: Option<usize>,
}

/// Properties that the user can't change. Checkpoints keep the read positions, so nothing is committed
/// automatically. Without end-of-partition events a bounded source would never end.
const FIXED: [(&str, &str); 3] = [
    ("enable.auto.commit", "false"),
    ("enable.auto.offset.store", "false"),
    ("enable.partition.eof", "true"),
];

const DEFAULTS: [(&str, &str); 7] = [
    ("isolation.level", "read_committed"),
    // An offset that was deleted is an error; otherwise records would be skipped silently.
    ("auto.offset.reset", "error"),
    ("allow.auto.create.topics", "false"),
    // Queues are short, so one that was full must be filled again soon.
    ("fetch.queue.backoff.ms", "5"),
    // The outage timer runs on these statistics.
    ("statistics.interval.ms", "1000"),
    // With librdkafka's default of 10 s, the job would continue late after an outage.
    ("reconnect.backoff.max.ms", "1000"),
    ("client.id", "tidegate"),
];

impl<D: Deserializer> KafkaSourceBuilder<D> {
    pub(super) fn new(deserializer: D) -> Self {
        KafkaSourceBuilder {
            deserializer,
            client: ClientSettings::new(),
            topics: Vec::new(),
            pattern: None,
            group_id: None,
            starting: StartingOffsets::default(),
            bounded: false,
            event_time: EventTime::default(),
            preset: ConsumerPreset::default(),
            on_error: OnError::Fail,
            discovery: Some(DEFAULT_DISCOVERY_INTERVAL),
            start_timeout: DEFAULT_START_TIMEOUT,
            outage_timeout: outage::DEFAULT_BROKER_TIMEOUT,
            max_poll_records: None,
        }
    }

    /// Sets the brokers to contact first: `host:port`, separated by commas.
    ///
    /// ```
    /// use tidegate::connectors::KafkaSource;
    ///
    /// let flights = KafkaSource::string().topic("flights");
    /// let error = flights.clone().build().unwrap_err();
    /// assert!(error.to_string().starts_with("no broker was named"));
    /// assert!(flights.bootstrap_servers("kafka-1:9092,kafka-2:9092").build().is_ok());
    /// ```
    pub fn bootstrap_servers(mut self, servers: impl Into<String>) -> Self {
        self.client.bootstrap_servers(servers);
        self
    }

    /// Adds a topic.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSource;
    /// let trips = KafkaSource::string().topic("taxi-trips").topic("bus-trips");
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topics.push(topic.into());
        self
    }

    /// Adds several topics.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSource;
    /// let cities = ["berlin", "lagos", "lima"];
    /// let weather = KafkaSource::string().topics(cities.map(|city| format!("weather-{city}")));
    /// ```
    pub fn topics<T: Into<String>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        self.topics.extend(topics.into_iter().map(Into::into));
        self
    }

    /// Reads all topics whose whole name matches this regular expression, including topics that are created later.
    ///
    /// ```
    /// use tidegate::connectors::KafkaSource;
    ///
    /// let source = KafkaSource::string().bootstrap_servers("localhost:9092");
    /// assert!(source.clone().topic_pattern("orders-(eu|us)").build().is_ok());
    /// assert!(source.topic_pattern("orders-(eu|us").build().is_err(), "a parenthesis is missing");
    /// ```
    pub fn topic_pattern(mut self, pattern: impl Into<String>) -> Self {
        self.pattern = Some(pattern.into());
        self
    }

    /// Names the consumer group to which offsets are committed after each checkpoint, so that tools can show its
    /// lag. Jobs never read them back, except with [`StartingOffsets::Group`].
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSource;
    /// let orders = KafkaSource::string().topic("orders").group_id("order-processor");
    /// ```
    pub fn group_id(mut self, group: impl Into<String>) -> Self {
        self.group_id = Some(group.into());
        self
    }

    /// Sets the start position for a job without a checkpoint. The default is the oldest record.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::StartingOffsets};
    /// use tidegate::prelude::*;
    ///
    /// let midnight = StartingOffsets::Timestamp(Timestamp(1_767_225_600_000));
    /// let clicks = KafkaSource::string().topic("clicks").starting_offsets(midnight);
    /// ```
    pub fn starting_offsets(mut self, starting: StartingOffsets) -> Self {
        self.starting = starting;
        self
    }

    /// Ends the input at the offsets that are the partitions' ends when the job starts. The default is `false`: the
    /// source never ends.
    ///
    /// ```no_run
    /// use tidegate::{connectors::KafkaSource, prelude::*};
    ///
    /// # fn main() -> Result<()> {
    /// let env = StreamEnv::with_parallelism(1);
    /// let orders = KafkaSource::string().bootstrap_servers("localhost:9092").topic("orders").bounded(true);
    /// env.source("orders", orders.build()?).sink("print", Print::new());
    /// env.execute("all orders up to now")?; // returns, since the input ends
    /// # Ok(()) }
    /// ```
    pub fn bounded(mut self, bounded: bool) -> Self {
        self.bounded = bounded;
        self
    }

    /// Sets the origin of the event time. The default is the record's timestamp in Kafka.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::EventTime};
    ///
    /// let measured = EventTime::Header("measured-at".to_owned());
    /// let meters = KafkaSource::f64().topic("meters").event_time(measured);
    /// ```
    pub fn event_time(mut self, event_time: EventTime) -> Self {
        self.event_time = event_time;
        self
    }

    /// Chooses properties for a purpose, such as high throughput.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::ConsumerPreset};
    ///
    /// let ticks = KafkaSource::f64().topic("ticks").preset(ConsumerPreset::LowLatency);
    /// ```
    pub fn preset(mut self, preset: ConsumerPreset) -> Self {
        self.preset = preset;
        self
    }

    /// Limits the number of records that a subtask reads per turn.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSource;
    /// let scans = KafkaSource::bytes().topic("x-ray-scans").max_poll_records(10);
    /// ```
    pub fn max_poll_records(mut self, records: usize) -> Self {
        self.max_poll_records = Some(records.max(1));
        self
    }

    /// Sets the policy for records that can't be read. By default the first one fails the job.
    ///
    /// ```
    /// use tidegate::connectors::{DeadLetters, KafkaSource};
    ///
    /// let meters = KafkaSource::json::<f64>().topic("meters").on_error(DeadLetters::file("bad-meters.jsonl"));
    /// ```
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }

    /// Reads a null value as `None`. Without this, it is a bad record.
    ///
    /// ```
    /// use tidegate::{connectors::KafkaSource, prelude::*};
    ///
    /// # fn users(env: &StreamEnv) -> Result<()> {
    /// let users = KafkaSource::string().bootstrap_servers("localhost:9092").topic("users").nullable();
    /// env.source("users", users.build()?)
    ///     .map(|user: Option<String>| user.unwrap_or_else(|| "deleted".to_owned()))
    ///     .sink("print", Print::new());
    /// # Ok(()) }
    /// ```
    pub fn nullable(self) -> KafkaSourceBuilder<Nullable<D>> {
        self.wrap(Nullable)
    }

    pub(super) fn wrap<W>(self, wrapper: impl FnOnce(D) -> W) -> KafkaSourceBuilder<W> {
        KafkaSourceBuilder {
            deserializer: wrapper(self.deserializer),
            client: self.client,
            topics: self.topics,
            pattern: self.pattern,
            group_id: self.group_id,
            starting: self.starting,
            bounded: self.bounded,
            event_time: self.event_time,
            preset: self.preset,
            on_error: self.on_error,
            discovery: self.discovery,
            start_timeout: self.start_timeout,
            outage_timeout: self.outage_timeout,
            max_poll_records: self.max_poll_records,
        }
    }

    /// Sets the interval of the partition discovery, which finds new partitions, new topics that match the pattern,
    /// and deleted topics. The default is 10 s. `None` looks only at the start.
    ///
    /// ```
    /// # use tidegate::{connectors::KafkaSource, prelude::*};
    /// let hourly = KafkaSource::string().topic("audit").discovery_interval(Duration::from_secs(3600));
    /// let never = KafkaSource::string().topic("audit").discovery_interval(None);
    /// ```
    pub fn discovery_interval(mut self, every: impl Into<Option<Duration>>) -> Self {
        self.discovery = every.into();
        self
    }

    /// Sets the time to find brokers, topics and each further partition at the start. After it the job fails. The default is 10 s.
    ///
    /// ```
    /// # use tidegate::{connectors::KafkaSource, prelude::*};
    /// let patient = KafkaSource::string().topic("orders").start_timeout(Duration::from_secs(60));
    /// ```
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout;
        self
    }

    /// Sets how long a running job waits while no broker answers. After it the job fails. The default is 2 minutes.
    /// The log, the progress line and the metric `brokers.silence.seconds` show that the job waits.
    ///
    /// ```
    /// # use tidegate::{connectors::KafkaSource, prelude::*};
    /// let orders = KafkaSource::string().bootstrap_servers("localhost:9092").topic("orders");
    /// assert!(orders.clone().outage_timeout(Duration::from_secs(600)).build().is_ok());
    /// assert!(orders.outage_timeout(Duration::ZERO).build().is_err(), "no broker could answer in time");
    /// ```
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn broker_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Encrypts the connections to the brokers.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::Tls};
    ///
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9093").topic("payments").tls(Tls::new());
    /// ```
    pub fn tls(mut self, tls: Tls) -> Self {
        self.client.tls(tls);
        self
    }

    /// Authenticates the source with a user name and a password.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, kafka::Sasl};
    ///
    /// let alice = Sasl::scram_sha_512("alice", "secret");
    /// let payments = KafkaSource::string().bootstrap_servers("kafka:9094").topic("payments").sasl(alice);
    /// ```
    pub fn sasl(mut self, sasl: Sasl) -> Self {
        self.client.sasl(sasl);
        self
    }

    /// Sets a property of librdkafka. It overrides presets and defaults.
    ///
    /// ```
    /// use tidegate::connectors::KafkaSource;
    ///
    /// let orders = KafkaSource::string().bootstrap_servers("localhost:9092").topic("orders");
    /// assert!(orders.clone().property("fetch.min.bytes", "65536").build().is_ok());
    /// let error = orders.property("fetch.max.wait.ms", "50").build().unwrap_err();
    /// assert!(error.to_string().contains("librdkafka calls it fetch.wait.max.ms"));
    /// ```
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        if name == "group.id" {
            self.group_id = Some(value);
        } else {
            self.client.property(name, value);
        }
        self
    }

    /// Checks the settings and creates the source. It does not connect to a broker yet.
    ///
    /// ```
    /// use tidegate::connectors::KafkaSource;
    ///
    /// let error = KafkaSource::string().bootstrap_servers("localhost:9092").build().unwrap_err();
    /// assert!(error.to_string().starts_with("no topic was named"));
    /// ```
    pub fn build(self) -> Result<KafkaSource<D>, KafkaError> {
        let mut defaults = DEFAULTS.to_vec();
        defaults.extend(self.preset.properties());
        let mut config = self.client.with_login(&defaults, &FIXED)?;

        self.client.within("statistics.interval.ms", STATISTICS_INTERVALS, STATISTICS_PURPOSE)?;
        if self.discovery.is_some_and(|every| every.is_zero()) {
            return Err(KafkaError::Missing(
                ".discovery_interval(..) of nothing asks the brokers without a rest; give it a time, or None to \
                 look for no new partitions",
            ));
        }
        if self.outage_timeout.is_zero() {
            return Err(KafkaError::missing(format!(
                "{OUTAGE_TIMEOUT} of nothing gives up before any broker can answer"
            )));
        }

        // librdkafka assigns partitions only to consumers with a group, even if they never commit to it.
        let group = self.group_id.as_deref().unwrap_or("tidegate");
        if group.is_empty() {
            return Err(KafkaError::property("group.id", "it is empty"));
        }
        config.set("group.id", group);
        if self.starting == StartingOffsets::Group && self.group_id.is_none() {
            return Err(KafkaError::missing(NAMED_GROUP));
        }

        Ok(KafkaSource {
            search: Search {
                topics: selected_topics(self.topics, self.pattern)?,
                starting: self.starting,
                bounded: self.bounded,
                every: self.discovery,
                start_timeout: self.start_timeout,
            },
            servers: self.client.servers().to_owned(),
            group: GroupAccess::new(group),
            commits_offsets: self.group_id.is_some(),
            outage_timeout: self.outage_timeout,
            prefetch: Prefetch::new(&self.client),
            config,
            deserializer: self.deserializer,
            event_time: self.event_time,
            on_error: self.on_error,
            max_poll_records: self
                .max_poll_records
                .or(self.preset.max_poll_records())
                .unwrap_or(usize::MAX),
        })
    }
}

fn selected_topics(topics: Vec<String>, pattern: Option<String>) -> Result<Topics, KafkaError> {
    let is_valid = |topic: &String| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        !topic.is_empty() && topic.len() <= 249 && topic.chars().all(is_allowed)
    };

    match (topics, pattern) {
        (topics, None) if topics.is_empty() => Err(KafkaError::Missing(
            "no topic was named: add .topic(\"..\") or .topic_pattern(\"..\")",
        )),
        (topics, None) => match topics.iter().find(|topic| !is_valid(topic)) {
            Some(topic) => Err(KafkaError::Topic(topic.clone())),
            None => Ok(Topics::List(topics)),
        },
        (topics, Some(_)) if !topics.is_empty() => Err(KafkaError::Missing(
            "topics were named and a pattern was given: leave out one of them",
        )),
        // Without the parentheses, `^` and `$` would each apply to one side of `a|b` only.
        (_, Some(pattern)) => match Regex::new(&format!("^(?:{pattern})$")) {
            Ok(regex) => Ok(Topics::Pattern(regex)),
            Err(error) => Err(KafkaError::Pattern(pattern, error.to_string())),
        },
    }
}

#[cfg(test)]
mod tests;
