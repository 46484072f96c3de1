//! The jobs as one would write them by hand, with rdkafka and serde_json. They commit a transaction each second, but
//! save neither offsets nor sums, so they would not survive a crash.

use super::clients::{self, Codec, Reader, TIMEOUT};
use super::orders::{Message, Order, Sums};
use super::{Case, Query};
use anyhow::Result;
use std::thread;
use std::time::{Duration, Instant};
use tidegate::connectors::kafka::rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the job on this many threads, which share the partitions.
pub fn run(case: &Case, threads: u32) -> Result<()> {
    let read_share = |thread: u32| {
        let partitions = (thread as i32..case.partitions).step_by(threads as usize);
        let reader = Reader::new(case, &case.input, partitions)?;
        match case.query {
            Query::Totals => sum(case, reader),
            Query::Forward => forward(case, reader, thread).map(|()| Sums::default()),
        }
    };
    let shares: Vec<Sums> = thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|n| scope.spawn(move || read_share(n))).collect();
        running
            .into_iter()
            .map(|thread| thread.join().expect("no loop panics"))
            .collect::<Result<_>>()
    })?;

    if case.query == Query::Totals {
        write_totals(case, shares)?;
    }
    Ok(())
}

fn sum(case: &Case, mut reader: Reader) -> Result<Sums> {
    let mut codec = Codec::<Order>::new(case.format);
    let mut sums = Sums::default();

    while let Some(message) = reader.read()? {
        let order = codec.decode(&message)?;
        sums.add(order.customer, order.order_time, order.cents);
    }
    Ok(sums)
}

fn write_totals(case: &Case, shares: Vec<Sums>) -> Result<()> {
    let mut sums = Sums::default();
    for part in shares.into_iter().flat_map(Sums::into_totals) {
        sums.add(part.customer, part.window_start, part.cents);
    }

    let mut writer = Writer::new(case, 0)?;
    for total in sums.into_totals() {
        writer.write(&total)?;
    }
    writer.commit()
}

fn forward(case: &Case, mut reader: Reader, thread: u32) -> Result<()> {
    let mut codec = Codec::<Order>::new(case.format);
    let mut writer = Writer::new(case, thread)?;

    while let Some(message) = reader.read()? {
        let order = codec.decode(&message)?;
        if order.is_taxed() {
            writer.write(&order.with_tax())?;
        }
    }
    writer.commit()
}

struct Writer<'a, T> {
    case: &'a Case,
    producer: BaseProducer,
    codec: Codec<T>,
    /// The start of the open transaction.
    began: Option<Instant>,
}

impl<'a, T: Message> Writer<'a, T> {
    fn new(case: &'a Case, thread: u32) -> Result<Self> {
        let producer = if case.no_transactions {
            clients::producer(case, &[])?
        } else {
            let id = format!("bare-{thread}");
            let producer = clients::producer(case, &[("transactional.id", &id)])?;
            producer.init_transactions(TIMEOUT)?;
            producer
        };
        Ok(Writer { case, producer, codec: Codec::new(case.format), began: None })
    }

    fn write(&mut self, value: &T) -> Result<()> {
        if self.began.is_some_and(|began| began.elapsed() >= COMMIT_INTERVAL) {
            self.commit()?;
        }
        if self.began.is_none() && !self.case.no_transactions {
            self.producer.begin_transaction()?;
            self.began = Some(Instant::now());
        }

        let record = BaseRecord::to(&self.case.output).key(value.customer());
        clients::send(&self.producer, record.payload(self.codec.encode(value)?))
    }

    fn commit(&mut self) -> Result<()> {
        clients::flush(&self.producer)?;
        if self.began.take().is_some() {
            self.producer.commit_transaction(TIMEOUT)?;
        }
        Ok(())
    }
}
