//! Detection of files that a newer kvraft wrote.
//!
//! A newer version may write keys and values that this one does not know. Such a file is neither
//! damaged nor misspelt, so the error tells the user to run the newer program.

use std::path::Path;

use crate::ConfigError;

/// Version of this program.
pub(crate) const BUILD: &str = env!("CARGO_PKG_VERSION");

/// Beginning of the comment that names the version that wrote a file.
const COMMENT: &str = "# Written by kvraft ";

/// Returns the comment that names this version as the writer of a file.
pub(crate) fn comment() -> String {
    format!("{COMMENT}{BUILD}.\n")
}

/// True if `build` is a newer version than this program. False if it is not a version number.
fn is_newer(build: &str) -> bool {
    let parts = |version: &str| -> Option<Vec<u64>> {
        version.split('.').map(|part| part.parse().ok()).collect()
    };
    parts(build).is_some_and(|build| Some(build) > parts(BUILD))
}

/// Extends an error about the file at `path` if a newer kvraft wrote the file.
pub(crate) fn with_version_hint(path: &Path, mut error: ConfigError) -> ConfigError {
    if let ConfigError::Wrong { message, .. } = &mut error
        && let Ok(text) = crate::file::read_text(path)
        && let Some(build) = newer_writer(&text)
    {
        message.push_str(&format!(
            "; a newer kvraft ({build}) wrote this file, and this is {BUILD}: use the newer one"
        ));
    }
    error
}

/// Returns the version that wrote `text` if it is named there and newer than this program.
fn newer_writer(text: &str) -> Option<&str> {
    let build = text.lines().find_map(|line| line.strip_prefix(COMMENT))?;
    Some(build.trim_end().trim_end_matches('.')).filter(|build| is_newer(build))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterConfig;

    #[test]
    fn versions_are_compared_by_number() {
        assert!(is_newer("99.0.0") && is_newer("0.10.0") && !is_newer(BUILD));
        assert!(!is_newer("0.0.99") && !is_newer("") && !is_newer("newest"));
    }

    #[test]
    fn an_unknown_key_from_a_newer_version_names_that_version() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("cluster.toml");
        let config = ClusterConfig::new("a".parse().unwrap(), 1);
        let text = config.to_commented_toml();
        let error_for = |text: &str| {
            std::fs::write(&path, text).unwrap();
            ClusterConfig::read(&path).unwrap_err().to_string()
        };
        let with_key = format!("colour = 7\n{text}");
        assert!(!error_for(&with_key).contains("newer"));
        let newer = with_key.replace(&comment(), "# Written by kvraft 99.2.0.\n");
        assert!(error_for(&newer).contains("a newer kvraft (99.2.0) wrote this file"));
    }
}
