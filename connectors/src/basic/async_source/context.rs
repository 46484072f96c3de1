//! The context through which a future emits, and the queue that it shares with its subtask.

use crate::basic::emitted::{Emitted, position_of};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Result;
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;
use tokio::sync::Notify;

/// The most records that wait for the subtask.
pub(super) const MAX_QUEUED_RECORDS: usize = 4096;

pub(super) struct Shared<T> {
    pub(super) state: Mutex<State<T>>,
    pub(super) room: Notify,
    pub(super) waker: Waker,
}

pub(super) struct State<T> {
    pub(super) waiting: Vec<Emitted<T>>,
    /// `true` while the subtask waits for a change.
    pub(super) is_awaited: bool,
    /// `true` while the job stops. Nothing is accepted then, because nothing more would be emitted.
    pub(super) is_paused: bool,
    pub(super) ended: Option<Result>,
}

impl<T> Shared<T> {
    /// Changes the state and wakes the subtask if it waits for that.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut State<T>) -> R) -> R {
        let (result, is_awaited) = {
            let mut state = self.state.lock();
            (change(&mut state), std::mem::take(&mut state.is_awaited))
        };

        // After the lock is released, so that the woken subtask finds it free.
        if is_awaited {
            self.waker.wake();
        }
        result
    }
}

/// The context of an async source: emits records and watermarks, and knows the subtask.
pub struct AsyncSourceContext<T> {
    pub(super) shared: Arc<Shared<T>>,
    pub(super) clock: Clock,
    pub(super) subtask: u32,
    pub(super) parallelism: u32,
    pub(super) restored: Option<Vec<u8>>,
}

impl<T> AsyncSourceContext<T> {
    /// Emits a record without event time. Waits under backpressure.
    ///
    /// A watermark strategy after the source can assign the event time.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let haiku = AsyncSource::new(|mut ctx: AsyncSourceContext<&str>| async move {
    ///     for line in ["old pond", "frog leaps in", "water's sound"] {
    ///         ctx.collect(line).await;
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("haiku", haiku))?;
    /// assert_eq!(output.len(), 3);
    /// # Ok::<(), Error>(())
    /// ```
    pub async fn collect(&mut self, record: T) {
        self.emit(Emitted::Record(Timestamp::MIN, record)).await;
    }

    /// Emits a record with its event time. Waits under backpressure.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let trades = AsyncSource::new(|mut ctx: AsyncSourceContext<u32>| async move {
    ///     ctx.collect_with_timestamp(101, 5_000).await;
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("trades", trades))?;
    /// assert_eq!(output[0], (Timestamp(5_000), 101));
    /// # Ok::<(), Error>(())
    /// ```
    pub async fn collect_with_timestamp(&mut self, record: T, at: impl Into<Timestamp>) {
        self.emit(Emitted::Record(at.into(), record)).await;
    }

    /// Emits a watermark: no record with this or a smaller timestamp follows.
    ///
    /// A watermark that is smaller than the last one has no effect.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let visits = AsyncSource::new(|mut ctx: AsyncSourceContext<i64>| async move {
    ///     for second in [1, 2, 11] {
    ///         ctx.collect_with_timestamp(second, second * 1000).await;
    ///         ctx.emit_watermark(second * 1000).await;
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| {
    ///     env.source("visits", visits)
    ///         .window_all(Tumbling::event_time(Duration::from_secs(10)))
    ///         .count()
    ///         .map(|visitors| visitors.value)
    /// })?;
    /// assert_eq!(output.values(), [2, 1]);
    /// # Ok::<(), Error>(())
    /// ```
    pub async fn emit_watermark(&mut self, watermark: impl Into<Timestamp>) {
        self.emit(Emitted::Watermark(watermark.into())).await;
    }

    /// Marks this subtask as idle until its next record or watermark.
    ///
    /// Watermarks downstream don't wait for an idle subtask.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let alarms = AsyncSource::new(|mut ctx: AsyncSourceContext<&str>| async move {
    ///     ctx.mark_idle().await;
    ///     // The next alarm may take days.
    ///     ctx.collect("fire").await;
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("alarms", alarms))?;
    /// assert_eq!(output.values(), ["fire"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub async fn mark_idle(&mut self) {
        self.emit(Emitted::Idle).await;
    }

    /// Sets the position from which the future can continue after a recovery.
    ///
    /// A later attempt gets it from [`AsyncSourceContext::restored_position`] if the source is
    /// [replayable](super::AsyncSource::replayable).
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let blocks = AsyncSource::new(|mut ctx: AsyncSourceContext<u64>| async move {
    ///     for height in ctx.restored_position()?.unwrap_or(0)..5 {
    ///         ctx.set_position(&height).await?;
    ///         ctx.collect(height).await;
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("blocks", blocks.replayable()))?;
    /// assert_eq!(output.values(), [0, 1, 2, 3, 4]);
    /// # Ok::<(), Error>(())
    /// ```
    pub async fn set_position<P: Serialize>(&mut self, position: &P) -> Result {
        let position = codec::encode(position)?;
        self.emit(Emitted::Position(position)).await;
        Ok(())
    }

    /// Returns the last position that was set before the restored checkpoint.
    ///
    /// Returns `None` without a checkpoint, and if no position was set.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let feed = AsyncSource::new(|mut ctx: AsyncSourceContext<String>| async move {
    ///     let token: Option<String> = ctx.restored_position()?;
    ///     ctx.collect(token.unwrap_or("no token yet".to_owned())).await;
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("feed", feed.replayable()))?;
    /// assert_eq!(output.values(), ["no token yet"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn restored_position<P: DeserializeOwned>(&self) -> Result<Option<P>> {
        position_of(self.restored.as_ref())
    }

    async fn emit(&mut self, emitted: Emitted<T>) {
        let mut emitted = Some(emitted);
        loop {
            self.shared.change(|state| {
                if !state.is_paused && state.waiting.len() < MAX_QUEUED_RECORDS {
                    state.waiting.extend(emitted.take());
                }
            });
            if emitted.is_none() {
                return;
            }
            // `notify_one` leaves a permit, so room that comes before this wait is not missed.
            self.shared.room.notified().await;
        }
    }

    /// Returns the time on the job's clock.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let pings = AsyncSource::new(|mut ctx: AsyncSourceContext<&str>| async move {
    ///     let sent = ctx.processing_time();
    ///     ctx.collect_with_timestamp("ping", sent).await;
    ///     assert!(ctx.processing_time() >= sent);
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(1, |env| env.source("pings", pings))?;
    /// assert_eq!(output.values(), ["ping"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn processing_time(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the subtask's number, from 0.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let connections = AsyncSource::new(|mut ctx: AsyncSourceContext<u32>| async move {
    ///     let port = 9000 + ctx.subtask();
    ///     ctx.collect(port).await;
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(2, |env| env.source("connections", connections))?;
    /// assert_eq!(output.sorted(), [9000, 9001]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn subtask(&self) -> u32 {
        self.subtask
    }

    /// Returns the number of subtasks, to divide the input among them.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let pages = AsyncSource::new(|mut ctx: AsyncSourceContext<u32>| async move {
    ///     for page in (ctx.subtask()..10).step_by(ctx.parallelism() as usize) {
    ///         ctx.collect(page).await;
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// let output = testing::run(2, |env| env.source("pages", pages))?;
    /// assert_eq!(output.sorted(), (0..10).collect::<Vec<_>>());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn parallelism(&self) -> u32 {
        self.parallelism
    }
}
