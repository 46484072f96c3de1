//! Tests of the reader without a broker: deleted topics, and the offsets that are committed to the group.

use super::super::Text;
use super::*;
use crate::kit::testing::Reading;
use rdkafka::Offset;
use rdkafka::error::RDKafkaErrorCode;

/// Opens a reader of two partitions that can't reach a broker.
fn reading() -> Reading<KafkaSource<Text>> {
    let source = KafkaSource::string()
        .bootstrap_servers("localhost:1")
        .topic_pattern("orders")
        .group_id("readers")
        .build()
        .unwrap();
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    let split = |partition| Split { topic: "orders".into(), partition, next: 3, end: None };
    reading.reader.assign(vec![split(0), split(1)]).unwrap();
    reading
}

#[test]
fn a_topic_can_be_deleted_after_one_of_its_partitions_was_read_to_the_end() {
    let mut reading = reading();
    let reader = &mut reading.reader;
    reader.finish(0).unwrap();
    reader.drop_topic("orders").unwrap();
    assert!(reader.partitions.is_empty());
}

#[test]
fn a_missing_right_on_the_consumer_group_does_not_end_the_job() {
    let mut reading = reading();
    let failed = |code| KafkaError::MessageConsumption(code);
    let group = failed(RDKafkaErrorCode::GroupAuthorizationFailed);
    assert_eq!(reading.reader.handle_error(None, &group).err().map(|e| e.to_string()), None);
    let access = reading.reader.clients.listener.group();
    assert!(access.is_denied() && !access.deny(), "it was logged");
    let topic = failed(RDKafkaErrorCode::TopicAuthorizationFailed);
    let said = reading.reader.handle_error(Some(1), &topic).unwrap_err();
    assert!(said.to_string().contains("orders[1]"), "{said}");
}

/// Returns the offset of the first partition that is committed when this checkpoint is complete.
fn committed(reader: &mut KafkaReader<Text>, checkpoint: u64) -> Option<Offset> {
    let offsets = reader.group_offsets.take_covered(CheckpointId(checkpoint))?;
    let partition = offsets.find_partition("orders", 0)?;
    Some(partition.offset())
}

#[test]
fn a_complete_checkpoint_commits_no_offsets_of_later_ones() {
    let mut reading = reading();
    let reader = &mut reading.reader;
    for (checkpoint, next) in [(1, 5), (2, 6), (3, 7)] {
        reader.partitions[0].split.next = next;
        reader.begin_checkpoint(CheckpointId(checkpoint));
        reader.splits().unwrap();
    }
    reader.partitions[0].split.next = 8;
    reader.close().unwrap();
    assert_eq!(committed(reader, 1), Some(Offset::Offset(5)));
    // The second one was aborted.
    assert_eq!(committed(reader, 3), Some(Offset::Offset(7)));
    assert_eq!(committed(reader, 3), None);
    assert_eq!(committed(reader, 4), Some(Offset::Offset(8)));
}
