//! The output of the job, and the model of what it must be. The model knows only the input.

use crate::handovers::connectors::committed_consumer;
use crate::handovers::read_files;
use integration_tests::kafka::Topic;
use integration_tests::life::{Event, KEYS, Row, WindowSum};
use integration_tests::until;
use postgres::{Client, NoTls};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Message, Offset, TopicPartitionList};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The size of the windows that the job starts with.
pub const WINDOW_MILLIS: i64 = 1000;

pub struct Output {
    pub topic: Topic,
    pub table: String,
    pub folder: PathBuf,
    database: Client,
    consumer: BaseConsumer,
    sums: Vec<WindowSum>,
}

impl Output {
    pub fn create(servers: &str, database: &str, parent: &Path) -> Self {
        let topic = Topic::new(servers, "life-sums", 1);
        let consumer = committed_consumer(servers, &topic);
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(&topic.name, 0, Offset::Beginning).expect("a valid offset");
        consumer.assign(&partitions).expect("it can be assigned");

        let table = topic.name.replace('-', "_");
        let mut database = Client::connect(database, NoTls).expect("the server answers");
        let create = format!(
            "DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id bigint, count bigint, release bigint)"
        );
        database.batch_execute(&create).expect("the table can be created");

        Output { topic, folder: parent.join(&table), table, database, consumer, sums: Vec::new() }
    }

    /// Returns the rows in the table, by their ids. Fails if an event has two.
    pub fn rows(&mut self) -> Vec<Row> {
        let query = format!("SELECT id, count, release FROM {} ORDER BY id", self.table);
        let rows = self.database.query(&query, &[]).expect("the table exists");
        let rows: Vec<_> = rows
            .iter()
            .map(|row| Row { id: row.get(0), count: row.get(1), release: row.get(2) })
            .collect();

        let repeated = rows.windows(2).find(|pair| pair[0].id == pair[1].id);
        assert_eq!(repeated, None, "an event was counted twice");
        rows
    }

    /// Returns the committed sums, sorted.
    pub fn sums(&mut self) -> &[WindowSum] {
        while let Some(Ok(message)) = self.consumer.poll(Duration::ZERO) {
            let json = message.payload().unwrap_or_default();
            self.sums.push(serde_json::from_slice(json).expect("a sum"));
        }
        self.sums.sort_unstable();
        &self.sums
    }

    /// Checks all output of a job that was drained, and returns the number of events that it has read.
    pub fn assert_exact(&mut self, events: &[(i32, Event)]) -> usize {
        let rows = self.rows();
        assert_counts_are_whole(&rows);

        let mut in_files: Vec<Row> = read_files(&self.folder);
        in_files.sort_unstable();
        assert_eq!(in_files, rows, "the files differ from the table");

        let expected = expected_sums(&read_events(events, &rows));
        until("all windows are in the topic", || {
            let sums = self.sums();
            let wrong = sums.iter().find(|sum| expected.binary_search(sum).is_err());
            assert_eq!(wrong, None, "the input has no such window");
            sums.len() >= expected.len()
        });
        assert_eq!(self.sums(), expected);
        rows.len()
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let _ = self.database.batch_execute(&format!("DROP TABLE {}", self.table));
    }
}

/// Checks that the rows of each key have the counts 1, 2, 3, .., in any order.
fn assert_counts_are_whole(rows: &[Row]) {
    for key in 0..KEYS {
        let mut counts: Vec<_> =
            rows.iter().filter(|row| row.id % KEYS == key).map(|row| row.count).collect();
        counts.sort_unstable();

        let wrong = (1..).zip(counts).find(|(expected, count)| expected != count);
        assert_eq!(wrong, None, "the state of key {key} was lost or repeated");
    }
}

/// Returns the events that have a row. They must be a beginning of each partition.
fn read_events(events: &[(i32, Event)], rows: &[Row]) -> Vec<Event> {
    let mut read = Vec::new();
    let mut ended = BTreeSet::new();
    for (partition, event) in events {
        if rows.binary_search_by_key(&event.id, |row| row.id).is_ok() {
            assert!(!ended.contains(partition), "an event before {event:?} is lost");
            read.push(*event);
        } else {
            ended.insert(*partition);
        }
    }
    read
}

pub fn expected_sums(events: &[Event]) -> Vec<WindowSum> {
    let mut sums = BTreeMap::new();
    for event in events {
        let start = event.at - event.at % WINDOW_MILLIS;
        *sums.entry((start, event.id % KEYS)).or_default() += event.id;
    }
    sums.into_iter().map(|((start, key), sum)| WindowSum { start, key, sum }).collect()
}
