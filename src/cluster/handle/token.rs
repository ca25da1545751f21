//! The user's login to a local etcd, lent to its sidecars for one step of a command.
//!
//! The supervisor changes the members and the leader through the sidecars, and keeps no password.
//! The command therefore logs in, and puts the token into a file that only its owner can read.

use std::io::{self, Write};

use tempfile::NamedTempFile;

use super::{ClusterHandle, Kind, local_etcd};
use kvraft_config::etcd::TOKEN_FILE_PREFIX;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::{AuthError, Reason};
use kvraft_supervisor::failure::Failure;

/// Lends a token until the result is dropped. Returns `None` without a user or a need for one.
pub async fn lend(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
) -> Result<Option<NamedTempFile>, Failure> {
    if !matches!(cluster.kind, Kind::LocalEtcd) {
        return Ok(None);
    }
    let Some(login) = cluster.login()? else { return Ok(None) };
    // The leader gets the request, and it accepts no simple token from another minor version.
    let leader = supervisor.status().await?.leader;
    let token = match local_etcd::client(cluster, leader)?.authenticate(&login).await {
        Err(error) if Reason::Auth(AuthError::NotEnabled).caused(&error) => return Ok(None),
        token => token?,
    };
    let directory = cluster.directory()?;
    let write = || -> io::Result<NamedTempFile> {
        let mut file = NamedTempFile::with_prefix_in(TOKEN_FILE_PREFIX, directory.path())?;
        file.write_all(token.as_bytes())?;
        file.as_file().lock()?;
        Ok(file)
    };
    write().map(Some).map_err(|error| {
        Failure::failed(format!("cannot write into {}: {error}", directory.path().display()))
    })
}
