//! The token with which a sidecar changes the members or the leader. A command lends it, unless the
//! cluster has an [operator](kvraft_config::operator).

use std::fs::{self, File, TryLockError};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::http::fetch;
use kvraft_config::ClusterDirectory;
use kvraft_config::etcd::TOKEN_FILE_PREFIX;
use kvraft_config::operator::{self, OPERATOR};

/// Logs in at `member`. Returns `None` without an operator, or while nobody needs a token.
pub async fn operator_token(
    directory: &ClusterDirectory,
    member: SocketAddr,
    limit: Duration,
) -> Option<String> {
    let login = json!({ "name": OPERATOR, "password": operator::password(directory)? });
    let answer = fetch(member, "/v3/auth/authenticate", Some(login), limit).await.ok()?;
    serde_json::from_slice::<Value>(&answer).ok()?["token"].as_str().map(str::to_owned)
}

/// Returns the token of a command that still runs. One that was killed has left its file unlocked.
pub fn lent_token(cluster_directory: &Path) -> Option<String> {
    let entries = fs::read_dir(cluster_directory).ok()?.flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(TOKEN_FILE_PREFIX))
        .filter_map(|entry| File::open(entry.path()).ok())
        .filter(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        .find_map(|file| io::read_to_string(file).ok())
}
