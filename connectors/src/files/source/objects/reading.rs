//! Reads one version of an object like a file.

use super::Version;
use crate::files::source::listing::READ_TIMEOUT;
use crate::kit::bucket::{Bucket, runtime, wait};
use crate::kit::client::retry_delay;
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;
use tokio::task::JoinHandle;

/// The size of the first request after a seek, which may only look for a header or a line's end.
const PROBE_BYTES: u64 = 256 << 10;
/// The size of the requests that follow, and the number of them that are under way.
const RANGE_BYTES: u64 = 2 << 20;
const RANGES_AHEAD: usize = 4;

thread_local! {
    /// The first bytes of the latest object. A source opens each file several times to find its form.
    static HEAD: RefCell<Option<(Arc<Object>, Bytes)>> = const { RefCell::new(None) };
}

struct Object {
    bucket: Bucket,
    url: String,
    version: Version,
}

impl Object {
    async fn fetch(self: Arc<Self>, range: Range<u64>) -> io::Result<Bytes> {
        let began = Instant::now();
        let mut retries = 0;
        loop {
            let Version { size, etag } = self.version.clone();
            match self.bucket.fetch_range(&self.url, range.clone(), size, etag).await {
                Ok(bytes) if bytes.len() as u64 != range.end - range.start => {
                    return Err(io::Error::other("the store has sent too few bytes"));
                }
                Err(error)
                    if error.kind() == ErrorKind::HostUnreachable
                        && began.elapsed() < READ_TIMEOUT =>
                {
                    tracing::warn!(%error, "could not read {}; the job waits", self.url);
                    tokio::time::sleep(retry_delay(retries)).await;
                    retries += 1;
                }
                result => return result,
            }
        }
    }
}

/// A request that is under way. Dropping it cancels it.
struct Download(JoinHandle<io::Result<Bytes>>);

impl Drop for Download {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(crate) struct ObjectFile {
    object: Arc<Object>,
    position: u64,
    /// The latest answer, and its range.
    bytes: Bytes,
    range: Range<u64>,
    /// The requests for the bytes that follow, and their end.
    ahead: VecDeque<Download>,
    requested: u64,
    /// The offset up to which reading ahead pays.
    limit: u64,
}

impl ObjectFile {
    pub fn open(url: &str, version: &Version, limit: u64) -> io::Result<Self> {
        let head = HEAD.with_borrow(|head| {
            head.clone().filter(|(known, _)| known.url == url && known.version == *version)
        });
        let bytes = head.map(|(_, bytes)| bytes).unwrap_or_default();
        let end = bytes.len() as u64;

        let object = Arc::new(Object {
            bucket: Bucket::of(url)?,
            url: url.to_owned(),
            version: version.clone(),
        });
        Ok(ObjectFile {
            object,
            position: 0,
            bytes,
            range: 0..end,
            ahead: VecDeque::new(),
            requested: end,
            limit: limit.min(version.size),
        })
    }

    pub fn size(&self) -> u64 {
        self.object.version.size
    }

    /// Reads a range with one request.
    pub fn read_range(&self, range: Range<u64>) -> io::Result<Bytes> {
        wait(self.object.clone().fetch(range))?
    }

    /// Gets the bytes at the position.
    fn refill(&mut self) -> io::Result<()> {
        if self.position == self.range.end && self.position > 0 {
            self.read_ahead()?;
        } else {
            self.ahead.clear();
        }

        // After an error, the next call must not take the following range for this one.
        self.range = 0..0;
        self.bytes = match self.ahead.pop_front() {
            Some(mut download) => wait(&mut download.0)???,
            None => {
                self.requested = self.size().min(self.position + PROBE_BYTES);
                self.read_range(self.position..self.requested)?
            }
        };

        self.range = self.position..self.position + self.bytes.len() as u64;
        if self.position == 0 {
            HEAD.set(Some((self.object.clone(), self.bytes.clone())));
        }
        Ok(())
    }

    fn read_ahead(&mut self) -> io::Result<()> {
        while self.ahead.len() < RANGES_AHEAD && self.requested < self.limit {
            let range = self.requested..self.size().min(self.requested + RANGE_BYTES);
            self.requested = range.end;
            self.ahead.push_back(Download(runtime()?.spawn(self.object.clone().fetch(range))));
        }
        Ok(())
    }
}

impl Read for ObjectFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.size() {
            return Ok(0);
        }
        if !self.range.contains(&self.position) {
            self.refill()?;
        }

        let mut rest = &self.bytes[(self.position - self.range.start) as usize..];
        let count = rest.read(into)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for ObjectFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = match to {
            SeekFrom::Start(offset) => offset,
            SeekFrom::Current(distance) => self.position.saturating_add_signed(distance),
            SeekFrom::End(distance) => self.size().saturating_add_signed(distance),
        };
        Ok(self.position)
    }
}
