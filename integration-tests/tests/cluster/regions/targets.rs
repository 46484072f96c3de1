//! The topic and the table into which a job of `tally` writes its numbers.

use integration_tests::kafka::Topic;
use integration_tests::tunnels::Servers;
use integration_tests::until;
use postgres::{Client, NoTls};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) struct Targets<'a> {
    servers: &'a Servers,
    topic: Topic,
    table: String,
}

impl<'a> Targets<'a> {
    pub fn create(servers: &'a Servers) -> Self {
        let topic = Topic::new(&servers.kafka, "tally", 1);
        let table = topic.name.replace('-', "_");
        // Without a key, the table shows each repeated row.
        let create = format!("DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (number bigint)");

        let targets = Targets { servers, topic, table };
        targets.connect().batch_execute(&create).expect("the table is created");
        targets
    }

    fn connect(&self) -> Client {
        Client::connect(&self.servers.postgres, NoTls).expect("the database answers")
    }

    /// Returns the options of the job.
    pub fn options(&self) -> Vec<&str> {
        let Servers { kafka, postgres } = self.servers;
        vec!["--kafka", kafka, &self.topic.name, "--postgres", postgres, &self.table]
    }

    /// Locks the markers of a job like a commit whose machine was lost, but without a timeout.
    pub fn abandon_commit(&self, job: &str) -> Client {
        let mut client = self.connect();
        let markers = format!("SELECT 1 FROM tidegate_commits WHERE sink LIKE '%{job}%'");
        assert!(client.execute(&markers, &[]).expect("the sink has created the table") > 0);

        // A real commit may have been faster.
        client
            .batch_execute(&format!("BEGIN; {markers} FOR UPDATE SKIP LOCKED"))
            .expect("it locks");
        client
    }

    /// Waits until the table has all numbers below `end`. Returns the number of repeated rows.
    pub fn repeats_in_table(&self, end: u64) -> u64 {
        let mut client = self.connect();
        let mut count = |what: &str| {
            let row = client.query_one(&format!("SELECT {what} FROM {}", self.table), &[]);
            row.expect("the table exists").get::<_, i64>(0) as u64
        };

        let below_end = format!("count(DISTINCT number) FILTER (WHERE number < {end})");
        until("the table lacks no number", || count(&below_end) == end);
        count("count(*) - count(DISTINCT number)")
    }

    /// Reads the topic until it has had all numbers below `end`. Returns the number of repeated records.
    pub fn repeats_in_topic(&self, end: u64) -> u64 {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", &self.servers.kafka)
            .set("group.id", &self.topic.name)
            .set("isolation.level", "read_committed")
            .set("enable.auto.commit", "false")
            .create()
            .expect("these settings are sound");
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(&self.topic.name, 0, Offset::Beginning).expect("an offset");
        consumer.assign(&partitions).expect("the topic exists");

        let mut missing: BTreeSet<u64> = (0..end).collect();
        let mut repeats = 0;
        until("the topic lacks no number", || {
            while let Some(Ok(message)) = consumer.poll(Duration::from_millis(10)) {
                let number = serde_json::from_slice(message.payload().unwrap_or_default());
                let number: u64 = number.expect("it is a number");
                repeats += u64::from(number < end && !missing.remove(&number));
            }
            missing.is_empty()
        });
        repeats
    }
}

impl Drop for Targets<'_> {
    fn drop(&mut self) {
        // A transaction of a lost region may still hold a lock.
        let drop = format!("SET lock_timeout = '1s'; DROP TABLE {}", self.table);
        let client = Client::connect(&self.servers.postgres, NoTls);
        let _ = client.and_then(|mut client| client.batch_execute(&drop));
    }
}
