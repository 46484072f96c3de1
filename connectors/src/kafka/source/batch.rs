//! Takes the messages of a partition from librdkafka many at a time. rdkafka has no safe way to do so, and its `poll`
//! allocates and reads the clock for each message.
//!
//! librdkafka loses messages if such a call overlaps with a seek, a pause or a rebalance. The source does none of these.
//! It also counts the end of a partition as a message, so the consumer's `position` is too large by one.

#![allow(unsafe_code)]

use super::listen::{Consumer, Listener};
use rdkafka::bindings as native;
use rdkafka::consumer::Consumer as _;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::error::{IsError, RDKafkaErrorCode};
use std::ffi::{CStr, CString, c_void};
use std::panic::RefUnwindSafe;
use std::ptr::{self, NonNull};
use std::sync::{Arc, OnceLock};

/// The most messages of a batch.
const MAX_MESSAGES: usize = 256;

/// The queue of one partition. It only lends its messages, so none outlives the consumer.
pub(super) struct BatchQueue {
    batch: Vec<BatchMessage>,
    /// The index of the next message in the batch.
    next: usize,
    /// A second handle of `_queue`, which hides its own.
    handle: NonNull<native::rd_kafka_queue_t>,
    /// Keeps the consumer and the callback alive.
    _queue: PartitionQueue<Listener>,
}

// SAFETY: librdkafka's queues may be used from any thread.
unsafe impl Send for BatchQueue {}
// SAFETY: the handle is only used through `&mut self`.
unsafe impl Sync for BatchQueue {}

impl BatchQueue {
    /// Separates a partition from the consumer's main queue. librdkafka calls `wake` when the queue is no longer empty.
    pub fn split(
        consumer: &Arc<Consumer>,
        topic: &str,
        partition: i32,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Option<Self> {
        let mut queue = consumer.split_partition_queue(topic, partition)?;
        queue.set_nonempty_callback(wake);

        let topic = CString::new(topic).ok()?;
        let client = consumer.client().native_ptr();
        // SAFETY: the client and the name are alive during the call.
        let handle =
            unsafe { native::rd_kafka_queue_get_partition(client, topic.as_ptr(), partition) };
        Some(BatchQueue {
            batch: Vec::new(),
            next: 0,
            handle: NonNull::new(handle)?,
            _queue: queue,
        })
    }

    /// Returns the next message, without waiting for one. A new batch has at most `most` messages.
    #[inline(always)]
    pub fn front(&mut self, most: usize) -> Option<&BatchMessage> {
        if self.batch.is_empty() {
            self.take_batch(most);
        }
        self.batch.get(self.next)
    }

    /// Moves past the next message.
    #[inline(always)]
    pub fn pop(&mut self) {
        self.next += 1;
        // Freeing takes a lock that the fetching thread needs for each message, so it is done in one go.
        if self.next >= self.batch.len() {
            self.batch.clear();
            self.next = 0;
        }
    }

    fn take_batch(&mut self, most: usize) {
        let mut messages = [ptr::null_mut(); MAX_MESSAGES];
        let most = most.min(messages.len());
        // SAFETY: the handle is alive, and the array has room for `most` pointers.
        let count = unsafe {
            native::rd_kafka_consume_batch_queue(
                self.handle.as_ptr(),
                0,
                messages.as_mut_ptr(),
                most,
            )
        };

        // After the first `count` pointers may come those of destroyed messages.
        let taken = messages[..usize::try_from(count).unwrap_or(0)]
            .iter()
            .copied()
            .filter_map(NonNull::new);
        self.batch.extend(taken.map(|raw| BatchMessage { raw, headers: OnceLock::new() }));
    }
}

impl Drop for BatchQueue {
    fn drop(&mut self) {
        self.batch.clear();
        // SAFETY: this is the handle's only owner, and `_queue` still keeps its client alive.
        unsafe { native::rd_kafka_queue_destroy(self.handle.as_ptr()) };
    }
}

/// A record, an error, or the end of the partition.
#[derive(Debug)]
pub(crate) struct BatchMessage {
    raw: NonNull<native::rd_kafka_message_t>,
    headers: OnceLock<Option<NonNull<native::rd_kafka_headers_t>>>,
}

// SAFETY: only the parsing of its headers changes a message. The `OnceLock` lets one thread do that, and no other
// method reads what it writes.
unsafe impl Sync for BatchMessage {}
impl RefUnwindSafe for BatchMessage {}

impl BatchMessage {
    #[inline(always)]
    fn fields(&self) -> &native::rd_kafka_message_t {
        // SAFETY: the message lives as long as `self`, and librdkafka no longer writes these fields.
        unsafe { self.raw.as_ref() }
    }

    /// Returns the code of a message that is no record. Its value is the reason.
    #[inline(always)]
    pub fn error(&self) -> Option<RDKafkaErrorCode> {
        let code = self.fields().err;
        (code != native::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR).then(|| code.into())
    }

    #[inline(always)]
    pub fn offset(&self) -> i64 {
        self.fields().offset
    }

    #[inline(always)]
    pub fn timestamp(&self) -> Option<i64> {
        let unknown = native::rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;
        let mut kind = unknown;
        // SAFETY: the message is alive.
        let millis =
            unsafe { native::rd_kafka_message_timestamp(self.raw.as_ptr(), &raw mut kind) };
        (kind != unknown && millis != -1).then_some(millis)
    }

    #[inline(always)]
    pub fn key(&self) -> Option<&[u8]> {
        // SAFETY: the key belongs to the message.
        unsafe { self.bytes(self.fields().key, self.fields().key_len) }
    }

    #[inline(always)]
    pub fn value(&self) -> Option<&[u8]> {
        // SAFETY: the value belongs to the message.
        unsafe { self.bytes(self.fields().payload, self.fields().len) }
    }

    /// Returns the name and the value of a header, or `None` after the last one.
    #[inline]
    pub fn header(&self, index: usize) -> Option<(&CStr, Option<&[u8]>)> {
        let headers = self.headers.get_or_init(|| self.parse_headers()).as_ref()?.as_ptr();
        let (mut name, mut value, mut length) = (ptr::null(), ptr::null(), 0);

        // SAFETY: the headers belong to the message. So do the name, which ends with a zero, and the value.
        unsafe {
            let code = native::rd_kafka_header_get_all(
                headers,
                index,
                &raw mut name,
                &raw mut value,
                &raw mut length,
            );
            (!code.is_error()).then(|| (CStr::from_ptr(name), self.bytes(value, length)))
        }
    }

    fn parse_headers(&self) -> Option<NonNull<native::rd_kafka_headers_t>> {
        let mut headers = ptr::null_mut();
        // SAFETY: the message is alive. The pointer stays null if there are no valid headers.
        unsafe { native::rd_kafka_message_headers(self.raw.as_ptr(), &raw mut headers) };
        NonNull::new(headers)
    }

    /// # Safety
    ///
    /// `start` must be null, or point to `length` bytes that belong to this message.
    #[inline(always)]
    unsafe fn bytes(&self, start: *const c_void, length: usize) -> Option<&[u8]> {
        // SAFETY: the caller has promised it.
        (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start.cast(), length) })
    }
}

impl Drop for BatchMessage {
    #[inline(always)]
    fn drop(&mut self) {
        // SAFETY: this is the message's only owner, and its queue keeps the client alive.
        unsafe { native::rd_kafka_message_destroy(self.raw.as_ptr()) };
    }
}

#[cfg(test)]
mod tests;
