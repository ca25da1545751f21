//! Small JSON files that programs keep for themselves.

use std::path::Path;
use std::{fs, io};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Returns the default if the file does not exist.
pub fn read<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

/// Replaces the file atomically and durably.
pub fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    super::replace_file(path, &serde_json::to_vec_pretty(value)?)
}
