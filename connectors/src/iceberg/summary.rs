//! The counts in the summary of a snapshot. Engines plan their queries by the totals.

use iceberg::spec::{self, DataContentType, ManifestEntry, ManifestStatus, Struct};
use std::collections::{BTreeMap, HashSet};

/// Each count, and the specification's word for what a snapshot takes away from it.
const COUNTS: [(&str, &str); 6] = [
    ("records", "deleted"),
    ("data-files", "deleted"),
    ("files-size", "removed"),
    ("delete-files", "removed"),
    ("position-deletes", "removed"),
    ("equality-deletes", "removed"),
];

#[derive(Default)]
pub(super) struct Summary {
    added: BTreeMap<&'static str, u64>,
    removed: BTreeMap<&'static str, u64>,
    partitions: HashSet<Struct>,
}

impl Summary {
    pub fn count(&mut self, entry: &ManifestEntry) {
        let counts = match entry.status {
            ManifestStatus::Added => &mut self.added,
            ManifestStatus::Deleted => &mut self.removed,
            ManifestStatus::Existing => return,
        };
        let (files, rows) = match entry.content_type() {
            DataContentType::Data => ("data-files", "records"),
            DataContentType::PositionDeletes => ("delete-files", "position-deletes"),
            DataContentType::EqualityDeletes => ("delete-files", "equality-deletes"),
        };

        for (name, number) in
            [(files, 1), (rows, entry.record_count()), ("files-size", entry.file_size_in_bytes())]
        {
            *counts.entry(name).or_default() += number;
        }
        self.partitions.insert(entry.data_file.partition().clone());
    }

    /// Returns the summary of a snapshot that follows `parent`.
    pub fn after(&self, parent: Option<&spec::Summary>) -> BTreeMap<String, String> {
        let mut numbers =
            vec![("changed-partition-count".to_owned(), Some(self.partitions.len() as u64))];
        for (name, verb) in COUNTS {
            let [added, removed] =
                [&self.added, &self.removed].map(|counts| counts.get(name).copied());
            let total = format!("total-{name}");
            let before = parent.map_or(Some(0_u64), |parent| {
                parent.additional_properties.get(&total)?.parse().ok()
            });
            let after = before.and_then(|before| {
                before.checked_add(added.unwrap_or(0))?.checked_sub(removed.unwrap_or(0))
            });
            numbers.extend([
                (format!("added-{name}"), added),
                (format!("{verb}-{name}"), removed),
                (total, after),
            ]);
        }

        let is_append = self.removed.is_empty() && !self.added.contains_key("delete-files");
        let operation =
            ("operation".to_owned(), if is_append { "append" } else { "overwrite" }.to_owned());
        numbers
            .into_iter()
            .filter_map(|(name, number)| Some((name, number?.to_string())))
            .chain([operation])
            .collect()
    }
}
