//! Connections to a cluster whose members and supervisor an operator may replace at any time.

use std::time::Duration;

use crate::credentials::ClientCredentials;
use kvraft_config::ClusterDirectory;
use kvraft_control::{ClusterStatus, State, SupervisorClient};
use kvraft_etcd_client::{Client, Error, Options};
use kvraft_supervisor::failure::Failure;

/// Time limit for a call, which may defragment a database or write a large value.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Members {
    pub directory: ClusterDirectory,
    credentials: ClientCredentials,
}

impl Members {
    pub fn new(directory: ClusterDirectory, credentials: ClientCredentials) -> Members {
        Members { directory, credentials }
    }

    pub async fn supervisor(&self) -> Result<SupervisorClient, Failure> {
        Ok(SupervisorClient::connect(&self.directory.supervisor_address()).await?)
    }

    pub async fn status(&self) -> Result<ClusterStatus, Failure> {
        Ok(self.supervisor().await?.status().await?)
    }

    /// Returns a client of the voters that run in `status`.
    pub fn client(&self, status: &ClusterStatus) -> Result<Client, Failure> {
        let voters = status.view().voters;
        let running = status.nodes.iter().filter(|node| node.state == State::Running);
        let endpoints = running.filter(|node| voters.contains(&node.node));
        let endpoints = endpoints.filter_map(|node| Some(node.grpc?.to_string()));
        let options = Options::default().with_timeout(CALL_TIMEOUT);
        let client = self.credentials.etcd_client(endpoints, options);
        client.map_err(|_| Failure::failed("no voter is running"))
    }
}

/// Converts the error of a call of etcd's API.
pub fn failed(error: Error) -> Failure {
    Failure::failed(error.to_string())
}
