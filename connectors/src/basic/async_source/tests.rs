//! Futures that emit, wait, fail and continue after a recovery.

use super::context::MAX_QUEUED_RECORDS;
use super::*;
use crate::kit::testing::{Reading, read_all, read_in_attempts};
use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tidegate_engine::channel::Signal;
use tidegate_engine::time::Timestamp;

#[test]
fn records_and_watermarks_keep_their_order() {
    let source = AsyncSource::new(|mut ctx: AsyncSourceContext<i64>| async move {
        for n in 0..20 {
            tokio::time::sleep(Duration::from_millis(1)).await;
            ctx.collect_with_timestamp(n, n * 10).await;
            ctx.emit_watermark(n * 10).await;
        }
        Ok::<(), Infallible>(())
    });
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    assert!(reading.until(|_| false).unwrap());
    let want: Vec<_> = (0..20).map(|n| (Timestamp(n * 10), n)).collect();
    assert_eq!(reading.take_records(), want);
    assert_eq!(reading.signals().last(), Some(&Signal::Watermark(Timestamp(190))));
}

#[test]
fn the_future_waits_under_backpressure_and_ends_with_its_reader() {
    let emitted = Arc::new(AtomicU64::new(0));
    let counter = emitted.clone();
    let source = AsyncSource::new(move |mut ctx: AsyncSourceContext<u64>| {
        let counter = counter.clone();
        async move {
            loop {
                ctx.collect(0).await;
                counter.fetch_add(1, SeqCst);
            }
            #[allow(unreachable_code)]
            Ok::<(), Infallible>(())
        }
    });
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() >= 10_000).unwrap();
    let taken = reading.take_records().len() as u64;
    drop(reading);
    let after = emitted.load(SeqCst);
    // Some records wait in the queue, and as many may wait in the reader.
    assert!(after <= taken + 2 * MAX_QUEUED_RECORDS as u64, "{after} emitted, {taken} taken");
    assert_eq!(Arc::strong_count(&emitted), 2, "its thread is gone");
}

#[test]
fn records_that_a_checkpoint_covers_are_not_repeated() {
    let source = AsyncSource::new(|mut ctx: AsyncSourceContext<u64>| async move {
        let from = ctx.restored_position::<u64>()?.unwrap_or(0);
        for n in from..100 {
            if n % 9 == 0 {
                ctx.set_position(&n).await?;
            }
            ctx.collect(n).await;
        }
        Ok::<(), Error>(())
    });
    let cuts = [(1, 10, 4), (1, 3, 20), (1, 0, 1), (1, 25, 0)];
    let got = read_in_attempts(&source.replayable(), &cuts, 2, 1).unwrap();
    assert_eq!(got, (0..100).collect::<Vec<_>>());
}

#[test]
fn errors_and_panics_of_the_future_fail_the_job() {
    let source = AsyncSource::new(|mut ctx: AsyncSourceContext<u64>| async move {
        ctx.collect(1).await;
        Err("the well is dry")
    });
    let got = read_all(&source, 1);
    assert_eq!(got.values, [1], "what came before counts");
    assert_eq!(got.fault.unwrap().to_string(), "the well is dry");
    let source = AsyncSource::new(|ctx: AsyncSourceContext<u64>| async move {
        assert!(ctx.parallelism() == 7, "not seven");
        Ok::<(), Infallible>(())
    });
    let error = read_all(&source, 1).fault.unwrap().to_string();
    assert!(error.contains("panicked at ") && error.ends_with(": not seven"), "{error}");
}
