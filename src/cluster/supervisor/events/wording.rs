//! The sentences of the history. No program may depend on them.

use std::fmt;
use std::time::Duration;

use super::cluster_event::{ClientFaultEnd, ClusterEvent, FaultEnd};
use crate::file_damage::DamagedFile;
use kvraft_chaos::Fault;
use kvraft_chaos::catalog::Damage;
use kvraft_control::{LeaderTransfer, VerdictReport};
use kvraft_health::describe_handover;
use kvraft_types::NodeId;

/// Maximum number of violations that an event lists.
const MAX_VIOLATIONS: usize = 8;

impl fmt::Display for ClusterEvent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(event) => write!(f, "{event}"),
            Self::NodeVersion { version, before: None } => write!(f, "runs {version}"),
            Self::NodeVersion { version, before: Some(before) } => {
                write!(f, "runs {version}, after {before}")
            }
            Self::NodeRestartedOnHost => write!(f, "on its host"),
            Self::LeaderChanged { term } => write!(f, "leads in term {term}"),
            Self::LeaderHandover(handover) => f.write_str(&describe_handover(*handover)),
            Self::LeaderLost => write!(f, "no longer leads"),
            Self::LeadershipTransferred(LeaderTransfer { from, term, took_millis, .. }) => {
                write!(f, "from node {from}, in {took_millis} ms, term {term}")
            }
            Self::MemberJoining => write!(f, "a new node"),
            Self::LearnerAdded => write!(f, "as a learner"),
            Self::MemberAppeared => write!(f, "by the cluster"),
            Self::MemberPromoted => write!(f, "now a voter"),
            Self::MemberRemoved => Ok(()),
            Self::MemberDiscarded => write!(f, "the cluster refused to add it"),
            Self::SnapshotTaken { report } => write!(f, "{report}"),
            Self::FaultBegan(fault) => {
                write!(f, "fault {}: {fault}, {}, by {}", fault.id, span(fault), fault.by)
            }
            Self::FaultHealed { fault, summary, model } => {
                let lasted = Duration::from_millis(summary.lasted_millis);
                let meanwhile = summary.describe(*model);
                write!(f, "fault {}: {fault}, healed after {lasted:?}: {meanwhile}", fault.id)
            }
            Self::FaultEnded { fault, summary, end } => {
                write!(f, "fault {}: {fault}, {}: {summary}", fault.id, end.reason())
            }
            Self::FaultEndedWithCluster(fault) => {
                write!(f, "fault {}: {fault}, ended with the cluster", fault.id)
            }
            Self::ClientFaultBegan(fault) => {
                write!(f, "fault {}: {}, by {}", fault.id, fault.spec, fault.by)
            }
            Self::ClientFaultFired(fault) => write!(f, "fault {}: {}", fault.id, fault.spec),
            Self::ClientFaultEnded { fault, end } => {
                let how = match end {
                    ClientFaultEnd::ByItself => "",
                    ClientFaultEnd::Healed => ", healed",
                    ClientFaultEnd::WithCluster => ", ended with the cluster",
                };
                write!(f, "fault {}: {fault}{how}", fault.id)
            }
            Self::LogCorrupted(DamagedFile { damage, file, offset, index, looks_torn }) => {
                let entry = index.map(|index| format!("entry {index} in ")).unwrap_or_default();
                let place = format!("{entry}{file} at offset {offset}");
                let caveat =
                    if *looks_torn { "; the node will take that for a torn write" } else { "" };
                match damage {
                    Damage::Flip => write!(f, "flipped a bit of {place}{caveat}"),
                    Damage::Shorten => write!(f, "cut off everything from {place}"),
                    Damage::Zero => write!(f, "zeroed everything from {place}"),
                    Damage::Delete => write!(f, "deleted {file}"),
                }
            }
            Self::LiarConvicted { offence, evidence } => {
                write!(f, "{offence}; the evidence is in {}", evidence.display())
            }
            Self::HealthChanged(health, diagnosis) if diagnosis.is_healthy() => {
                write!(f, "{health}")
            }
            Self::HealthChanged(health, diagnosis) => write!(f, "{health}; {diagnosis}"),
            Self::TimeoutsChanged(change) => write!(f, "{change}"),
            Self::AlertFires { description } => write!(f, "{description}"),
            Self::AlertOver { name } => write!(f, "{name}"),
            Self::TrialValid(report)
            | Self::TrialViolation(report)
            | Self::TrialUnknown(report) => write_trial(f, report),
            Self::FileRestored(path) => {
                write!(f, "{} was deleted or replaced, and has been written again", path.display())
            }
            Self::CertificatesRestored(path) => {
                write!(f, "{} was deleted, and has been written again", path.display())
            }
            Self::PortChanged(change) => write!(f, "{change}"),
            Self::ClientPortTaken { client, address } => {
                write!(f, "client {client}: {address} is taken by another process")
            }
            Self::MachineRestarted => {
                write!(f, "the machine was restarted: all processes are gone")
            }
            Self::SupervisorStarted { pid } => write!(f, "pid {pid}"),
            Self::SupervisorReplaced { running_nodes } => {
                write!(f, "found {running_nodes} nodes running")
            }
            Self::SupervisorStopped { signal } => write!(f, "{signal}; the nodes keep running"),
            Self::Recovered { from, voters } => {
                let voters: Vec<_> = voters.iter().map(NodeId::to_string).collect();
                write!(f, "from node {from}; voters: {}", voters.join(", "))
            }
            Self::GoingDown { grace } => write!(f, "grace {grace:?}"),
            Self::Down => write!(f, "all nodes have exited"),
        }
    }
}

impl FaultEnd {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            FaultEnd::Expired => "it expired",
            FaultEnd::NodesResumed => "the paused nodes are running again",
            FaultEnd::NodesStarted => "the stopped nodes are running again",
            FaultEnd::NodesStopped => "the paused nodes were stopped",
            FaultEnd::NodesRemoved => "its nodes were removed",
        }
    }
}

fn span(fault: &Fault) -> String {
    match fault.until_millis {
        None => "until healed".to_owned(),
        Some(until) => {
            format!("for {:?}", Duration::from_millis(until.saturating_sub(fault.since_millis)))
        }
    }
}

fn write_trial(f: &mut fmt::Formatter<'_>, report: &VerdictReport) -> fmt::Result {
    write!(f, "seed {}, {} operations", report.seed, report.operations)?;
    for (what, count) in report.violations.iter().take(MAX_VIOLATIONS) {
        write!(f, ", {what} violated ({count})")?;
    }
    Ok(())
}
