//! A file that a source reads: a local one, or an object in a bucket.

#[cfg(feature = "s3")]
use super::objects::{ObjectFile, is_object};
use super::plan::Split;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

pub(crate) enum SourceFile {
    Local(File),
    #[cfg(feature = "s3")]
    Object(ObjectFile),
}

impl SourceFile {
    /// Opens the file of a split at its first byte.
    pub fn open(split: &Split) -> io::Result<Self> {
        #[cfg(feature = "s3")]
        if let Some(version) = &split.version
            && is_object(&split.path)
        {
            let limit = split.range.map_or(u64::MAX, |(_, end)| end);
            return ObjectFile::open(&split.path.to_string_lossy(), version, limit)
                .map(SourceFile::Object);
        }

        File::open(&split.path).map(SourceFile::Local)
    }

    pub fn local(&self) -> Option<&File> {
        match self {
            SourceFile::Local(file) => Some(file),
            #[cfg(feature = "s3")]
            SourceFile::Object(_) => None,
        }
    }

    /// Returns the size; `None` for a pipe or a device.
    pub fn size(&self) -> io::Result<Option<u64>> {
        match self {
            SourceFile::Local(file) => {
                file.metadata().map(|meta| meta.is_file().then_some(meta.len()))
            }
            #[cfg(feature = "s3")]
            SourceFile::Object(object) => Ok(Some(object.size())),
        }
    }
}

impl From<File> for SourceFile {
    fn from(file: File) -> Self {
        SourceFile::Local(file)
    }
}

impl Read for SourceFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            SourceFile::Local(file) => file.read(into),
            #[cfg(feature = "s3")]
            SourceFile::Object(object) => object.read(into),
        }
    }
}

impl Seek for SourceFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match self {
            SourceFile::Local(file) => file.seek(to),
            #[cfg(feature = "s3")]
            SourceFile::Object(object) => object.seek(to),
        }
    }
}
