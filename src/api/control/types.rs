//! Counterparts of the schema's structs. Their field names are the documented names of `-o json`.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::traffic::{LinkTraffic, ServedRequests};
use crate::evidence::evidence_file;
use crate::evidence::keys::public_keys_file;
use kvraft_chaos::{ClusterView, Fault, Network};
use kvraft_config::{Address, Durability, SlowMotion, Transport};
use kvraft_core_api::{Algorithm, FaultModel};
use kvraft_health::{Condition, HealthReport};
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

/// Declares an enum whose variants each have one stable word, which is the same in the schema, in
/// JSON, in events and on the command line.
macro_rules! words {
    (
        $(#[$doc:meta])*
        $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)* }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $word)] $variant,)*
        }

        impl $name {
            /// All variants, in the schema's order.
            pub const ALL: &'static [$name] = &[$($name::$variant,)*];
        }

        kvraft_text::impl_words!($name: $($variant = $word),*);
    };
}

words! {
    /// Raft role of a node, as the node reports it.
    #[derive(Default)]
    Role {
        #[default]
        Follower = "follower",
        PreCandidate = "pre-candidate",
        Candidate = "candidate",
        Leader = "leader",
        Learner = "learner",
    }
}

impl From<kvraft_core_api::Role> for Role {
    fn from(role: kvraft_core_api::Role) -> Role {
        use kvraft_core_api::Role as Core;
        match role {
            Core::Follower => Role::Follower,
            Core::PreCandidate => Role::PreCandidate,
            Core::Candidate => Role::Candidate,
            Core::Leader => Role::Leader,
            Core::Learner => Role::Learner,
        }
    }
}

words! {
    /// State of a node's process, as the supervisor sees it.
    State {
        /// The process was spawned and does not respond yet.
        Starting = "starting",
        /// The node responds.
        Running = "running",
        /// The process is alive but does not respond.
        Unresponsive = "unresponsive",
        /// The process is suspended by SIGSTOP.
        Paused = "paused",
        /// The process was asked to stop and has not exited yet.
        Stopping = "stopping",
        /// Stopped on purpose. The node stays down until an operator starts it.
        Stopped = "stopped",
        /// The process crashed and waits for its next restart.
        BackingOff = "backing-off",
        /// The process crashed too often or cannot be started. An operator must act.
        CrashLooping = "crash-looping",
    }
}

impl State {
    /// True if a process exists in this state.
    pub fn is_alive(self) -> bool {
        match self {
            State::Starting
            | State::Running
            | State::Unresponsive
            | State::Paused
            | State::Stopping => true,
            State::Stopped | State::BackingOff | State::CrashLooping => false,
        }
    }
}

words! {
    /// Membership of a node, which the supervisor derives from the log.
    MembershipIntent {
        Member = "member",
        /// The node is being added.
        Joining = "joining",
        /// The node is being removed.
        Leaving = "leaving",
    }
}

words! {
    /// Action that the supervisor can perform on one node.
    Action {
        /// Starts a node that is stopped or crash-looping.
        Start = "start",
        /// Sends SIGTERM, and SIGKILL after a grace period. The node stays down, even if the
        /// supervisor restarts.
        Stop = "stop",
        /// Sends SIGKILL. The supervisor restarts the node.
        Kill = "kill",
        /// Suspends the process (SIGSTOP).
        Pause = "pause",
        /// Resumes the process (SIGCONT).
        Resume = "resume",
        /// Stops and starts the node.
        Restart = "restart",
    }
}

