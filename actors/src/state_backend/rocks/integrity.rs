//! Keeps files that the local disk has damaged out of checkpoints, where they would get a fresh checksum.
//!
//! A fetched file is compared with the checksum that its checkpoint has, and any other with the one that RocksDB has computed while
//! it wrote the file. Damage fails the job, which then restarts from the intact files of its last checkpoint.

use super::error::failed;
use super::manifest::{TableChecksums, table_checksums};
use crc32c::Crc32cWriter;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::OnceLock;
use tidegate_engine::checkpoint::{Checksum, SharedFile};
use tidegate_engine::error::{Error, Result};

const CHUNK_BYTES: usize = 256 << 10;

const DAMAGE: &str = "it has changed since it was written";

/// The knowledge about the files of one database.
#[derive(Default)]
pub(super) struct Integrity {
    /// The checksums of the files that a restore has fetched, by their names.
    fetched: OnceLock<HashMap<String, Checksum>>,
    damage: OnceLock<Error>,
}

impl Integrity {
    /// Notes the files with which the database was opened.
    pub fn begin_with(&self, files: &[SharedFile]) {
        let checksums = files.iter().map(|shared| (shared.name.clone(), shared.file.checksum));
        self.fetched.get_or_init(|| checksums.collect());
    }

    /// Fails once a file has turned out to be damaged.
    pub fn check(&self) -> Result {
        self.damage.get().cloned().map_or(Ok(()), Err)
    }

    /// Verifies a copy of the database's manifest, and returns its checksums.
    pub fn read_manifest(&self, path: &Path, content: &[u8]) -> Result<TableChecksums, String> {
        table_checksums(content).ok_or_else(|| self.report(path))
    }

    /// Verifies a table file, for which an upload has computed the checksum `read`.
    pub fn verify(
        &self,
        path: &Path,
        read: Checksum,
        written: &TableChecksums,
    ) -> Result<(), String> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = path.file_stem().and_then(|number| number.to_str()?.parse().ok());
        let fetched = self.fetched.get().and_then(|fetched| fetched.get(&*name));

        let is_intact = match (fetched, number.and_then(|number| written.get(&number))) {
            (Some(fetched), _) => *fetched == read,
            (None, Some(written)) => *written == crc_of(path).map_err(|error| error.to_string())?,
            (None, None) => true,
        };
        if is_intact { Ok(()) } else { Err(self.report(path)) }
    }

    /// Makes the store fail, and returns the reason.
    fn report(&self, path: &Path) -> String {
        let reason = format_args!("{DAMAGE}; check the disk of --state-dir");
        self.damage.get_or_init(|| failed("save the file", path, reason));
        DAMAGE.to_owned()
    }
}

fn crc_of(path: &Path) -> io::Result<u32> {
    let mut file = BufReader::with_capacity(CHUNK_BYTES, File::open(path)?);
    let mut crc = Crc32cWriter::new(io::sink());
    io::copy(&mut file, &mut crc)?;
    Ok(crc.crc32c())
}
