//! Finds out whether a request of a producer may still reach a broker.
//!
//! librdkafka repeats an unanswered request without telling its caller. A broker would apply the late original to the
//! producer's next transaction (KIP-890). Only the client's log of the protocol shows each request and response.

use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The requests that change a transaction.
const KINDS: [&str; 3] = ["AddPartitionsToTxn", "Produce", "EndTxn"];

/// The numbers of requests and responses of each kind.
#[derive(Default)]
pub(super) struct Requests {
    sent: [AtomicU64; KINDS.len()],
    answered: [AtomicU64; KINDS.len()],
}

impl Requests {
    /// Turns on the log that [`Self::count`] reads.
    pub(super) fn enable_log(config: &mut ClientConfig) {
        let contexts = match config.get("debug") {
            Some(chosen) if !chosen.is_empty() => format!("{chosen},protocol"),
            _ => "protocol".to_owned(),
        };
        config.set("debug", contexts).set_log_level(RDKafkaLogLevel::Debug);
    }

    /// Reads a line of the client's log.
    pub(super) fn count(&self, line: &str) {
        for (verb, counts) in [(": Sent ", &self.sent), (": Received ", &self.answered)] {
            if let Some((_, rest)) = line.split_once(verb)
                && let Some(kind) = KINDS.iter().position(|kind| rest.starts_with(kind))
            {
                counts[kind].fetch_add(1, SeqCst);
            }
        }
    }

    /// Returns `true` if each request has a response. Each kind must have occurred: if librdkafka rewords its log,
    /// both counts stay 0.
    pub(super) fn are_answered(&self) -> bool {
        self.sent.iter().zip(&self.answered).all(|(sent, answered)| {
            let sent = sent.load(SeqCst);
            sent > 0 && sent == answered.load(SeqCst)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::delivery::Delivery;
    use super::*;
    use rdkafka::mocking::MockCluster;
    use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
    use std::time::Duration;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn a_request_that_the_client_has_repeated_is_noticed_although_the_commit_succeeds() {
        for lost in
            [RDKafkaApiKey::AddPartitionsToTxn, RDKafkaApiKey::Produce, RDKafkaApiKey::EndTxn]
        {
            let cluster = MockCluster::new(1).unwrap();
            let mut config = ClientConfig::new();
            config
                .set("bootstrap.servers", cluster.bootstrap_servers())
                .set("transactional.id", "a");
            Requests::enable_log(&mut config);
            let delivery = Delivery::default();
            let producer: BaseProducer<_> = config.create_with_context(delivery.clone()).unwrap();
            producer.init_transactions(PATIENCE).unwrap();
            assert!(!delivery.requests.are_answered());

            let commit = || {
                producer.begin_transaction().unwrap();
                producer.send(BaseRecord::<(), _>::to("out").payload("1")).unwrap();
                producer.commit_transaction(PATIENCE).unwrap();
                while producer.in_flight_count() > 0 {
                    producer.poll(Duration::ZERO);
                }
                delivery.requests.are_answered()
            };
            assert!(commit());

            cluster.request_errors(lost, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT]);
            assert!(!commit());
        }
    }
}
