//! A kvraft cluster that is driven through etcd's API.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use kvraft_config::retention::Retention;

use crate::grpc::{self, Connection};
use crate::kvraft_cluster::KvraftCluster;
use crate::system::System;

/// A running kvraft cluster whose clients speak etcd's API.
pub struct OverGrpc(pub KvraftCluster);

impl OverGrpc {
    /// Returns the addresses at which the nodes serve etcd's API.
    pub async fn addresses(&self) -> Result<Vec<String>> {
        let nodes = self.0.status().await?.nodes;
        let address = |address: Option<std::net::SocketAddr>| Some(address?.to_string());
        let all: Option<Vec<_>> = nodes.into_iter().map(|node| address(node.grpc)).collect();
        all.context("a node does not serve etcd's API")
    }

    /// Returns the index of the leader.
    pub async fn leader(&self) -> Result<usize> {
        let status = self.0.status().await?;
        let leads = status.nodes.iter().position(|node| Some(node.node) == status.leader);
        leads.context("the cluster has no leader")
    }
}

impl System for OverGrpc {
    const NAME: &'static str = "kvraft";
    type Connection = Connection;

    async fn start(members: usize, directory: &Path) -> Result<OverGrpc> {
        Ok(OverGrpc(KvraftCluster::start(members, directory).await?))
    }

    async fn start_with_retention(
        members: usize,
        directory: &Path,
        kept: Retention,
    ) -> Result<OverGrpc> {
        Ok(OverGrpc(KvraftCluster::start_with_retention(members, directory, kept).await?))
    }

    fn startup_time(&self) -> Duration {
        self.0.startup_time()
    }

    async fn connections(&self, clients: usize) -> Result<Vec<Connection>> {
        grpc::connections(self.addresses().await?, self.leader().await?, clients).await
    }

    async fn pids(&self) -> Result<Vec<u32>> {
        self.0.pids().await
    }

    async fn fail_over(&mut self) -> Result<Duration> {
        self.0.fail_over().await
    }

    async fn stop(self) -> Result<()> {
        self.0.stop().await
    }
}
