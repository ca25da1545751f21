//! A cluster of either engine under the supervisor, with faults and with clients that probe it.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::etcd;
use crate::grpc::Connection;
use crate::kvraft_cluster::KvraftCluster;

/// Timeout of a probe's first attempts.
const SHORTEST_ATTEMPT: Duration = Duration::from_millis(250);
/// Pause of a probe after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub enum Engine {
    Kvraft,
    Etcd,
}

/// The way in which a cluster loses its leader.
#[derive(Clone, Copy)]
pub enum Loss {
    Kill,
    Pause,
}

impl Loss {
    /// Returns the command of `kvctl chaos`.
    pub fn as_str(self) -> &'static str {
        match self {
            Loss::Kill => "kill",
            Loss::Pause => "pause",
        }
    }
}

/// A fault that slows all members down.
#[derive(Clone, Copy)]
pub enum Slowness {
    /// Delay of each link in each direction.
    Links(Duration),
    Disks(Duration),
}

/// A running cluster with default timeouts.
pub struct FaultyCluster {
    cluster: KvraftCluster,
    /// Addresses of etcd's API.
    pub addresses: Vec<SocketAddr>,
}

impl FaultyCluster {
    pub async fn start(engine: Engine, members: usize, directory: &Path) -> Result<FaultyCluster> {
        let cluster = KvraftCluster::create(directory)?;
        let members = members.to_string();
        let etcd = etcd::binary().display().to_string();
        let mut arguments = vec!["cluster", "up", "-n", &members];
        if let Engine::Etcd = engine {
            arguments.extend(["--engine", "etcd", "--binary", &etcd]);
        }
        cluster.kvctl(&arguments)?;
        let nodes = cluster.ready().await?.nodes;
        let addresses: Option<_> = nodes.iter().map(|node| node.grpc).collect();
        let addresses = addresses.context("a node does not serve etcd's API")?;
        Ok(FaultyCluster { cluster, addresses })
    }

    /// Begins the slowness, and removes the leader at once, so that the members have no time to
    /// adapt. Returns the time just before the command that removed it.
    pub async fn lose_leader(&self, slowness: Option<Slowness>, loss: Loss) -> Result<Instant> {
        let leader = self.cluster.status().await?.leader.context("the cluster has no leader")?;
        if let Some(slowness) = slowness {
            let (fault, time) = match slowness {
                Slowness::Links(time) => (&["chaos", "delay"][..], time),
                Slowness::Disks(time) => (&["chaos", "disk", "slow", "all"][..], time),
            };
            let time = format!("{}ms", time.as_millis());
            self.cluster.kvctl(&[fault, &[&time]].concat())?;
        }
        let lost = Instant::now();
        self.cluster.kvctl(&["chaos", loss.as_str(), &leader.to_string()])?;
        Ok(lost)
    }

    /// Runs kvctl with the words of `line`.
    pub fn kvctl(&self, line: &str) -> Result<()> {
        self.cluster.kvctl(&Vec::from_iter(line.split(' '))).map(drop)
    }

    /// Ends all faults. Returns the time just before that command.
    pub fn heal(&self) -> Result<Instant> {
        let healed = Instant::now();
        self.cluster.kvctl(&["chaos", "heal"])?;
        Ok(healed)
    }

    /// Probes all members. Returns the time from `lost` to the next acknowledged put, or `None` if
    /// that exceeds `window`.
    pub async fn next_put(&self, lost: Instant, window: Duration) -> Option<Duration> {
        let probes = self.addresses.iter().map(|address| Box::pin(probe(*address, lost)));
        let first = futures::future::select_all(probes);
        timeout(window.saturating_sub(lost.elapsed()), first).await.ok()?;
        Some(lost.elapsed())
    }

    /// Returns the highest term of the members that answer.
    pub async fn term(&self) -> Result<u64> {
        let mut highest = None;
        for address in &self.addresses {
            if let Ok(connection) = Connection::open(&address.to_string()).await
                && let Ok(status) = connection.status().await
            {
                highest = highest.max(Some(status.raft_term));
            }
        }
        highest.context("no member reports its term")
    }
}

/// Puts until the member acknowledges. The first attempts are short, so that a request which went
/// to the old leader does not hide a quick election. Later ones are long enough for slow links.
async fn probe(address: SocketAddr, lost: Instant) {
    loop {
        let limit = SHORTEST_ATTEMPT.max(lost.elapsed() / 2);
        if let Ok(Ok(true)) = timeout(limit, put(address)).await {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Puts through the JSON gateway, on a new connection. Returns true if the member acknowledges.
async fn put(address: SocketAddr) -> std::io::Result<bool> {
    let body = r#"{"key":"aw==","value":"dg=="}"#;
    let request = format!(
        "POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut status_line = String::new();
    BufReader::new(stream).read_line(&mut status_line).await?;
    Ok(status_line.starts_with("HTTP/1.1 200"))
}
