//! Words for a node that is much slower than its peers.

use kvraft_consensus::speed::{Handover, Impairment};
use kvraft_types::NodeId;

/// Returns the text of the event and of the line in the log. The subject is the old leader.
pub fn describe_handover(Handover { term, to, cause }: Handover) -> String {
    let cause = describe_cause(cause, &format!("node {to}"));
    format!("gives up term {term} for node {to}, because {cause}")
}

pub(crate) fn describe_impairment(node: NodeId, impairment: Impairment) -> String {
    format!("node {node} is slow: {}", describe_cause(impairment, "another node"))
}

fn describe_cause(impairment: Impairment, other: &str) -> String {
    match impairment {
        Impairment::SlowCommits { own, best } => {
            format!("it needs {own:.1?} to commit an entry, and {other} {best:.1?}")
        }
        Impairment::SlowDisk { own, best } => {
            format!("its disk needs {own:.1?} for a write, and {other} commits in {best:.1?}")
        }
        Impairment::FullDisk => "its disk is full".to_owned(),
    }
}
