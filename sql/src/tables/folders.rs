//! The columns that rows get from the names of folders, such as `day=2026-03-01`.

use crate::row::{Value, text};
use arrow::datatypes::FieldRef;
use std::path::Path;
use tidegate::prelude::*;
use tidegate_connectors::files::partitions_of;

/// Such a column, with its value in the current file.
#[derive(Clone)]
pub struct FolderColumn {
    pub field: FieldRef,
    /// Its place in the rows, if the query reads it.
    pub index: Option<usize>,
    pub value: Value,
}

impl FolderColumn {
    /// A file outside of the folders has other columns, so it fails even if this one isn't read.
    pub fn enter(&mut self, file: &Path) -> Result {
        let name = self.field.name();
        let failed = |reason: String| {
            Error::user(format_args!(
                "could not read '{name}' from the folders of {}: {reason}",
                file.display()
            ))
        };

        self.value = match partitions_of(file)
            .into_iter()
            .rfind(|(folder, _)| folder.eq_ignore_ascii_case(name))
        {
            None => {
                return Err(failed(format!(
                    "none is named {name}=..; move the file, or remove PARTITIONED BY"
                )));
            }
            Some((_, None)) => Value::Null,
            Some((_, Some(text))) => {
                text::parse_field(&text, self.field.data_type()).map_err(failed)?
            }
        };
        Ok(())
    }
}