/// Status of a node, as the node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeStatus {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub pid: u32,
    pub role: Role,
    pub term: Term,
    /// Candidate that received the node's vote in `term`.
    pub voted_for: Option<NodeId>,
    /// Leader that the node knows.
    pub leader: Option<NodeId>,
    pub first_index: LogIndex,
    pub last_index: LogIndex,
    pub durable_index: LogIndex,
    pub commit_index: LogIndex,
    pub applied_index: LogIndex,
    pub revision: Revision,
    pub keys: u64,
    /// Hash of the state at `applied_index`, in hexadecimal.
    pub state_hash: String,
    pub uptime_millis: u64,
    /// Size of the log on disk.
    pub log_bytes: u64,
    pub segments: u32,
    pub disk_full: bool,
    /// True if the node has a leader and has caught up.
    pub ready: bool,
    /// Leader only: the other members.
    pub peers: Vec<PeerStatus>,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    /// During a joint configuration, the old voters, whose majority is also required.
    pub outgoing: Vec<NodeId>,
    /// Index of the last entry that the newest snapshot covers.
    pub snapshot_index: Option<LogIndex>,
    /// Size of that snapshot.
    pub snapshot_bytes: u64,
    /// Leader only: the node to which leadership is being transferred.
    pub transfer_target: Option<NodeId>,
    pub durability: Durability,
    /// Version of the program.
    pub build: String,
    /// Number of active faults on the node's outgoing links.
    pub faults: u32,
    /// Version of the node's list of faults. It grows with every change.
    pub faults_version: u64,
    /// Highest node id that any member ever had. Zero if the state does not contain it.
    pub last_member: NodeId,
    /// Number of snapshots received from a leader since the process started.
    #[serde(default)]
    pub snapshots_installed: u64,
    /// Traffic to each peer since the process started.
    #[serde(default)]
    pub links: Vec<LinkTraffic>,
    /// Client requests served since the process started.
    #[serde(default)]
    pub served: ServedRequests,
    /// Facts from which the node's health is judged. A supervisor passes on only its
    /// [judgement](ClusterStatus::health), so they are `None` in the status of a cluster.
    #[serde(skip)]
    pub condition: Option<Condition>,
}

impl NodeStatus {
    /// True if this report and an earlier one with `pid` and `uptime_millis` come from the same
    /// run of the node. The pid alone does not tell, because in a container it is always 1.
    pub fn continues(&self, pid: u32, uptime_millis: u64) -> bool {
        self.pid == pid && self.uptime_millis >= uptime_millis
    }

    /// True if `node` is a member in this node's latest configuration.
    pub fn is_member(&self, node: NodeId) -> bool {
        [&self.voters, &self.learners, &self.outgoing].iter().any(|list| list.contains(&node))
    }
}

/// Replication state of a member, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    pub node: NodeId,
    pub match_index: LogIndex,
    pub next_index: LogIndex,
    /// `probe`, `replicate` or `snapshot`.
    pub state: String,
    /// Time since the last response. `None` if there was none.
    pub silent_millis: Option<u64>,
}

/// Status of the cluster, as the supervisor reports it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterStatus {
    pub name: String,
    pub cluster: ClusterId,
    pub directory: PathBuf,
    pub transport: Transport,
    pub durability: Durability,
    pub supervisor_pid: u32,
    /// Address of the supervisor's metrics.
    pub http_address: SocketAddr,
    /// Leader of the latest term among the nodes that report to be leaders. In a Byzantine
    /// cluster: the running node that proposes next.
    pub leader: Option<NodeId>,
    pub term: Term,
    /// True if the cluster accepts writes, and every node that should run is ready.
    pub ready: bool,
    /// True if the supervisor stops the nodes when it ends.
    pub foreground: bool,
    /// Unix time at which the supervisor started.
    pub since_millis: u64,
    pub nodes: Vec<NodeState>,
    /// Removed members.
    pub retired: Vec<Retired>,
    /// Number of active faults, except those of drills.
    pub faults: u32,
    /// Factor of slow motion.
    pub slow: SlowMotion,
    /// Version of the supervisor's program.
    pub build: String,
    #[serde(default, skip_serializing_if = "Network::is_unused")]
    pub network: Network,
    /// Health of the cluster, with the reasons if it is not ready.
    #[serde(skip)]
    pub health: HealthReport,
    /// Active faults of nodes and links, except those of drills.
    #[serde(skip)]
    pub active_faults: Vec<Fault>,
    /// Nodes that cannot start, because their files are gone.
    #[serde(skip)]
    pub without_data: Vec<NodeId>,
}

/// Node that was removed from its cluster. Its id is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retired {
    pub node: NodeId,
    /// Unix time of the removal.
    pub since_millis: u64,
    /// True if the node's data was deleted too.
    pub purged: bool,
}

/// Result of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderTransfer {
    pub from: NodeId,
    pub to: NodeId,
    /// Term of the new leader.
    pub term: Term,
    /// Time from the request until the new leader reported that it leads.
    pub took_millis: u64,
}

/// Result of a snapshot request to one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotResult {
    pub node: NodeId,
    pub done: bool,
    pub message: String,
}

