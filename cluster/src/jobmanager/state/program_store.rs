//! The folder of programs, each under the SHA-256 of its content.

use actix_web::ResponseError;
use actix_web::web::Bytes;
use futures_util::{Stream, StreamExt};
use memchr::memmem;
use std::collections::HashMap;
use std::fs::OpenOptions;
use std::io::{self, Read};
use std::path::PathBuf;
use tidegate_actors::cluster_client::{SQL_PROGRAM_MARKER, artifact_hash};
use tidegate_actors::private_file;
use tidegate_actors::runner::random_id;
use tidegate_engine::durable;
use tidegate_engine::sync::Mutex;
use tokio::io::AsyncWriteExt;

/// The largest program. One with all debug information has some 200 MB.
pub(crate) const MAX_PROGRAM_BYTES: u64 = 1 << 30;

/// Builds of `tidegate-sql` from before the marker are recognized by the first sentence of their help.
const SQL_MARKERS: [&str; 2] = [
    SQL_PROGRAM_MARKER,
    "Runs Flink's SQL: prints the answer of a SELECT, or runs the INSERT statements of a script as one job",
];

/// The size of the pieces in which a program is searched.
const SEARCH_BYTES: u64 = 1 << 20;

/// The folder of programs.
pub(crate) struct ProgramStore {
    folder: PathBuf,
    /// The result of the search for SQL's markers, for each program that was searched.
    runs_sql: Mutex<HashMap<PathBuf, bool>>,
}

/// The reasons why a program was rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArtifactError {
    #[error("invalid program hash '{0}': expected a SHA-256 as 64 hexadecimal digits")]
    Name(String),
    #[error(
        "the program is larger than {MAX_PROGRAM_BYTES} bytes; remove its debug information with `strip`"
    )]
    TooLarge,
    #[error("the program has the SHA-256 {0}, and not that of its path; upload it again")]
    Other(String),
    #[error("could not store the program: {0}")]
    Disk(#[from] io::Error),
    #[error(
        "this JobManager is reachable from other machines, so it accepts no new programs; start it with --accept-programs to allow them"
    )]
    Closed,
    #[error("the upload was interrupted: {0}")]
    BrokeOff(String),
}

impl ResponseError for ArtifactError {
    fn status_code(&self) -> actix_web::http::StatusCode {
        match self {
            ArtifactError::TooLarge => actix_web::http::StatusCode::PAYLOAD_TOO_LARGE,
            ArtifactError::Closed => actix_web::http::StatusCode::FORBIDDEN,
            ArtifactError::Disk(_) => actix_web::http::StatusCode::INSUFFICIENT_STORAGE,
            _ => actix_web::http::StatusCode::BAD_REQUEST,
        }
    }
}

impl ProgramStore {
    pub fn new(folder: PathBuf) -> io::Result<Self> {
        private_file::create_private_dir_all(&folder)?;
        private_file::restrict_all(&folder);
        Ok(ProgramStore { folder, runs_sql: Mutex::default() })
    }

    /// Returns the path of a program, even if it isn't stored. Only hashes are valid names, so no other file is reachable.
    pub fn path(&self, hash: &str) -> Result<PathBuf, ArtifactError> {
        let is_hash = hash.len() == 64 && hash.bytes().all(|b| b.is_ascii_hexdigit());
        if is_hash {
            Ok(self.folder.join(hash.to_lowercase()))
        } else {
            Err(ArtifactError::Name(hash.to_owned()))
        }
    }

    /// Returns `true` if a stored program runs its arguments as SQL.
    pub async fn runs_sql(&self, hash: &str) -> io::Result<bool> {
        let path = self.path(hash).map_err(io::Error::other)?;
        if let Some(known) = self.runs_sql.lock().get(&path) {
            return Ok(*known);
        }

        let file = std::fs::File::open(&path)?;
        let found = tokio::task::spawn_blocking(|| has_sql_marker(file)).await??;
        self.runs_sql.lock().insert(path, found);
        Ok(found)
    }

    /// Stores a program. Returns its hash, which must be the expected one if there is one.
    pub async fn store(
        &self,
        expected: Option<&str>,
        mut content: impl Stream<Item = Result<Bytes, String>> + Unpin,
    ) -> Result<String, ArtifactError> {
        // Several clients may send the same program at the same time.
        let partial = self.folder.join(format!("{}.part", random_id()));
        let file = private_file::open(&partial, OpenOptions::new().write(true).create_new(true))?;
        let mut file = tokio::fs::File::from_std(file);

        let received = async {
            let mut length = 0;
            while let Some(chunk) = content.next().await {
                let chunk = chunk.map_err(ArtifactError::BrokeOff)?;
                length += chunk.len() as u64;
                if length > MAX_PROGRAM_BYTES {
                    return Err(ArtifactError::TooLarge);
                }
                file.write_all(&chunk).await?;
            }

            // After a crash, no complete name may have incomplete content.
            file.sync_all().await?;
            // A TaskManager may share this folder, and can't start a program that is open for writing.
            drop(file);

            let stored = std::fs::File::open(&partial)?;
            let found = tokio::task::spawn_blocking(move || artifact_hash(&stored))
                .await
                .map_err(io::Error::other)??;
            if expected.is_some_and(|expected| !expected.eq_ignore_ascii_case(&found)) {
                return Err(ArtifactError::Other(found));
            }

            tokio::fs::rename(&partial, self.path(&found)?).await?;
            // The cluster state names the program next.
            let folder = self.folder.clone();
            tokio::task::spawn_blocking(move || durable::sync_folder(&folder))
                .await
                .map_err(io::Error::other)??;
            Ok(found)
        };

        let received = received.await;
        if received.is_err() {
            let _ = tokio::fs::remove_file(&partial).await;
        }
        received
    }
}

fn has_sql_marker(mut program: impl Read) -> io::Result<bool> {
    let longest = SQL_MARKERS.iter().map(|marker| marker.len()).max().unwrap_or(0);
    let mut piece = Vec::new();

    while program.by_ref().take(SEARCH_BYTES).read_to_end(&mut piece)? > 0 {
        if SQL_MARKERS.iter().any(|marker| memmem::find(&piece, marker.as_bytes()).is_some()) {
            return Ok(true);
        }
        // A marker may begin at the end of this piece.
        piece.drain(..piece.len().saturating_sub(longest));
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_is_found_across_two_pieces() {
        for marker in SQL_MARKERS {
            let program = || io::repeat(0).take(SEARCH_BYTES - 9).chain(marker.as_bytes());
            assert!(has_sql_marker(program()).unwrap());
            assert!(!has_sql_marker(program().take(SEARCH_BYTES + 9)).unwrap());
        }
    }
}
