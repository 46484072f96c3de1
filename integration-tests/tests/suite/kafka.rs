//! Topics of the shared broker, which has no logins. The sink has no policy for bad records.

use crate::{from_json, new_rows, to_json};
use integration_tests::PATIENCE;
use integration_tests::kafka::{Topic, broker};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::collections::HashMap;
use tidegate::connectors::Tls;
use tidegate::connectors::kafka::{Sasl, StartingOffsets};
use tidegate::prelude::*;
use tidegate::testing::connectors::*;

mod sink {
    super::sink_suite!(super::Topics: values, kills, cuts, old_run, outage, silence, long_rows, mistakes, other_target);
}

mod source {
    super::source_suite!(super::Topics);
}

const PARTITIONS: i32 = 3;

struct Topics {
    broker: &'static str,
    by_name: HashMap<String, Topic>,
}

/// Applies the settings that the builders of sources and sinks share.
macro_rules! connected {
    ($builder:expr, $target:expr) => {{
        let Target { address, table, password, outage_timeout, mistake, .. } = $target;
        let builder = $builder.bootstrap_servers(address).topic(table);
        let builder = match mistake {
            Some(Mistake::Password) => builder.sasl(Sasl::plain("nobody", password)),
            Some(Mistake::Certificate) => builder.tls(Tls::new()),
            _ => builder,
        };
        builder.outage_timeout(*outage_timeout).build()?
    }};
}

impl Fixture for Topics {
    fn start() -> Option<Self> {
        Some(Topics { broker: broker()?, by_name: HashMap::new() })
    }

    fn address(&self) -> Option<String> {
        Some(self.broker.to_owned())
    }

    fn create(&mut self, unique: &str) -> String {
        let topic = Topic::new(self.broker, unique, PARTITIONS);
        let name = topic.name.clone();
        self.by_name.insert(name.clone(), topic);
        name
    }

    fn mistakes(&self) -> &[Mistake] {
        // The broker creates the missing topic of a sink.
        &[Mistake::Password, Mistake::Certificate]
    }

    fn advertisement(&self, port: u16) -> Option<Vec<u8>> {
        let (host, _) = self.broker.rsplit_once(':')?;
        Some([host.as_bytes(), &i32::from(port).to_be_bytes()].concat())
    }
}

impl SinkFixture for Topics {
    fn promise(&self) -> Promise {
        Promise::ExactlyOnce
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        new_rows(changes)
            .sink("topic", connected!(KafkaSink::json().exactly_once(&target.table), target));
        Ok(())
    }

    fn read(&mut self, topic: &str) -> Vec<Sample> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.broker).set("group.id", topic);
        config
            .set("enable.partition.eof", "true")
            .set("enable.auto.commit", "false")
            .set("fetch.wait.max.ms", "10");
        let consumer: BaseConsumer = config.create().expect("these settings are sound");

        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(topic, 0, PARTITIONS - 1);
        partitions
            .set_all_offsets(Offset::Beginning)
            .and_then(|()| consumer.assign(&partitions))
            .expect("they exist");

        let mut rows = Vec::new();
        // The marker of the last commit may still be on its way to a partition.
        let is_at_end = |partition| {
            let positions = consumer.position().expect("it is assigned");
            let end = self.by_name[topic].end(partition);
            end == 0
                || positions
                    .find_partition(topic, partition)
                    .is_some_and(|at| at.offset() == Offset::Offset(end))
        };
        loop {
            match consumer.poll(PATIENCE).expect("the broker answers") {
                Ok(message) => rows.push(from_json(&String::from_utf8_lossy(
                    message.payload().unwrap_or_default(),
                ))),
                Err(KafkaError::PartitionEOF(_)) if (0..PARTITIONS).all(is_at_end) => return rows,
                Err(_) => {}
            }
        }
    }
}

impl SourceFixture for Topics {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        let source = KafkaSource::json()
            .starting_offsets(StartingOffsets::Earliest)
            .start_timeout(target.outage_timeout);
        Ok(env.source("topic", connected!(source.on_error(target.on_error()), target)).boxed())
    }

    fn fill(&mut self, topic: &str, samples: &[Sample]) {
        let topic = &self.by_name[topic];
        for sample in samples {
            topic.append(sample.id as i32 % PARTITIONS, None, Some(to_json(sample).as_bytes()), 0);
        }
        topic.flush();
    }

    fn fill_bad(&mut self, topic: &str, _: i64) {
        self.by_name[topic].append(0, None, Some(b"{}"), 0);
    }

    fn expire(&mut self, topic: &str) {
        self.by_name[topic].recreate(PARTITIONS);
    }
}
