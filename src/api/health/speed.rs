//! Words for a node that is much slower than its peers.

use std::time::Duration;

use crate::{ClusterObservation, MemberObservation};
use kvraft_core_api::speed::{Handover, Impairment};

/// Difference that a busy machine can cause by itself.
const MARGIN: Duration = Duration::from_millis(40);

/// Returns the text of the event and of the line in the log. The subject is the old leader.
pub fn describe_handover(Handover { term, to, cause }: Handover) -> String {
    let cause = describe_cause(cause, &format!("node {to}"));
    format!("gives up term {term} for node {to}, because {cause}")
}

impl ClusterObservation {
    /// Describes why a member is slow. A node compares itself with the fastest voter, so in regions
    /// it may take its distance for slowness, and overlook its disk beside its links.
    pub(crate) fn describe_speed(&self, member: &MemberObservation) -> Option<String> {
        let disk_of = |member: &MemberObservation| {
            let millis = member.condition.as_ref().map(|known| known.disk_latency_millis);
            Duration::from_millis(millis.unwrap_or_default())
        };
        let disks = || self.members.iter().filter(|other| other.condition.is_some()).map(disk_of);
        let is_distant = !member.distance.is_zero();
        let normal = (member.distance + disks().max()? * 2) * 5 / 4 + MARGIN;
        let cause = match member.condition.as_ref()?.impairment {
            _ if is_distant && disk_of(member) > disks().min()? * 2 + MARGIN => {
                format!("its disk needs {:.1?} for a write", disk_of(member))
            }
            Some(Impairment::SlowCommits { own, .. }) if is_distant && own <= normal => {
                return None;
            }
            // The status shows sooner that a full disk has room again.
            None | Some(Impairment::FullDisk) => return None,
            Some(impairment) => describe_cause(impairment, "another node"),
        };
        Some(format!("node {} is slow: {cause}", member.node))
    }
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
