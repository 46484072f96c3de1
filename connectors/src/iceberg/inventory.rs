//! The files of a table's current snapshot. Their statistics are left out, so that those of a large table fit into memory.

use super::store::in_parallel;
use super::table::Table;
use iceberg::metadata_columns::delete_file_path_field;
use iceberg::spec::{
    DataContentType, DataFile, DataFileFormat, ManifestFile, PrimitiveLiteral, Struct,
};
use std::collections::{HashMap, HashSet};
use tidegate_engine::error::Result;

/// The id of a partitioning, and the values of one partition.
pub(super) type Partition = (i32, Struct);

pub(super) struct Listed {
    pub url: String,
    pub bytes: u64,
    pub rows: u64,
    pub is_parquet: bool,
    pub partition: Partition,
    /// The sequence number of its rows, and that of the snapshot that has added it.
    pub sequence: i64,
    pub added_at: i64,
    /// The position of its manifest in the snapshot.
    pub manifest: usize,
    pub may_have_changed_key: bool,
    content: DataContentType,
    /// The one data file whose rows it deletes.
    target: Option<String>,
}

#[derive(Default)]
pub(super) struct Inventory {
    pub data: Vec<Listed>,
    /// The files with deleted positions of one data file, by the URL of that.
    pub own_deletes: HashMap<String, Vec<Listed>>,
    /// The files with positions of several data files, from other engines and earlier versions.
    pub shared_deletes: Vec<Listed>,
    /// The newest sequence number of the deletes that the sink can't read, such as those by value.
    pub last_unread_delete: Option<i64>,
}

impl Inventory {
    pub fn load(
        table: &Table,
        manifests: &[ManifestFile],
        may_have_changed_key: impl Fn(&DataFile) -> bool + Sync,
    ) -> Result<Self> {
        let ids: HashSet<_> = manifests.iter().map(|listed| listed.partition_spec_id).collect();
        let partitionings: HashMap<_, _> =
            ids.into_iter().map(|id| Ok((id, table.partitioning(id)?))).collect::<Result<_>>()?;

        let numbered: Vec<_> = manifests.iter().enumerate().collect();
        let lists = in_parallel(&numbered, |&(manifest, listed)| {
            let partitioning = &partitionings[&listed.partition_spec_id];
            let files = table.live_entries(listed)?.into_iter().map(|entry| Listed {
                url: entry.file_path().to_owned(),
                bytes: entry.file_size_in_bytes(),
                rows: entry.record_count(),
                is_parquet: entry.file_format() == DataFileFormat::Parquet,
                partition: (
                    listed.partition_spec_id,
                    partitioning.widen(entry.data_file.partition()),
                ),
                sequence: entry.sequence_number.unwrap_or_default(),
                added_at: entry.file_sequence_number.unwrap_or_default(),
                manifest,
                may_have_changed_key: may_have_changed_key(&entry.data_file),
                content: entry.content_type(),
                target: target_of(&entry.data_file),
            });
            Ok(files.collect::<Box<[_]>>())
        })?;

        let mut inventory = Inventory::default();
        lists.into_iter().flatten().for_each(|file| inventory.add(file));
        Ok(inventory)
    }

    fn add(&mut self, mut file: Listed) {
        match (file.content, file.target.take()) {
            (DataContentType::Data, _) => self.data.push(file),
            (DataContentType::PositionDeletes, Some(target)) if file.is_parquet => {
                self.own_deletes.entry(target).or_default().push(file)
            }
            (DataContentType::PositionDeletes, None) if file.is_parquet => {
                self.shared_deletes.push(file)
            }
            _ => self.last_unread_delete = self.last_unread_delete.max(Some(file.sequence)),
        }
    }

    pub fn deletes_of(&self, file: &Listed) -> &[Listed] {
        self.own_deletes.get(&file.url).map_or(&[], Vec::as_slice)
    }
}

fn target_of(deletes: &DataFile) -> Option<String> {
    deletes.referenced_data_file().or_else(|| {
        let column = delete_file_path_field().id;
        match (
            deletes.lower_bounds().get(&column)?.literal(),
            deletes.upper_bounds().get(&column)?.literal(),
        ) {
            (PrimitiveLiteral::String(lower), PrimitiveLiteral::String(upper))
                if lower == upper =>
            {
                Some(lower.clone())
            }
            _ => None,
        }
    })
}
