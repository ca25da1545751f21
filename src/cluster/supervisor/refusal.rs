//! Reasons why a supervisor refuses a request, with their facts and their sentences.
//!
//! A client gets the sentence and a [`RefusalKind`]. No program may depend on the sentence.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::consent::LacksConsent;
use crate::engine::Unsupported;
use crate::file_damage::DamageError;
use kvraft_chaos::{FaultId, InvalidFault, NodeFault};
use kvraft_control::{ControlRefusal, RefusalKind, State};
use kvraft_core_api::roster::Member;
use kvraft_core_api::{FaultModel, Lie};
use kvraft_host::process::lifecycle::ActionError;
use kvraft_kv::protocol::{explain_missing_quorum, unsupported};
use kvraft_types::NodeId;

const NO_PROCESSES: &str = "kvctl does not manage the processes of a cluster that it reaches \
                            through --endpoints: use systemctl or kubectl, such as `systemctl kill \
                            --signal=KILL kvraft` on the host, or `kubectl delete pod POD --now`";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the cluster is going down")]
    GoingDown,
    #[error("{0}, and this cluster is protected: pass --yes to proceed")]
    Protected(Danger),
    #[error(transparent)]
    Lasting(#[from] LacksConsent),
    #[error(transparent)]
    Engine(#[from] Unsupported),
    /// A node, the relay or the system has refused or failed, in words of its own.
    #[error("{0}")]
    Passed(String),
    #[error(transparent)]
    OfNode(#[from] ControlRefusal),

    // Nodes and their processes. `known` describes the nodes that exist.
    #[error("there is no node {node}: {known}")]
    NoSuchNode { node: NodeId, known: String },
    #[error("node {node} was removed, so there is no node {node} any more: {known}")]
    RemovedNode { node: NodeId, known: String },
    #[error("no leader is known after {waited:?}: specify a node by its id")]
    NoLeader { waited: Duration },
    #[error("node {node}: {error}")]
    Action { node: NodeId, error: ActionError },
    #[error("node {node} was started but is {condition} (its log: {})", log.display())]
    NotStarted { node: NodeId, condition: String, log: PathBuf },
    #[error("node {0} was sent SIGKILL but has not exited")]
    NotStopped(NodeId),
    #[error("node {node} is {state}")]
    NotRunning { node: NodeId, state: State },
    #[error("no node is running")]
    NoneRunning,

    // Faults.
    #[error("invalid fault: {0}")]
    UnreadableFault(serde_json::Error),
    #[error(transparent)]
    InvalidFault(#[from] InvalidFault),
    #[error("{limit} faults are already active: heal some of them")]
    TooManyFaults { limit: usize },
    #[error("a fault is still being injected: try again once it is active")]
    FaultPending,
    #[error("fault {0} is over")]
    FaultOver(FaultId),
    #[error("there is no fault {0}")]
    NoSuchFault(FaultId),
    #[error("node {0} was already paused by hand: resume it first")]
    PausedByHand(NodeId),
    /// The guard of a slowed node would end a pause within a tenth of a second.
    #[error("node {0} is slowed down: heal that first")]
    SlowedDown(NodeId),
    #[error("node {0} is paused, so it cannot be slowed down")]
    SlowsPausedNode(NodeId),
    #[error("another fault keeps node {0} down: heal that first")]
    KeptDown(NodeId),
    #[error(
        "node {0} is not ready yet after its own damage, and both may hold the same writes: \
             heal that, and wait for it with `kvctl cluster wait`"
    )]
    OtherUnrepaired(NodeId),
    #[error("the cluster has too few voters to repair this damage: add a member first")]
    TooFewToRepair,
    #[error("node {node} has no segment {segment}; it has {count}, numbered from 0")]
    NoSuchSegment { node: NodeId, segment: u64, count: u64 },
    #[error("node {node} has no process: it is {state}")]
    NoProcess { node: NodeId, state: State },
    #[error("node {node}: {error}")]
    NotCorrupted { node: NodeId, error: DamageError },
    #[error("node {node}: {error}")]
    NotSignalled { node: NodeId, error: std::io::Error },
    #[error("cannot limit the memory of node {node}: {error}")]
    MemoryNotLimited { node: NodeId, error: std::io::Error },
    #[error("cannot start a guard for node {node}: {error}")]
    NoGuard { node: NodeId, error: std::io::Error },
    #[error("`{}` needs the certificates of `--consensus bft`", .0.slug())]
    LieNeedsCertificates(Lie),

    // Named clients.
    #[error("a cluster has at most {limit} clients: reuse a name")]
    TooManyClients { limit: usize },
    #[error("the ports from {first} on exceed 65535")]
    PortsOutOfRange { first: u16 },
    #[error("{0} already belongs to another client")]
    PortOfAnotherClient(SocketAddr),
    #[error("{0} is taken by another process")]
    PortTaken(SocketAddr),
    #[error("cannot get a free port: {0}")]
    NoFreePort(std::io::Error),
    #[error("the relay cannot open its ports")]
    RelayWithoutPorts,

    // Membership and leadership.
    #[error("{}", unsupported("changes of the members"))]
    FixedMembers,
    #[error("{}", unsupported("leadership transfers: its nodes propose in turn"))]
    NoStableLeader,
    #[error("another membership change is in progress")]
    ChangeInProgress,
    #[error("the cluster already has the maximum of {limit} nodes")]
    TooManyNodes { limit: u32 },
    #[error(
        "{address}, the chosen port for node {node}, is in use: free it, or list the port of each \
         node in {}",
        file.display()
    )]
    ChosenPortTaken { node: NodeId, address: SocketAddr, file: PathBuf },
    #[error("node {0} has already been added")]
    AlreadyAdded(NodeId),
    #[error("node {0} is already a voter")]
    AlreadyVoter(NodeId),
    #[error("node {0} is not a member yet: finish adding it")]
    NotYetMember(NodeId),
    #[error("node {0} is being removed")]
    BeingRemoved(NodeId),
    #[error("node {0} is the last voter: `cluster down` stops the cluster")]
    LastVoter(NodeId),
    #[error(
        "without node {node}, the active faults would leave no majority of the {voters} voters: \
         heal them first"
    )]
    RestCutOff { node: NodeId, voters: usize },
    #[error("{}", explain_missing_quorum(.0))]
    RestAbsent(Vec<Member>),
    #[error("node {0} is the only voter")]
    OnlyVoter(NodeId),
    #[error("node {0} has no vote: only a voter can lead")]
    NoVote(NodeId),
    #[error("node {node} is {state}: it cannot lead now")]
    CannotLead { node: NodeId, state: State },

    // A cluster on other machines.
    #[error("{NO_PROCESSES}")]
    RemoteProcesses,
    #[error("cannot inject `{0}`: {NO_PROCESSES}")]
    RemoteFault(NodeFault),
    #[error("no node answers")]
    NoneAnswers,
    #[error("named clients need a cluster on this machine")]
    RemoteClients,
    #[error(
        "a host joins and gets its vote by itself: add it to the peers of every host, and start it"
    )]
    RemoteJoin,

    #[error("invalid verdict: {0}")]
    UnreadableVerdict(serde_json::Error),
    #[error("invalid verdict: `{0}` is not a known result of a trial")]
    UnknownVerdict(String),
}

