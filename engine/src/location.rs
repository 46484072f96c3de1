//! Tells URLs from paths. The file system would take `gs://bucket` for a folder `gs:` in the working directory.

use std::path::{Path, PathBuf};

/// Splits a URL into its scheme, in lower case, and the rest. Returns `None` for a path.
pub fn split_url(location: &Path) -> Option<(String, &str)> {
    let (scheme, rest) = location.to_str()?.split_once("://")?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+-._".contains(c);
    let is_scheme =
        scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(is_allowed);
    is_scheme.then(|| (scheme.to_ascii_lowercase(), rest))
}

/// Splits a URL into that of its bucket, and the key.
#[doc(hidden)]
pub fn split_key(url: &str) -> (&str, &str) {
    url.match_indices('/').nth(2).map_or((url, ""), |(at, _)| (&url[..at], &url[at + 1..]))
}

/// Returns all schemes that Flink has for the object store of one, ours first.
#[doc(hidden)]
pub fn equal_schemes(scheme: &str) -> &'static [&'static str] {
    const STORES: [&[&str]; 3] =
        [&["s3", "s3a", "s3p"], &["gs"], &["abfss", "abfs", "wasbs", "wasb"]];
    STORES.into_iter().find(|schemes| schemes.contains(&scheme)).unwrap_or_default()
}

/// Returns our scheme for any that Flink has for the same object store.
pub fn bucket_scheme(scheme: &str) -> Option<&'static str> {
    equal_schemes(scheme).first().copied()
}

/// Returns the path of a `file:` URL of this machine. Other locations stay as they are.
pub fn without_file_scheme(location: impl Into<PathBuf>) -> PathBuf {
    let location = location.into();
    let Some((scheme, rest)) = location.to_str().and_then(|text| text.split_once(':')) else {
        return location;
    };

    let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//")).unwrap_or(rest);
    if scheme.eq_ignore_ascii_case("file") && path.starts_with('/') {
        path.into()
    } else {
        location
    }
}

/// Returns the path that a location names on this machine, or the message for a URL of something else.
pub fn local_path(location: impl Into<PathBuf>) -> Result<PathBuf, String> {
    let path = without_file_scheme(location);
    let Some((scheme, _)) = split_url(&path) else {
        return Ok(path);
    };

    let reason = match scheme.as_str() {
        "file" => "it names a host; write file:///PATH, with three slashes",
        _ if bucket_scheme(&scheme).is_some() => {
            "this file can't be in a bucket; name a local path"
        }
        _ => "this kind of URL is not supported; name a local path",
    };
    Err(format!("could not use {}: {reason}", without_login(&path)))
}

/// Returns a location for a message. The password of a URL must not reach logs and reports.
pub fn without_login(location: &Path) -> String {
    if let Some((scheme, rest)) = split_url(location)
        && let Some((login, address)) = rest.rsplit_once('@')
        // Azure's URLs have the name of a container before the `@`.
        && (login.contains(':') || !["abfs", "wasb"].iter().any(|azure| scheme.starts_with(azure)))
    {
        return format!("{scheme}://******@{address}");
    }
    location.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_and_urls_of_local_files_are_local() {
        for url in ["file:///data", "file:/data", "FILE://localhost/data"] {
            assert_eq!(local_path(url), Ok("/data".into()));
        }
        for path in ["data", "12:30/data", "./gs://bucket", "/a/b://c", "file:x"] {
            assert_eq!(local_path(path), Ok(path.into()));
        }
        for url in
            ["gs://b", "hdfs:///a", "abfss://c@a/b", "s3a://b", "file://a/b", "file://localhost2/b"]
        {
            assert!(local_path(url).unwrap_err().contains(url));
        }
    }
}
