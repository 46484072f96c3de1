//! Compares the output of any engine with the answer that follows from the orders.

use super::clients::{Codec, Reader};
use super::orders::{Message, Order, Sums, Total, hash};
use super::{Case, Query};
use anyhow::{Result, ensure};
use std::fs;
use tidegate::connectors::kafka::rdkafka::Message as _;

/// Stands for some records, in any order.
#[derive(Debug, Default, PartialEq)]
struct Digest {
    records: u64,
    sum_of_hashes: u64,
}

impl Digest {
    fn add(&mut self, record: &impl Message) {
        self.records += 1;
        self.sum_of_hashes = self.sum_of_hashes.wrapping_add(hash(record));
    }
}

pub fn check(case: &Case) -> Result<()> {
    let found = match case.query {
        _ if case.format.is_file() => read_folder(&case.output)?,
        Query::Totals => read_topic::<Total>(case)?,
        Query::Forward => read_topic::<Order>(case)?,
    };

    let expected = right_answer(case);
    ensure!(found == expected, "'{}' has {found:?} instead of {expected:?}", case.output);
    Ok(())
}

fn right_answer(case: &Case) -> Digest {
    let orders = (0..case.records).map(Order::new);
    let mut digest = Digest::default();

    match case.query {
        Query::Forward => {
            orders.filter(Order::is_taxed).for_each(|order| digest.add(&order.with_tax()));
        }
        Query::Totals => {
            let mut sums = Sums::default();
            orders.for_each(|order| sums.add(order.customer, order.order_time, order.cents));
            sums.into_totals().for_each(|total| digest.add(&total));
        }
    }
    digest
}

fn read_topic<T: Message>(case: &Case) -> Result<Digest> {
    let mut reader = Reader::new(case, &case.output, 0..case.partitions)?;
    let mut codec = Codec::<T>::new(case.format);
    let mut digest = Digest::default();

    while let Some(message) = reader.read()? {
        let record = codec.decode(&message)?;
        let customer = record.customer();
        ensure!(
            message.key() == Some(customer.as_bytes()),
            "a record of {customer} has another key"
        );
        digest.add(&record);
    }
    Ok(digest)
}

fn read_folder(folder: &str) -> Result<Digest> {
    let mut digest = Digest::default();

    for entry in fs::read_dir(folder)? {
        for total in csv::Reader::from_path(entry?.path())?.into_deserialize::<Total>() {
            digest.add(&total?);
        }
    }
    Ok(digest)
}