/// Harm that a request may do. It is a warning, or a refusal on a protected cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Danger {
    #[error(
        "this leaves no {} that can reach each other: no write will be acknowledged until it is \
         healed",
        quorum_name(*.0)
    )]
    QuorumLoss(FaultModel),
    #[error(
        "{liars} nodes lie, but {nodes} nodes tolerate only {tolerated}: this can damage the \
         cluster's data for good"
    )]
    TooManyLiars { liars: usize, nodes: usize, tolerated: usize },
    #[error(
        "an election now takes about {latency:.1?}, but the nodes' timeouts allow for only \
         {limit:.1?}: the cluster may be unable to elect a leader until the fault is healed"
    )]
    SlowElections { latency: Duration, limit: Duration },
}

fn quorum_name(model: FaultModel) -> &'static str {
    match model {
        FaultModel::Crash => "majority",
        FaultModel::Byzantine => "quorum of more than two thirds",
    }
}

impl Refusal {
    pub(crate) fn passed(why: impl ToString) -> Refusal {
        Refusal::Passed(why.to_string())
    }

    pub(crate) fn kind(&self) -> RefusalKind {
        match self {
            Refusal::NoSuchNode { .. } | Refusal::RemovedNode { .. } => RefusalKind::NoSuchNode,
            Refusal::Protected(_) | Refusal::Lasting(_) => RefusalKind::Guarded,
            Refusal::OfNode(refusal) => refusal.kind,
            _ => RefusalKind::Other,
        }
    }

    /// True if the client can override the refusal with `yes`.
    pub(crate) fn can_override(&self) -> bool {
        self.kind() == RefusalKind::Guarded
    }
}

impl From<Refusal> for ControlRefusal {
    fn from(refusal: Refusal) -> ControlRefusal {
        ControlRefusal::new(refusal.kind(), refusal.to_string())
    }
}
