//! A member's check that it still belongs with the listed hosts.

use super::{Answer, Description, MemberState, join};
use kvraft_config::HostPort;
use kvraft_types::{ClusterId, LogIndex, Term};

/// Result of a review.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Continue,
    /// The host must give up its log, and join this cluster under a new id.
    Rejoin {
        cluster: ClusterId,
        why: String,
    },
    /// The cluster has removed the node. `is_listed` is true if it would admit the host again.
    Removed {
        is_listed: bool,
    },
    /// The node must not run, because these hosts have another history and neither is the later.
    Conflict {
        rivals: Vec<HostPort>,
        why: String,
    },
}

/// True if the host of a removed node runs no node, instead of joining again. An operator who
/// removes a node that `has_served` since its start wants it gone, at least until its next start.
pub fn stays_removed(has_served: bool, is_listed: bool) -> bool {
    has_served || !is_listed
}

/// Returns the hosts that claim `own` for another cluster.
///
/// A host that does not list `own` may have been put to another use, such as a rehearsal with a
/// backup. Only a recovery replaces hosts without listing them.
pub fn foreign_members<'a>(
    (own, cluster): (&'a HostPort, ClusterId),
    answers: &'a [Answer],
) -> impl Iterator<Item = (&'a HostPort, &'a MemberState)> {
    members(answers).filter_map(move |(description, other)| {
        let is_recovery = other.succeeds(cluster) && other.generation.backup.is_none();
        let claims = description.peers.contains(own) || is_recovery;
        (other.cluster != cluster && claims).then_some((&description.host, other))
    })
}

fn members(answers: &[Answer]) -> impl Iterator<Item = (&Description, &MemberState)> {
    let described = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    described.filter_map(|description| Some((description, description.member()?)))
}

/// Reviews the member `own` on `host`. `answers` has one entry for each listed host.
///
/// `own` and `last`, the end of its log, must be from after the answers arrived. `rivals` are those
/// of the previous review. They count while they are silent, because both sides would otherwise
/// resume in a partition.
pub fn review(
    (host, own): (&HostPort, &MemberState),
    last: Option<(Term, LogIndex)>,
    rivals: &[HostPort],
    answers: &[Answer],
) -> Verdict {
    let foreign = || foreign_members((host, own.cluster), answers);
    if let Some((at, other)) = foreign().find(|(_, other)| other.succeeds(own.cluster)) {
        let why = format!(
            "{at} runs cluster {}, which has replaced cluster {} by a recovery or restore. Writes \
             that only the old cluster has are lost",
            other.cluster.0, own.cluster.0
        );
        return Verdict::Rejoin { cluster: other.cluster, why };
    }
    let fellows = || members(answers).filter(|(_, other)| other.cluster == own.cluster);
    let unrelated = || foreign().filter(|(_, other)| !own.succeeds(other.cluster));
    let silent = answers.iter().filter(|(at, answer)| answer.is_err() && rivals.contains(at));
    let rivals: Vec<_> =
        unrelated().map(|it| it.0).chain(silent.map(|it| &it.0)).cloned().collect();
    // One wrong volume must not stop a healthy cluster, and only one side can have a majority.
    if !rivals.is_empty() && 2 * fellows().count() <= answers.len() {
        let other = match unrelated().next() {
            Some((at, other)) => format!("{at} that of cluster {}", other.cluster.0),
            None => format!("{} had that of another cluster", join(&rivals)),
        };
        let why = format!(
            "this host has the data of cluster {}, but {other}: see `kvctl help runbook \
             hosts-disagree`",
            own.cluster.0
        );
        return Verdict::Conflict { rivals, why };
    }
    for (description, other) in fellows() {
        if other.has_removed(own.node) {
            return Verdict::Removed { is_listed: description.peers.contains(host) };
        }
        // Only the leader of a later term makes a follower remove acknowledged entries.
        if let Some((last, &acknowledged)) = last.zip(other.acknowledged.get(&own.node))
            && other.node != own.node
            && own.term <= other.term
            && (last < acknowledged || last.1 < acknowledged.1)
        {
            let why = format!(
                "node {} has lost entry {}, which it had acknowledged to the leader: its directory \
                 is an old copy, or its disk has lost writes",
                own.node, acknowledged.1
            );
            return Verdict::Rejoin { cluster: own.cluster, why };
        }
    }
    Verdict::Continue
}
