//! Everything that a supervisor records, with its facts. [`wording`](super::wording) has the
//! sentences.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::file_damage::DamagedFile;
use crate::state::PortChange;
use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, Healed};
use kvraft_consensus::FaultModel;
use kvraft_consensus::speed::Handover;
use kvraft_control::{Cause, EventKind, LeaderTransfer, VerdictReport};
use kvraft_diagnosis::Diagnosis;
use kvraft_health::Health;
use kvraft_health::timeouts::TimeoutChange;
use kvraft_process::lifecycle::NodeEvent;
use kvraft_types::{NodeId, Term};

pub(crate) enum ClusterEvent<'a> {
    Node(&'a NodeEvent),
    NodeVersion {
        version: &'a str,
        before: Option<&'a str>,
    },
    LeaderChanged {
        term: Term,
    },
    LeaderHandover(Handover),
    LeaderLost,
    LeadershipTransferred(&'a LeaderTransfer),
    MemberJoining,
    LearnerAdded,
    /// A cluster on other machines has a new member.
    MemberAppeared,
    MemberPromoted,
    MemberRemoved,
    /// The cluster has refused to add a node, which is forgotten.
    MemberDiscarded,
    /// `report` is the node's own text.
    SnapshotTaken {
        report: &'a str,
    },
    /// The fault of a drill must be in its hidden form.
    FaultBegan(&'a Fault),
    FaultHealed {
        fault: &'a Fault,
        summary: &'a Healed,
        model: FaultModel,
    },
    FaultEnded {
        fault: &'a Fault,
        summary: &'a Healed,
        end: FaultEnd,
    },
    FaultEndedWithCluster(&'a Fault),
    ClientFaultBegan(&'a ClientFault),
    /// The fault has had its first effect.
    ClientFaultFired(&'a ClientFault),
    ClientFaultEnded {
        fault: &'a ClientFault,
        end: ClientFaultEnd,
    },
    LogCorrupted(&'a DamagedFile),
    LiarConvicted {
        offence: &'a str,
        evidence: &'a Path,
    },
    HealthChanged(Health, &'a Diagnosis),
    TimeoutsChanged(&'a TimeoutChange),
    AlertFires {
        description: &'a str,
    },
    AlertOver {
        name: &'a str,
    },
    TrialValid(&'a VerdictReport),
    TrialViolation(&'a VerdictReport),
    TrialUnknown(&'a VerdictReport),
    FileRestored(&'a Path),
    CertificatesRestored(&'a Path),
    PortChanged(PortChange),
    ClientPortTaken {
        client: &'a str,
        address: SocketAddr,
    },
    MachineRestarted,
    SupervisorStarted {
        pid: u32,
    },
    SupervisorReplaced {
        running_nodes: usize,
    },
    SupervisorStopped {
        signal: &'a str,
    },
    /// A node on another machine has a new process.
    NodeRestartedOnHost,
    Recovered {
        from: NodeId,
        voters: &'a [NodeId],
    },
    GoingDown {
        grace: Duration,
    },
    Down,
}

/// Reason for the end of a fault that was not healed.
#[derive(Clone, Copy)]
pub(crate) enum FaultEnd {
    Expired,
    NodesResumed,
    NodesStarted,
    NodesStopped,
    NodesRemoved,
}

#[derive(Clone, Copy)]
pub(crate) enum ClientFaultEnd {
    /// Its time was over, or it has fired as often as it should.
    ByItself,
    Healed,
    WithCluster,
}

impl ClusterEvent<'_> {
    pub(crate) fn kind(&self) -> EventKind {
        match self {
            Self::Node(event) => event.kind(),
            Self::NodeVersion { .. } => EventKind::NodeVersion,
            Self::LeaderChanged { .. } => EventKind::LeaderChanged,
            Self::LeaderHandover(_) => EventKind::LeaderHandover,
            Self::LeaderLost => EventKind::LeaderLost,
            Self::LeadershipTransferred(_) => EventKind::LeadershipTransferred,
            Self::MemberJoining => EventKind::MemberJoining,
            Self::LearnerAdded => EventKind::MemberAdded,
            Self::MemberAppeared => EventKind::MemberAdded,
            Self::MemberPromoted => EventKind::MemberPromoted,
            Self::MemberRemoved | Self::MemberDiscarded => EventKind::MemberRemoved,
            Self::SnapshotTaken { .. } => EventKind::SnapshotTaken,
            Self::FaultBegan(_) => EventKind::FaultBegan,
            Self::FaultHealed { .. } => EventKind::FaultEnded,
            Self::FaultEnded { .. } => EventKind::FaultEnded,
            Self::FaultEndedWithCluster(_) => EventKind::FaultEnded,
            Self::ClientFaultBegan(_) => EventKind::FaultBegan,
            Self::ClientFaultFired(_) => EventKind::FaultFired,
            Self::ClientFaultEnded { .. } => EventKind::FaultEnded,
            Self::LogCorrupted(_) => EventKind::LogCorrupted,
            Self::LiarConvicted { .. } => EventKind::LiarConvicted,
            Self::HealthChanged(..) => EventKind::HealthChanged,
            Self::TimeoutsChanged(_) => EventKind::TimeoutsChanged,
            Self::AlertFires { .. } => EventKind::AlertFires,
            Self::AlertOver { .. } => EventKind::AlertOver,
            Self::TrialValid(_) => EventKind::TrialValid,
            Self::TrialViolation(_) => EventKind::TrialViolation,
            Self::TrialUnknown(_) => EventKind::TrialUnknown,
            Self::FileRestored(_) => EventKind::FileRestored,
            Self::CertificatesRestored(_) => EventKind::FileRestored,
            Self::PortChanged(_) => EventKind::PortChanged,
            Self::ClientPortTaken { .. } => EventKind::PortChanged,
            Self::MachineRestarted => EventKind::StaleState,
            Self::SupervisorStarted { .. } => EventKind::SupervisorStarted,
            Self::SupervisorReplaced { .. } => EventKind::SupervisorReplaced,
            Self::SupervisorStopped { .. } => EventKind::SupervisorStopped,
            Self::NodeRestartedOnHost => EventKind::NodeStarted,
            Self::Recovered { .. } => EventKind::ClusterRecovered,
            Self::GoingDown { .. } => EventKind::ClusterGoingDown,
            Self::Down => EventKind::ClusterDown,
        }
    }

    pub(super) fn cause(&self) -> Cause {
        match self {
            Self::Node(event) => event.cause(),
            Self::FaultHealed { .. }
            | Self::ClientFaultEnded { end: ClientFaultEnd::Healed, .. } => Cause::Healed,
            _ => Cause::Other,
        }
    }

    /// Returns the fault of nodes or links that began or ended.
    pub(super) fn fault(&self) -> Option<&Fault> {
        match self {
            Self::FaultBegan(fault)
            | Self::FaultHealed { fault, .. }
            | Self::FaultEnded { fault, .. }
            | Self::FaultEndedWithCluster(fault) => Some(fault),
            _ => None,
        }
    }
}
