//! Finds the sources of Tidegate on which a new crate depends.

use super::{NewArgs, failed};
use std::path::{Path, PathBuf};

/// The sources in an installation, relative to the folder above that of the command.
const INSTALLED_CRATES: &str = "share/tidegate/crates";

/// The checkout from which this command was compiled. It may no longer exist.
const CHECKOUT: &str = env!("CARGO_MANIFEST_DIR");

/// The origin of the crate `tidegate`.
#[derive(Debug, PartialEq)]
pub(super) enum Dependency {
    /// A folder with the sources.
    Path(PathBuf),
    /// A Git repository, as a URL and an optional kind of revision with its name.
    Git(String, Option<(&'static str, String)>),
}

impl Dependency {
    /// Returns the sources that the options name, or else those that belong to this command.
    pub(super) fn find(arguments: &NewArgs) -> Result<Self, String> {
        if let Some(url) = &arguments.git {
            return from_git(url, arguments);
        }
        if let Some(folder) = &arguments.path {
            return from_path(folder);
        }

        let command = std::env::current_exe().and_then(|path| path.canonicalize());
        let above = command.ok().and_then(|path| Some(path.parent()?.parent()?.to_owned()));
        find_installed(above.as_deref(), Path::new(CHECKOUT))
    }

    /// Returns the line of the dependency in `Cargo.toml`.
    pub(super) fn manifest_line(&self) -> String {
        match self {
            Dependency::Path(path) => format!(
                "# This folder is on the machine where the crate was created. Elsewhere, use `git = \"URL\"` or another path.\n\
                 tidegate = {{ path = {} }}",
                quote(&path.to_string_lossy())
            ),
            Dependency::Git(url, None) => format!("tidegate = {{ git = {} }}", quote(url)),
            Dependency::Git(url, Some((kind, name))) => {
                format!("tidegate = {{ git = {}, {kind} = {} }}", quote(url), quote(name))
            }
        }
    }
}

fn from_git(url: &str, arguments: &NewArgs) -> Result<Dependency, String> {
    // Cargo rejects the short form of ssh and plain paths, but only at the first build.
    if !url.contains("://") {
        return Err(format!(
            "invalid URL '{url}': expected a form like https://host/tidegate.git, ssh://git@host/tidegate.git or file:///folder"
        ));
    }

    let revisions =
        [("branch", &arguments.branch), ("tag", &arguments.tag), ("rev", &arguments.rev)];
    let revision = revisions.into_iter().find_map(|(kind, name)| Some((kind, name.clone()?)));
    Ok(Dependency::Git(url.to_owned(), revision))
}

fn from_path(folder: &Path) -> Result<Dependency, String> {
    let absolute =
        folder.canonicalize().map_err(|error| failed("find the sources in", folder, &error))?;

    if !has_crate(&absolute) {
        return Err(format!(
            "could not find the crate 'tidegate' in {}: its Cargo.toml is missing or belongs to another crate; \
             name a checkout of Tidegate or the folder {INSTALLED_CRATES} of a release",
            folder.display()
        ));
    }
    if absolute.to_str().is_none() {
        return Err(format!(
            "could not use the sources in {}: a Cargo.toml can't hold this path, because it is not UTF-8; rename the folder",
            folder.display()
        ));
    }
    Ok(Dependency::Path(absolute))
}

/// Returns the sources in the installation below `prefix`, or else the checkout.
fn find_installed(prefix: Option<&Path>, checkout: &Path) -> Result<Dependency, String> {
    let installed = prefix.map(|prefix| prefix.join(INSTALLED_CRATES));
    // Cargo deletes its own checkouts after a while, and a crate that depends on them would no longer compile.
    let is_lasting = !checkout.to_string_lossy().contains("/git/checkouts/");
    let found = installed
        .iter()
        .map(PathBuf::as_path)
        .chain(is_lasting.then_some(checkout))
        .find(|folder| has_crate(folder));

    match found {
        Some(folder) => from_path(folder),
        None => Err(format!(
            "could not find the sources of Tidegate: neither {} nor {} has them; \
             pass --path with the folder of a checkout, or --git with the URL of a repository",
            installed.unwrap_or_else(|| INSTALLED_CRATES.into()).display(),
            checkout.display()
        )),
    }
}

/// Returns `true` if the folder has the manifest of the crate `tidegate`.
fn has_crate(folder: &Path) -> bool {
    let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).unwrap_or_default();
    let mut package = manifest
        .lines()
        .skip_while(|line| line.trim() != "[package]")
        .skip(1)
        .take_while(|line| !line.starts_with('['));
    package.any(|line| line.replace(' ', "") == "name=\"tidegate\"")
}

/// Quotes a text for TOML, which has the escapes of JSON but also wants the character DEL escaped.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string().replace('\u{7f}', "\\u007F")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn write_manifest(folder: &Path, text: &str) {
        fs::create_dir_all(folder).expect("a folder");
        fs::write(folder.join("Cargo.toml"), text).expect("a manifest");
    }

    #[test]
    fn the_installation_wins_over_the_checkout() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().canonicalize().expect("it exists");
        let (installed, checkout) = (root.join(INSTALLED_CRATES), root.join("checkout"));
        let manifest = "[workspace]\n[package]\nname = \"tidegate\"\n";

        let error = find_installed(Some(&root), &checkout).expect_err("nothing is there");
        for part in [INSTALLED_CRATES, "--path", "--git"] {
            assert!(error.contains(part), "{error}");
        }
        write_manifest(&checkout, manifest);
        let found = find_installed(Some(&root), &checkout);
        assert_eq!(found, Ok(Dependency::Path(checkout.clone())));
        write_manifest(&installed, manifest);
        let found = find_installed(Some(&root), &checkout);
        assert_eq!(found, Ok(Dependency::Path(installed)));

        let cached = root.join("git/checkouts/tidegate-1a2b/3c4d");
        write_manifest(&cached, manifest);
        assert!(find_installed(None, &cached).is_err());
    }

    #[test]
    fn a_folder_of_another_crate_is_rejected() {
        let folder = tempfile::tempdir().expect("a folder");
        write_manifest(
            folder.path(),
            "[package]\nname = \"flights\"\n[[bin]]\nname = \"tidegate\"\n",
        );
        let error = from_path(folder.path()).expect_err("another crate");
        assert!(error.contains("belongs to another crate"), "{error}");
        let error = from_path(&folder.path().join("missing")).expect_err("no folder");
        assert!(error.contains("No such file"), "{error}");
    }

    #[test]
    fn strings_are_quoted_for_toml() {
        assert_eq!(quote("a \"b\" \\ \n\u{7f}"), r#""a \"b\" \\ \n\u007F""#);
    }
}
