//! Stores the `tidegate-sql` beside this executable as a program, so that TaskManagers need no copy of their own.

use super::routes::{check_accepts_programs, share};
use crate::jobmanager::http::Failure;
use crate::jobmanager::state::{ArtifactError, Cluster, ProgramStore};
use crate::program_files;
use actix_web::web::Data;
use futures_util::TryStreamExt;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;
use tidegate_actors::cluster_client::artifact_hash;
use tokio::sync::Mutex;
use tokio_util::io::ReaderStream;

/// The size of the pieces in which it is copied.
const CHUNK_BYTES: usize = 1 << 20;

/// The length and the time of the file, which an installation may replace at any time.
type Version = (u64, SystemTime);

/// Its hash at the latest request. Requests wait here while the first one copies it.
static HASH: Mutex<Option<(Version, String)>> = Mutex::const_new(None);

/// Returns the hash under which the program is stored.
pub(crate) async fn sql_program(
    cluster: &Data<Cluster>,
    programs: &Data<ProgramStore>,
) -> Result<String, Failure> {
    let path = std::env::current_exe().unwrap_or_default().with_file_name("tidegate-sql");

    store(&path, cluster, programs).await.map_err(|error| {
        let attempt = format!("could not run SQL with {}", path.display());
        match error {
            ArtifactError::Disk(error) if error.kind() == ErrorKind::NotFound => Failure::Conflict(format!(
                "{attempt}: there is no such file; put it beside the `tidegate` of each JobManager, or install it there from a \
                 checkout with `make install-sql`"
            )),
            ArtifactError::Closed => Failure::Forbidden(format!("{attempt}: {error}")),
            _ => Failure::Conflict(format!("{attempt}: {error}")),
        }
    })
}

async fn store(
    path: &Path,
    cluster: &Data<Cluster>,
    programs: &Data<ProgramStore>,
) -> Result<String, ArtifactError> {
    let mut known = HASH.lock().await;
    let file = std::fs::File::open(path)?;
    let metadata = file.metadata()?;
    let version = (metadata.len(), metadata.modified()?);

    let hash = match known.take_if(|(hashed, _)| *hashed == version) {
        Some((_, hash)) => hash,
        None => tokio::task::spawn_blocking(move || artifact_hash(&file))
            .await
            .map_err(std::io::Error::from)??,
    };
    *known = Some((version, hash.clone()));

    // A program that no job uses is deleted after a while.
    let stored = programs.path(&hash)?;
    if !stored.is_file() || program_files::keep(&stored).is_err() {
        // A script is code, so it must not open a cluster that accepts none.
        check_accepts_programs(cluster)?;
        let pieces = ReaderStream::with_capacity(tokio::fs::File::open(path).await?, CHUNK_BYTES);
        programs.store(Some(&hash), pieces.map_err(|error| error.to_string())).await?;
        share(cluster.clone(), programs.clone(), hash.clone()).await;
    }
    Ok(hash)
}
