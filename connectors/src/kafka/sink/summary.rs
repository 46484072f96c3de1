//! Summaries of the progress topic: records that repeat all markers up to an offset. A reader starts at the newest one, so the
//! time of a start doesn't depend on the age of the job. Earlier versions skip their key.

use super::protocol::{Marker, Markers};
use crate::kafka::config::Config;
use rdkafka::producer::{BaseProducer, BaseRecord, DefaultProducerContext, Producer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The offsets after which a summary is due. Each transaction takes two.
pub(super) const SUMMARY_DISTANCE: i64 = 4_000;

/// The offsets at the end of the topic in which a reader looks for a summary.
pub(super) const SEARCHED_OFFSETS: i64 = 6 * SUMMARY_DISTANCE;

/// The time for which a commit may wait for a summary to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The markers of all transactions that were committed before an offset.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Summary {
    /// The first offset that it doesn't cover.
    pub next: i64,
    pub markers: Markers,
}

/// JSON format of a summary.
#[derive(Serialize, Deserialize)]
struct Written {
    next: i64,
    markers: BTreeMap<u32, serde_json::Value>,
}

impl Summary {
    /// Returns the key of a sink's summaries. Unlike that of a marker, it doesn't end with a number.
    pub fn key(id: &str) -> String {
        format!("{id}-summary")
    }

    /// Decodes the record at `offset`; `None` if it isn't a summary of the records before it.
    pub fn decode(bytes: &[u8], offset: i64) -> Option<Self> {
        let Written { next, markers } = serde_json::from_slice(bytes).ok()?;
        let markers = markers
            .into_iter()
            .map(|(slot, marker)| Some((slot, Marker::decode(marker.to_string().as_bytes()).ok()?)))
            .collect::<Option<_>>()?;
        (0..=offset).contains(&next).then_some(Summary { next, markers })
    }

    fn encode(&self) -> Option<Vec<u8>> {
        let markers = self
            .markers
            .iter()
            .map(|(slot, marker)| {
                Some((*slot, serde_json::from_slice(&marker.encode().ok()?).ok()?))
            })
            .collect::<Option<_>>()?;
        serde_json::to_vec(&Written { next: self.next, markers }).ok()
    }

    /// Appends the summary to the topic. It needs no transaction, because it only repeats what is final. If that fails, the
    /// next start reads more.
    pub fn write(&self, config: &Config, topic: &str, key: &str) {
        let send = || {
            let producer: Arc<BaseProducer> = config.connect(DefaultProducerContext).ok()?;
            let payload = self.encode()?;
            producer.send(BaseRecord::to(topic).partition(0).key(key).payload(&payload)).ok()?;
            producer.flush(WRITE_TIMEOUT).ok()
        };
        if send().is_none() {
            tracing::debug!(topic, "could not write a summary of the markers");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::sink::committable::Owner;

    #[test]
    fn a_summary_counts_only_behind_the_records_that_it_covers() {
        let first = Marker::new(7, Owner(1));
        let markers = [(0, Marker::take_over(8, Owner(2), &first)), (5, first)].into();
        let summary = Summary { next: 90, markers };
        let bytes = summary.encode().expect("it is JSON");

        assert_eq!(Summary::decode(&bytes, 90), Some(summary));
        assert_eq!(Summary::decode(&bytes, 3), None, "it is of a topic that was deleted");
        assert_eq!(Summary::decode(b"{}", 90), None);
    }
}
