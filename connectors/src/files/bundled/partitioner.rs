//! Turns the names of partitions, which come from data, into safe names of folders.

/// File systems limit the name of a folder, and buckets the whole key.
const MAX_NAME_BYTES: usize = 255;
const MAX_PATH_BYTES: usize = 700;

/// The folder for the empty name.
const EMPTY: &str = "(empty)";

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

fn append_folder(name: &str, path: &mut String) -> Result<(), String> {
    let start = path.len();
    if name.is_empty() {
        path.push_str(EMPTY);
    }

    for (at, character) in name.char_indices() {
        // Readers skip folders that begin with a dot or an underscore.
        let hides = at == 0 && matches!(character, '.' | '_');
        if hides || character.is_ascii_control() || "/\\%\"#'*:?[]^{}".contains(character) {
            path.push_str(percent_encoding::percent_encode_byte(character as u8));
        } else {
            path.push(character);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_its_folder_or_hides() {
        let mut path = String::new();
        for name in ["..", "a=/b\n%", "", "_c_", "city=Köln"] {
            append_folder(name, &mut path).expect("it is short");
        }

        assert_eq!(path, "%2E./a=%2Fb%0A%25/(empty)/%5Fc_/city=Köln/");
        assert!(append_folder(&"/".repeat(86), &mut path).is_err());
    }
}