impl ClusterStatus {
    /// Returns the status of a cluster that has no nodes.
    pub fn new(cluster: ClusterId, http_address: SocketAddr) -> ClusterStatus {
        ClusterStatus {
            name: String::new(),
            cluster,
            directory: PathBuf::new(),
            transport: Transport::default(),
            durability: Durability::default(),
            supervisor_pid: 0,
            http_address,
            leader: None,
            term: Term(0),
            ready: false,
            foreground: false,
            since_millis: 0,
            nodes: Vec::new(),
            retired: Vec::new(),
            faults: 0,
            slow: SlowMotion(1),
            build: String::new(),
            network: Network::default(),
            health: HealthReport::default(),
            active_faults: Vec::new(),
            without_data: Vec::new(),
        }
    }

    /// Returns the state of `node`, if the cluster has a node with this id.
    pub fn node(&self, node: NodeId) -> Option<&NodeState> {
        self.nodes.iter().find(|state| state.node == node)
    }

    /// Returns the nodes, voters and leader, to resolve nodes that are named by role.
    pub fn view(&self) -> ClusterView {
        let all = self.nodes.iter().map(|state| state.node).collect();
        let voters = self.configuration().voters;
        let regions = self.network.nodes.clone();
        ClusterView { all, voters, leader: self.leader, regions, ..ClusterView::default() }
    }

    /// Returns the faults that the cluster's core tolerates. The supervisor's clients take every
    /// quorum size from here.
    pub fn fault_model(&self) -> FaultModel {
        self.consensus().fault_model()
    }

    /// Returns the cluster's algorithm. It looks into the cluster's directory, where only a
    /// Byzantine cluster has public keys.
    pub fn consensus(&self) -> Algorithm {
        match public_keys_file(&self.directory).exists() {
            true => Algorithm::Bft,
            false => Algorithm::default(),
        }
    }

    /// Returns the nodes against which the cluster's directory holds evidence.
    pub fn convicted(&self) -> Vec<NodeId> {
        let nodes = self.nodes.iter().map(|state| state.node);
        nodes.filter(|node| evidence_file(&self.directory, *node).exists()).collect()
    }
}

/// State of a node, as the supervisor sees it, running or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeState {
    pub node: NodeId,
    pub state: State,
    pub pid: Option<u32>,
    /// Unix time of the last change of `state`.
    pub since_millis: u64,
    /// Number of automatic restarts after crashes.
    pub restarts: u32,
    /// `exit code 1`, `signal 9 (SIGKILL)` or `unknown`. `None` if the process never exited.
    pub last_exit: Option<String>,
    pub client: Address,
    pub peer: Address,
    pub control: Address,
    pub http: SocketAddr,
    /// Address of the etcd API. `None` if the node was created by a version without it.
    pub grpc: Option<SocketAddr>,
    /// Path of the node's log file.
    pub log: PathBuf,
    /// True if the supervisor found the process already running.
    pub adopted: bool,
    /// Unix time of the next start while backing off.
    pub next_start_millis: Option<u64>,
    /// Reason why the node does not run as requested, with the end of its output.
    pub problem: Option<String>,
    /// Last status that the node reported since its start.
    pub report: Option<NodeStatus>,
    /// Unix time of `report`.
    pub report_millis: Option<u64>,
    #[serde(rename = "standing")]
    pub intent: MembershipIntent,
    /// Progress of a membership change that is under way.
    pub progress: Option<String>,
}

impl NodeState {
    /// Returns the state of a member that has never run.
    pub fn new(
        node: NodeId,
        client: Address,
        peer: Address,
        control: Address,
        http: SocketAddr,
    ) -> NodeState {
        NodeState {
            node,
            state: State::Stopped,
            pid: None,
            since_millis: 0,
            restarts: 0,
            last_exit: None,
            client,
            peer,
            control,
            http,
            grpc: None,
            log: PathBuf::new(),
            adopted: false,
            next_start_millis: None,
            problem: None,
            report: None,
            report_millis: None,
            intent: MembershipIntent::Member,
            progress: None,
        }
    }

    /// True if the node runs and has caught up with a leader.
    pub fn is_ready(&self) -> bool {
        self.state == State::Running && self.report.as_ref().is_some_and(|report| report.ready)
    }

    /// Returns the node's role if it runs and has reported.
    pub fn role(&self) -> Option<Role> {
        match self.state {
            State::Running => self.report.as_ref().map(|report| report.role),
            _ => None,
        }
    }
}

/// Result of stopping one node during `down`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopped {
    pub node: NodeId,
    /// `stopped`, `killed after 5s`, `was not running`.
    pub how: String,
}
