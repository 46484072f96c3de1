//! Reads objects. Retries and resumes requests, because an overloaded store answers late or drops connections.

use super::ObjectStorage;
use futures_util::StreamExt;
use object_store::path::Path as ObjectPath;
use object_store::{Error as StoreError, GetOptions, GetRange, GetResult, ObjectStoreExt, Result};
use std::ops::Range;
use std::time::Duration;

/// Requests in a row that may fail or return no data.
const MAX_FAILURES: u32 = 3;
/// The delay before a request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Memory that is reserved for a file before any of it has arrived.
const MAX_RESERVED_BYTES: u64 = 16 << 20;

impl ObjectStorage {
    /// Requests an object, or a range of it.
    pub(super) async fn get(
        &self,
        object: &ObjectPath,
        range: Option<Range<u64>>,
    ) -> Result<GetResult> {
        let mut failures = 0;
        loop {
            let options =
                GetOptions { range: range.clone().map(GetRange::Bounded), ..GetOptions::default() };
            match self.shared.store.get_opts(object, options).await {
                // A retry doesn't change the answer to any other error.
                Err(StoreError::Generic { .. }) if failures + 1 < MAX_FAILURES => failures += 1,
                result => return result,
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns a range of an object, or the part of it that exists.
    pub(super) async fn get_range(
        &self,
        object: &ObjectPath,
        range: Range<u64>,
    ) -> Result<Vec<u8>> {
        let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
        let found = match self.shared.store.get_opts(object, options).await {
            // Stores reject a range that is empty or starts at the end of the object, each with an error of its own.
            Err(StoreError::Generic { .. }) => {
                let end = range.end.min(self.shared.store.head(object).await?.size);
                if range.start >= end {
                    return Ok(Vec::new());
                }
                self.get(object, Some(range.start..end)).await?
            }
            found => found?,
        };
        self.receive(object, found).await
    }

    /// Receives the content of a response. If the connection is lost, requests the rest again, without a limit as long as each
    /// request returns at least one byte. Files never change.
    pub(super) async fn receive(&self, object: &ObjectPath, found: GetResult) -> Result<Vec<u8>> {
        let mut rest = found.range.clone();
        let reserved = (rest.end - rest.start).min(MAX_RESERVED_BYTES);
        let mut bytes = Vec::with_capacity(reserved as usize);

        let mut response = found.into_stream();
        let mut failures = 0;
        while rest.start < rest.end {
            match response.next().await {
                Some(Ok(chunk)) => {
                    rest.start += chunk.len() as u64;
                    bytes.extend_from_slice(&chunk);
                    failures = 0;
                }
                // The caller checks the length.
                None => break,
                Some(Err(error)) => {
                    failures += 1;
                    if failures >= MAX_FAILURES {
                        return Err(error);
                    }

                    tracing::debug!(%object, missing = rest.end - rest.start, "resuming a response: {error}");
                    tokio::time::sleep(RETRY_DELAY).await;
                    response = self.get(object, Some(rest.clone())).await?.into_stream();
                }
            }
        }

        Ok(bytes)
    }
}
