//! Turns the names of partitions, which come from data, into safe names of folders.

use crate::files::source::names::BEING_COPIED;
use percent_encoding::percent_encode_byte;

/// File systems limit the name of a folder, and buckets the whole key.
const MAX_NAME_BYTES: usize = 255;
const MAX_PATH_BYTES: usize = 700;

/// The folder for the empty name.
const EMPTY: &str = "(empty)";

/// The value of a folder for null and for the empty text, as Hive and Spark write it.
pub(crate) const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// The functions that a sink got from `partition_by`.
pub trait Partitioner<T>: Clone + Send + Sync + 'static {
    /// Appends the folders of a record, each with a slash at its end.
    fn append_folders(&self, record: &T, path: &mut String) -> Result<(), String>;
}

impl<T> Partitioner<T> for () {
    #[inline]
    fn append_folders(&self, _: &T, _: &mut String) -> Result<(), String> {
        Ok(())
    }
}

impl<T, P: Partitioner<T>, N: Fn(&T) -> String + Clone + Send + Sync + 'static> Partitioner<T>
    for (P, N)
{
    fn append_folders(&self, record: &T, path: &mut String) -> Result<(), String> {
        let (outer, folder) = self;
        outer.append_folders(record, path)?;
        append_folder(&folder(record), path)
    }
}

impl<T, N: Fn(&T) -> String + Clone + Send + Sync + 'static> Partitioner<T> for Vec<N> {
    fn append_folders(&self, record: &T, path: &mut String) -> Result<(), String> {
        self.iter().try_for_each(|folder| append_folder(&folder(record), path))
    }
}

fn append_folder(name: &str, path: &mut String) -> Result<(), String> {
    let start = path.len();
    let (column, value) = match name.split_once('=') {
        Some((column, value)) if !column.is_empty() => (column, Some(value)),
        _ if name.is_empty() => (EMPTY, None),
        _ => (name, None),
    };

    // Readers skip folders that begin with a dot or an underscore.
    append_escaped(column, column.starts_with(['.', '_']), path);
    if let Some(value) = value {
        path.push('=');
        append_escaped(if value.is_empty() { NULL_PARTITION } else { value }, false, path);
    }

    // Spark skips this ending, and DuckDB takes the word for a missing value.
    let is_misread = name.ends_with(BEING_COPIED)
        || value.is_some_and(|value| value.eq_ignore_ascii_case("null"));
    if is_misread && let Some(last) = path.pop() {
        path.push_str(percent_encode_byte(last as u8));
    }

    if path.len() - start > MAX_NAME_BYTES || path.len() > MAX_PATH_BYTES {
        return Err(format!(
            "the name of its partition '{path:.40}..' is too long: a folder may have {MAX_NAME_BYTES} bytes, \
             and all levels {MAX_PATH_BYTES}"
        ));
    }
    path.push('/');
    Ok(())
}

fn append_escaped(text: &str, escapes_first: bool, path: &mut String) {
    for (at, character) in text.char_indices() {
        let is_special = character.is_ascii_control() || "/\\%\"#'*:=?[]^{}".contains(character);
        if is_special || at == 0 && escapes_first {
            path.push_str(percent_encode_byte(character as u8));
        } else {
            path.push(character);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_its_folder_or_hides() {
        let mut path = String::new();
        for name in
            ["..", "a=/b\n%", "", "_c_", "city=Köln", "k=", "k=q=1", "=1", "k=null", "a._COPYING_"]
        {
            append_folder(name, &mut path).expect("it is short");
        }

        assert_eq!(
            path,
            "%2E./a=%2Fb%0A%25/(empty)/%5Fc_/city=Köln/k=__HIVE_DEFAULT_PARTITION__/k=q%3D1/%3D1/k=nul%6C/a._COPYING%5F/"
        );
        assert!(append_folder(&"/".repeat(86), &mut path).is_err());
    }
}
