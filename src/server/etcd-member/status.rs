//! Status of the member, in the form in which a kvraft node reports it.
//!
//! It comes from `/debug/vars`, `/members` and `/metrics`. Unlike etcd's gRPC calls, these pages
//! need no login, and show the votes and the progress of the followers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout_at;

use crate::condition::{self, SharedCondition};
use crate::faults::Faults;
use crate::http::fetch;
use crate::member_files::MemberFiles;
use crate::metrics::{Metrics, interpolate};
use crate::peers::{Peers, tcp};
use crate::proxy::Proxy;
use kvraft_config::etcd::NAME_PREFIX;
use kvraft_config::{Durability, NodeConfig};
use kvraft_control::health::log_progress;
use kvraft_control::service_monitor::ServiceMonitor;
use kvraft_control::{NodeStatus, PeerStatus, Role, ServedRequests};
use kvraft_health::{DatabaseSize, StallDetector};
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of the client port until its first answer. etcd serves it only once it has met a quorum.
const STARTUP_TIMEOUT: Duration = Duration::from_millis(200);

/// Times for which answers are reused. A scrape costs etcd about 15 ms.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
pub const SCRAPE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a status waits for a scrape, and for which the scrape then continues alone.
const SCRAPE_WAIT: Duration = Duration::from_millis(200);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Member {
    pub client: SocketAddr,
    pub faults: Rc<Faults>,
    node: NodeId,
    cluster: ClusterId,
    peer: SocketAddr,
    pid: u32,
    started: Instant,
    pub peers: Rc<Peers>,
    proxy: Rc<Proxy>,
    files: MemberFiles,
    seen: Mutex<Observation>,
    condition: SharedCondition,
    stalls: RefCell<StallDetector>,
    pub service: ServiceMonitor,
}

/// Latest answers of etcd.
#[derive(Default)]
pub struct Observation {
    /// Lacks the members that were added past the supervisor.
    pub members: BTreeMap<NodeId, ListedMember>,
    pub metrics: Metrics,
    raft: RaftStatus,
    served_before: ServedRequests,
    asked: Option<Instant>,
    scraped: Option<Instant>,
    /// Scrape in progress, and the time until which callers wait for it.
    scraping: Option<(JoinHandle<Result<Bytes>>, Instant)>,
}

impl Observation {
    /// Renews the metrics, if etcd reports them soon. They are its most expensive page, so a busy
    /// member that serves its clients would look dead if its status had to wait for them.
    async fn scrape(&mut self, client: SocketAddr) {
        let (task, deadline) = self.scraping.get_or_insert_with(|| {
            let task = spawn_local(fetch(client, "/metrics", None, SCRAPE_TIMEOUT));
            (task, Instant::now() + SCRAPE_WAIT)
        });
        let Ok(ended) = timeout_at((*deadline).into(), task).await else { return };
        self.scraping = None;
        if let Ok(Ok(text)) = ended {
            let metrics = Metrics::parse(String::from_utf8_lossy(&text).into_owned());
            self.served_before = std::mem::replace(&mut self.metrics, metrics).served;
            self.scraped = Some(Instant::now());
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ListedMember {
    pub id: u64,
    pub name: String,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    is_learner: bool,
}

#[derive(Deserialize)]
struct DebugVariables {
    #[serde(rename = "raft.status")]
    raft: RaftStatus,
}

/// State of etcd's Raft core, with member IDs in hexadecimal.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RaftStatus {
    term: Term,
    vote: String,
    lead: String,
    leadtransferee: String,
    raft_state: String,
    commit: LogIndex,
    applied: LogIndex,
    progress: BTreeMap<String, Progress>,
}

#[derive(Deserialize)]
struct Progress {
    r#match: LogIndex,
    next: LogIndex,
    state: String,
}

impl Member {
    pub fn new(
        config: &NodeConfig,
        pid: u32,
        peers: Rc<Peers>,
        faults: Rc<Faults>,
        proxy: Rc<Proxy>,
    ) -> Result<Member> {
        let client = config.grpc.context("the node has no port for clients")?;
        let (node, cluster, peer) = (config.node, config.cluster, tcp(&config.peer)?);
        let (started, seen) = (Instant::now(), Mutex::default());
        let election_timeout = Duration::from_millis(config.election_timeout_min_millis);
        Ok(Member {
            client,
            faults,
            node,
            cluster,
            peer,
            pid,
            started,
            peers,
            proxy,
            files: MemberFiles::new(config.directory.clone()),
            seen,
            condition: condition::start(client)?,
            stalls: RefCell::new(StallDetector::new(election_timeout)),
            service: ServiceMonitor::new(election_timeout),
        })
    }

    /// Asks etcd, unless it has just answered.
    pub async fn observe(&self) -> Result<MutexGuard<'_, Observation>> {
        let mut seen = self.seen.lock().await;
        let is_due = |last: Option<Instant>, limit| last.is_none_or(|it| it.elapsed() >= limit);
        if !is_due(seen.asked, STATUS_INTERVAL) {
            return Ok(seen);
        }
        let is_starting = seen.scraped.is_none();
        let timeout = if is_starting { STARTUP_TIMEOUT } else { TIMEOUT };
        let variables = fetch(self.client, "/debug/vars", None, timeout).await;
        let listed = fetch(self.peer, "/members", None, TIMEOUT).await?;
        let listed: Vec<ListedMember> = serde_json::from_slice(&listed)?;
        seen.members = listed.into_iter().filter_map(|it| Some((self.node_of(&it)?, it))).collect();
        if is_starting && variables.is_err() {
            return Ok(seen);
        }
        seen.raft = serde_json::from_slice::<DebugVariables>(&variables?)?.raft;
        if is_due(seen.scraped, SCRAPE_INTERVAL) {
            seen.scrape(self.client).await;
        }
        anyhow::ensure!(seen.scraped.is_some(), "etcd has not reported its metrics yet");
        seen.asked = Some(Instant::now());
        Ok(seen)
    }

    /// Same as [`Member::observe`], but returns the earlier answers if etcd gives no new ones.
    pub async fn latest_observation(&self) -> MutexGuard<'_, Observation> {
        match self.observe().await {
            Ok(seen) => seen,
            Err(_) => self.seen.lock().await,
        }
    }

