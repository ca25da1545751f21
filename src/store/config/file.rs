//! Reading and writing of configuration files.
//!
//! An error about a misspelt key names the file, the line and the key that was probably meant.
//! `toml` reports the first two, and serde lists the keys it would have accepted. The suggestion is
//! the listed key with the smallest edit distance.
//!
//! Files are replaced atomically: the new contents are written to a temporary file and synced, the
//! file is renamed, and the directory is synced. After a power cut, either the old or the new file
//! exists, never a partial one.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use toml_edit::DocumentMut;

use kvraft_text::limited;

/// Maximum size of a configuration file. The largest real one has a few kilobytes.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// Error for a configuration file that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", path.display())]
    Unwritable { path: PathBuf, source: io::Error },
    /// The file is not valid TOML, or it has invalid keys or values.
    #[error("{}{}: {message}{}", path.display(),
        line.map_or(String::new(), |line| format!(":{line}")),
        suggestion.as_ref().map_or(String::new(), |key| format!("; did you mean `{key}`?")))]
    Wrong { path: PathBuf, line: Option<usize>, message: String, suggestion: Option<String> },
}

impl ConfigError {
    /// Returns an error for a value that is well-formed but invalid.
    pub fn wrong(path: &Path, message: impl Into<String>) -> ConfigError {
        ConfigError::Wrong {
            path: path.to_owned(),
            line: None,
            message: message.into(),
            suggestion: None,
        }
    }
}

/// Reads the TOML file at `path`.
pub fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
    parse_toml(path, &read_text(path)?)
}

pub(super) fn read_text(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |source| ConfigError::Unreadable { path: path.to_owned(), source };
    limited::read_text(path, MAX_FILE_BYTES).map_err(unreadable)
}

/// Parses `text` as TOML. `path` is only used in errors.
pub fn parse_toml<T: DeserializeOwned>(path: &Path, text: &str) -> Result<T, ConfigError> {
    toml::from_str(text).map_err(|error| {
        let line = error.span().map(|span| 1 + text[..span.start].matches('\n').count());
        let message = error.message().to_owned();
        let suggestion = suggestion(&message);
        ConfigError::Wrong { path: path.to_owned(), line, message, suggestion }
    })
}

/// Same as [`parse_toml`], but keeps the comments and the layout.
pub(super) fn parse_document(path: &Path, text: &str) -> Result<DocumentMut, ConfigError> {
    parse_toml::<toml::Table>(path, text)?;
    text.parse().map_err(|why| ConfigError::wrong(path, format!("{why}")))
}

/// Returns the closest match from serde's message "unknown field `a`, expected one of `b`, `c`".
fn suggestion(message: &str) -> Option<String> {
    if !message.starts_with("unknown field") && !message.starts_with("unknown variant") {
        return None;
    }
    let mut quoted = message.split('`').skip(1).step_by(2);
    let given = quoted.next()?;
    let (distance, closest) = quoted.map(|key| (strsim::levenshtein(given, key), key)).min()?;
    (distance <= 1 + given.chars().count() / 3).then(|| closest.to_owned())
}

/// Replaces the file at `path` durably and atomically. Only its owner can read it.
pub fn replace_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let temporary = with_suffix(path, ".tmp");
    write_synced(&temporary, contents)?;
    fs::rename(&temporary, path)?;
    sync_directory_of(path)
}

/// Creates the file at `path` durably and atomically. Fails with `AlreadyExists` if the file
/// exists: of two concurrent calls, exactly one succeeds.
pub fn create_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let temporary = with_suffix(path, &format!(".{}.tmp", std::process::id()));
    write_synced(&temporary, contents)?;
    let linked = fs::hard_link(&temporary, path);
    fs::remove_file(&temporary)?;
    linked?;
    sync_directory_of(path)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn write_synced(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(contents)?;
    file.sync_all()
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(directory) => File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

/// Treats a missing file as success.
pub fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterConfig, NodeConfig};

    #[test]
    fn a_misspelt_key_is_reported_with_file_line_and_suggestion() {
        let text = "name = \"a\"\nid = 7\nnodes = 3\n\n[timings]\nheartbeat_milis = 20\n";
        let error = parse_toml::<ClusterConfig>(Path::new("/c/cluster.toml"), text).unwrap_err();
        let message = error.to_string();
        assert!(
            message.starts_with("/c/cluster.toml:6: unknown field `heartbeat_milis`"),
            "{message}"
        );
        assert!(message.ends_with("did you mean `heartbeat_millis`?"), "{message}");
    }

    #[test]
    fn only_a_close_match_is_suggested_for_a_node_key() {
        let message = |text: &str| {
            parse_toml::<NodeConfig>(Path::new("node.toml"), text).unwrap_err().to_string()
        };
        let text = message("cluster_name = \"a\"\nnode = 1\nduribility = \"fsync\"\n");
        assert!(text.starts_with("node.toml:3:") && text.contains("mean `durability`?"), "{text}");
        assert!(!message("qqqqqqqq = 1\n").contains("did you mean"));
        assert!(message("node = = 1").starts_with("node.toml:1:"));
    }

    #[test]
    fn a_misspelt_value_gets_a_suggestion() {
        let text = "name = \"a\"\nid = 7\nnodes = 3\ndurability = \"fsnyc\"\n";
        let message = parse_toml::<ClusterConfig>(Path::new("c"), text).unwrap_err().to_string();
        assert!(
            message.starts_with("c:4:") && message.contains("did you mean `fsync`?"),
            "{message}"
        );
    }

    #[test]
    fn files_are_replaced_whole_and_created_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        create_file(&path, b"one").unwrap();
        assert_eq!(create_file(&path, b"two").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"one");
        replace_file(&path, b"three").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"three");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "no .tmp file remains");
    }
}
