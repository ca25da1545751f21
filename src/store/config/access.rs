//! `[clients.tokens]`, `[clients.audit]` and `[clients.limits]`: settings that apply while
//! authentication is enabled.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Name of the administrator, to whom the default limits do not apply.
pub const ROOT_USER: &str = "root";

/// Range of a token's time to live, in seconds: up to a year.
const TTL_SECONDS: std::ops::RangeInclusive<u64> = 1..=366 * 86_400;
/// Minimum size of an audit file: the longest record fits.
const MIN_AUDIT_FILE_BYTES: u64 = 64 << 10;
const AUDIT_FILES: std::ops::RangeInclusive<usize> = 2..=1000;

/// The section `[clients.tokens]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TokenSettings {
    /// Life of a simple token after its last use, or of a JWT after the login.
    pub ttl_seconds: u64,
    /// Private key with which nodes sign JWTs. Without it, they issue simple tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwt_key: Option<PathBuf>,
}

impl Default for TokenSettings {
    fn default() -> TokenSettings {
        TokenSettings { ttl_seconds: 300, jwt_key: None }
    }
}

impl TokenSettings {
    pub(super) fn validate(&self) -> Result<(), String> {
        if !TTL_SECONDS.contains(&self.ttl_seconds) {
            let (ttl, max) = (self.ttl_seconds, TTL_SECONDS.end());
            return Err(format!("`ttl_seconds` is {ttl}: it must be from 1 to {max}"));
        }
        validate_path("jwt_key", self.jwt_key.as_deref())
    }
}

/// The section `[clients.audit]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditSettings {
    pub level: AuditLevel,
    /// Size at which a file is rotated.
    pub file_bytes: u64,
    /// Number of files that each of a node's two audit logs keeps.
    pub files: usize,
}

/// Requests that the audit log records. Each level includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditLevel {
    Off,
    /// Administration, logins and refusals.
    Admin,
    Writes,
    /// Reads and watches too.
    All,
}

impl Default for AuditSettings {
    fn default() -> AuditSettings {
        AuditSettings { level: AuditLevel::Writes, file_bytes: 16 << 20, files: 4 }
    }
}

impl AuditSettings {
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.file_bytes < MIN_AUDIT_FILE_BYTES {
            let bytes = self.file_bytes;
            return Err(format!(
                "`file_bytes` is {bytes}: it must be at least {MIN_AUDIT_FILE_BYTES}"
            ));
        }
        if !AUDIT_FILES.contains(&self.files) {
            let (files, min, max) = (self.files, AUDIT_FILES.start(), AUDIT_FILES.end());
            return Err(format!("`files` is {files}: it must be from {min} to {max}"));
        }
        Ok(())
    }
}

/// The section `[clients.limits]`: the limits of each user on each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitSettings {
    /// Limits of all users but root.
    pub default: UserLimits,
    /// Limits that replace the default ones, by user.
    pub users: BTreeMap<String, UserLimits>,
}

/// Limits of one user on one node. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct UserLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u32>,
    /// Bytes of requests, answers and watch events together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches: Option<u32>,
}

impl LimitSettings {
    /// Returns the limits of `user`, if there are any.
    pub fn of(&self, user: &str) -> Option<UserLimits> {
        let default = (user != ROOT_USER).then_some(&self.default);
        self.users.get(user).or(default).copied().filter(|it| *it != UserLimits::default())
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let is_zero =
            |it: &UserLimits| [it.requests_per_second, it.bytes_per_second].contains(&Some(0));
        match self.users.values().chain([&self.default]).any(is_zero) {
            true => Err("a rate in `[clients.limits]` is 0: leave it out to have no limit".into()),
            false => Ok(()),
        }
    }
}

/// Refuses a relative path, because nodes do not run in the user's working directory.
pub(super) fn validate_path(name: &str, path: Option<&Path>) -> Result<(), String> {
    match path.filter(|path| path.is_relative() || path.to_str().is_none()) {
        Some(path) => Err(format!("`{name}` is {path:?}: write an absolute path")),
        None => Ok(()),
    }
}