    fn node_of(&self, member: &ListedMember) -> Option<NodeId> {
        match member.name.strip_prefix(NAME_PREFIX) {
            Some(number) => number.parse().ok().map(NodeId),
            // A member has no name before its first start.
            None => self.peers.at(member.peer_urls.first()?.rsplit(':').next()?.parse().ok()?),
        }
    }

    /// Returns the status with the condition.
    pub fn report(&self, seen: &Observation) -> NodeStatus {
        let mut status = self.status(seen);
        self.files.update(&status);
        let mut condition = self.condition.borrow().clone().unwrap_or_default();
        condition.stalled =
            self.stalls.borrow_mut().observe(self.started.elapsed(), &log_progress(&status));
        condition.link_latency_millis = self.proxy.latencies();
        condition.disk_latency_millis = self.faults.disk_delay_millis();
        let Metrics { database_bytes: bytes, quota_bytes, .. } = seen.metrics;
        condition.database = (quota_bytes > 0).then_some(DatabaseSize { bytes, quota_bytes });
        condition.not_ready = match status.leader {
            _ if status.ready => None,
            Some(_) => Some("etcd does not serve its clients yet".to_owned()),
            None => Some("no leader is known".to_owned()),
        };
        status.condition = Some(self.service.complete(condition));
        status
    }

    /// Returns the status. Its `links` are the incoming ones, which the supervisor turns around.
    pub fn status(&self, seen: &Observation) -> NodeStatus {
        let Observation { members, metrics, raft, .. } = seen;
        let node_with = |hex: &str| {
            let id = u64::from_str_radix(hex, 16).ok()?;
            members.iter().find(|(_, it)| it.id == id).map(|(node, _)| *node)
        };
        let (learners, voters): (Vec<_>, _) = members.keys().partition(|it| members[it].is_learner);
        let peer = |(id, progress): (&String, &Progress)| {
            Some(PeerStatus {
                node: node_with(id)?,
                match_index: progress.r#match,
                next_index: progress.next,
                state: progress.state.trim_start_matches("State").to_lowercase(),
                silent_millis: None,
            })
        };
        let mut peers: Vec<_> = raft.progress.iter().filter_map(peer).collect();
        // Only a leader shows entries beyond its commit index.
        let last_index = peers.iter().map(|it| it.match_index).fold(raft.commit, Ord::max);
        peers.retain(|it| it.node != self.node);
        peers.sort_by_key(|it| it.node);
        let (leader, (faults, faults_version)) = (node_with(&raft.lead), self.faults.summary());
        let share = seen.scraped.map_or(0.0, |it| it.elapsed().div_duration_f64(SCRAPE_INTERVAL));
        let mut status = NodeStatus::default();
        status.node = self.node;
        status.cluster = self.cluster;
        status.pid = self.pid;
        status.role = match raft.raft_state.as_str() {
            "StateLeader" => Role::Leader,
            "StateCandidate" => Role::Candidate,
            "StatePreCandidate" => Role::PreCandidate,
            _ if learners.contains(&self.node) => Role::Learner,
            _ => Role::Follower,
        };
        status.term = raft.term;
        status.voted_for = node_with(&raft.vote);
        status.leader = leader;
        status.last_index = last_index;
        status.durable_index = last_index;
        status.commit_index = raft.commit;
        status.applied_index = raft.applied;
        status.revision = Revision(metrics.revision);
        status.keys = metrics.keys;
        status.uptime_millis = self.started.elapsed().as_millis() as u64;
        status.ready = leader.is_some() && self.condition.borrow().is_some();
        status.peers = peers;
        status.voters = voters;
        status.learners = learners;
        status.transfer_target = node_with(&raft.leadtransferee);
        status.durability = Durability::Fsync;
        status.build = format!("etcd {}", metrics.version).trim_end().to_owned();
        status.faults = faults;
        status.faults_version = faults_version;
        status.snapshots_installed = metrics.snapshots_received;
        status.links = self.proxy.received();
        status.served = interpolate(&seen.served_before, &metrics.served, share);
        status
    }
}

#[cfg(test)]
mod tests;
