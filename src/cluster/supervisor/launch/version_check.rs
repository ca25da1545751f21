//! Detection of a `supervisor.json` that a newer kvraft wrote.
//!
//! This program cannot read such a file and would report it as damaged. An operator who believed
//! that could delete a healthy cluster.

use serde::Deserialize;

use super::LaunchError;
use crate::state;
use kvraft_config::ClusterDirectory;

/// Fields that a file of any version has.
#[derive(Deserialize)]
struct VersionHeader {
    version: u64,
    /// Version of kvraft that wrote the file.
    #[serde(default)]
    build: String,
}

/// Refuses a cluster if a newer kvraft wrote its state in an unknown format. Other errors are
/// reported when the file is read.
pub fn check(directory: &ClusterDirectory) -> Result<(), LaunchError> {
    let path = directory.supervisor_json();
    let written = std::fs::read(&path).ok();
    let written = written.and_then(|bytes| serde_json::from_slice::<VersionHeader>(&bytes).ok());
    match written {
        Some(VersionHeader { version, build }) if version > u64::from(state::VERSION) => {
            let build = if build.is_empty() { String::new() } else { format!(" {build}") };
            Err(LaunchError::Newer { path, build, version })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_format_is_refused_and_its_writer_is_named() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path()).unwrap();
        assert!(check(&directory).is_ok(), "a new cluster has none");
        for (text, is_newer) in [
            ("{\"version\": 1, \"nodes\": {}}", false),
            ("{\"version\": 2, \"build\": \"9.1.0\", \"members\": []}", true),
            ("{\"version\": ", false),
        ] {
            std::fs::write(directory.supervisor_json(), text).unwrap();
            let said = check(&directory).map_err(|error| error.to_string());
            match is_newer {
                true => assert!(said.unwrap_err().contains("a newer kvraft 9.1.0")),
                false => assert_eq!(said, Ok(())),
            }
        }
    }
}
