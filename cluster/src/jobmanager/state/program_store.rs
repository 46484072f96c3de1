//! The folder of programs, each under the SHA-256 of its content.

use actix_web::ResponseError;
use actix_web::web::Bytes;
use futures_util::{Stream, StreamExt};
use std::fs::OpenOptions;
use std::io;
use std::path::PathBuf;
use tidegate_actors::cluster_client::artifact_hash;
use tidegate_actors::private_file;
use tidegate_actors::runner::random_id;
use tokio::io::AsyncWriteExt;

/// The largest program. One with all debug information has some 200 MB.
pub(crate) const MAX_PROGRAM_BYTES: u64 = 1 << 30;

/// The folder of programs.
pub(crate) struct ProgramStore(PathBuf);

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
        Ok(ProgramStore(folder))
    }

    /// Returns the path of a program, even if it isn't stored. Only hashes are valid names, so no other file is reachable.
    pub fn path(&self, hash: &str) -> Result<PathBuf, ArtifactError> {
        let is_hash = hash.len() == 64 && hash.bytes().all(|b| b.is_ascii_hexdigit());
        if is_hash {
            Ok(self.0.join(hash.to_lowercase()))
        } else {
            Err(ArtifactError::Name(hash.to_owned()))
        }
    }

    /// Stores a program. Returns its hash, which must be the expected one if there is one.
    pub async fn store(
        &self,
        expected: Option<&str>,
        mut content: impl Stream<Item = Result<Bytes, String>> + Unpin,
    ) -> Result<String, ArtifactError> {
        // Several clients may send the same program at the same time.
        let partial = self.0.join(format!("{}.part", random_id()));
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
            Ok(found)
        };

        let received = received.await;
        if received.is_err() {
            let _ = tokio::fs::remove_file(&partial).await;
        }
        received
    }
}
