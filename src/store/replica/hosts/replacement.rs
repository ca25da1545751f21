//! The decision whether a restored or recovered log may replace the data of the other hosts.
//!
//! # The problem
//!
//! Once such a log starts, every host that finds it gives up its own. But operators run these
//! commands on the wrong host, twice, or during a partition:
//!
//! 1. h1 is cut off. h2 and h3 acknowledge a write.
//! 2. The operator takes them for lost, and recovers h1.
//! 3. The network heals, and h1 starts. h2 and h3 set the write aside.
//!
//! # The rule
//!
//! The command asks the hosts ([`check_command`]), and writes nothing that would not start. The
//! host asks them again before it starts the log ([`decide`]), because they may have returned.
//!
//! - A backup is older than any log, so a restore replaces the data of no host that answers. Its
//!   operator may only have meant to repair one member.
//! - A recovery replaces only a minority without a leader. If the cluster has a leader, the
//!   recovery was needless, and the host joins that cluster again.
//! - A host whose log is damaged is no part of a majority.
//! - Of the hosts that answer, only one with the most advanced log is recovered.
//! - A host that has objected counts while it is silent. Otherwise any later outage would start
//!   the log. Other silent hosts get ten seconds.
//! - Only the operator's `--force` overrides the data of other hosts.
//!
//! A log that has started is a generation like any other, and [replaces](super::review) the earlier
//! ones whenever it meets them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::generation::GenerationRecord;
use super::{Answer, Description, HostState, MemberState, join, silent};
use kvraft_config::HostPort;
use kvraft_core_api::roster::{Absence, Roster};
use kvraft_core_api::{Configuration, FaultModel};
use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

/// Time for which a host waits for hosts that may be starting, or electing a leader.
const GRACE: Duration = Duration::from_secs(10);

const GIVE_UP_ONE_SIDE: &str =
    "Stop the side that you give up, and move its `log` directories away";

/// Host whose log is [waiting](GenerationRecord::is_waiting).
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub host: &'a HostPort,
    /// Cluster that the log would start. It is unknown while the command runs.
    pub cluster: Option<ClusterId>,
    /// Cluster that the host has last belonged to.
    pub remembered: Option<ClusterId>,
}

/// Next step of a candidate.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Start,
    /// Give up the log, and join this cluster.
    Join {
        cluster: ClusterId,
        why: String,
    },
    /// Ask again, because some hosts are silent or have no leader yet.
    Retry(String),
    /// Ask again, because this host has the same restore and starts it.
    Follow(HostPort),
    /// Ask again, because of other data. Only an operator can end that.
    Wait(String),
}

/// Reason why a command must not write its log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the result would be discarded, because {0}")]
    Discarded(String),
    #[error("the result would not start, because {0}")]
    Blocked(String),
    #[error("the quorum is not lost: this node and those on {} are a majority", join(.0))]
    Needless(Vec<HostPort>),
    #[error("{0} has a newer log, which may contain acknowledged writes that this node lacks")]
    Outdated(HostPort),
}

/// Member on another host.
type Holder<'a> = (&'a Description, &'a MemberState);

/// Returns the other hosts that list `own`. The rest never ask it, so it cannot replace their data.
fn neighbours<'a>(
    own: &'a HostPort,
    answers: &'a [Answer],
) -> impl Iterator<Item = &'a Description> {
    let described = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    described.filter(move |other| other.host != *own && other.peers.contains(own))
}

fn holders<'a>(own: &'a HostPort, answers: &'a [Answer]) -> Vec<Holder<'a>> {
    neighbours(own, answers).filter_map(|other| Some((other, other.member()?))).collect()
}

fn hosts_of(holders: &[Holder<'_>]) -> Vec<HostPort> {
    holders.iter().map(|(other, _)| other.host.clone()).collect()
}

/// Decides for a command that is about to write a log with `record` on `host`. A forced record
/// learns which clusters it overrides.
pub fn check_command(
    host: &HostPort,
    record: &mut GenerationRecord,
    answers: &[Answer],
) -> Result<(), Refusal> {
    if record.is_forced {
        override_all(record, &holders(host, answers));
    }
    let own = Candidate { host, cluster: None, remembered: None };
    match decide(own, &mut record.clone(), GRACE, answers) {
        Step::Start | Step::Retry(_) | Step::Follow(_) => Ok(()),
        Step::Join { why, .. } => Err(Refusal::Discarded(why)),
        Step::Wait(why) => Err(Refusal::Blocked(why)),
    }
}

/// Refuses to recover `node` of `cluster` if it has a quorum of its `voters` with the hosts that
/// answer. One of those may have acknowledged writes that it lacks.
pub fn check_quorum_is_lost(
    host: &HostPort,
    (cluster, node): (ClusterId, NodeId),
    voters: &BTreeSet<NodeId>,
    answers: &[Answer],
) -> Result<(), Refusal> {
    let mut fellows = holders(host, answers);
    fellows.retain(|(_, other)| other.cluster == cluster && voters.contains(&other.node));
    let votes = voters.contains(&node) && !fellows.iter().any(|(_, it)| it.has_removed(node));
    fellows.retain(|(_, other)| !other.is_damaged);
    let configuration = Configuration { voters: voters.clone(), ..Configuration::default() };
    let is_present = |id| id == node || fellows.iter().any(|(_, other)| other.node == id);
    let absence = |id| (!is_present(id)).then_some(Absence::Down);
    let has_quorum = Roster::new(FaultModel::Crash, &configuration, absence).has_quorum();
    match votes && !fellows.is_empty() && has_quorum {
        true => Err(Refusal::Needless(hosts_of(&fellows))),
        false => Ok(()),
    }
}

/// Refuses to recover a log of `cluster` that ends with the entry `end`, if a host that answers has
/// a more advanced one. The error names the host with the best log.
pub fn check_log_is_newest(
    host: &HostPort,
    cluster: ClusterId,
    end: (Term, LogIndex),
    answers: &[Answer],
) -> Result<(), Refusal> {
    let fellows = holders(host, answers).into_iter().filter(|(_, other)| other.cluster == cluster);
    let ends = fellows.filter_map(|(at, other)| Some((other.last_entry()?, &at.host)));
    match ends.max() {
        Some((best, at)) if best > end => Err(Refusal::Outdated(at.clone())),
        _ => Ok(()),
    }
}

/// Decides for a host whose log is waiting, and updates its `record`, which the host must save.
///
/// `answers` has one entry for each listed or former host. `retried` is the time for which the
/// result has been [`Step::Retry`].
pub fn decide(
    own: Candidate<'_>,
    record: &mut GenerationRecord,
    retried: Duration,
    answers: &[Answer],
) -> Step {
    let holders = holders(own.host, answers);
    // An older program has started this log without updating the record.
    let has_served = holders.iter().any(|(_, other)| Some(other.cluster) == own.cluster);
    let step = match has_served {
        true => Step::Start,
        false => check_members(own, record, &holders, answers)
            .or_else(|| check_candidates(own.host, record, answers))
            .or_else(|| check_silence(record, &holders, retried, answers))
            .unwrap_or(Step::Start),
    };
    if step == Step::Start {
        if record.is_forced && !has_served {
            override_all(record, &holders);
        }
        record.activate(own.remembered);
    }
    step
}

fn override_all(record: &mut GenerationRecord, holders: &[Holder<'_>]) {
    for (_, other) in holders {
        for cluster in other.generation.ancestors.iter().chain([&other.cluster]) {
            record.replace(*cluster);
        }
    }
}

/// Returns the step that the data of other members requires, and notes the hosts that object.
fn check_members(
    own: Candidate<'_>,
    record: &mut GenerationRecord,
    holders: &[Holder<'_>],
    answers: &[Answer],
) -> Option<Step> {
    let has_data = hosts_of(holders);
    record.objectors.retain(|host| has_data.contains(host) || is_silent(host, answers));
    let (step, objectors) = match record.is_pending {
        true => check_restore(own, record, holders)?,
        false => check_recovery(record, holders, answers.len())?,
    };
    record.objectors.extend(objectors);
    record.objectors.sort();
    record.objectors.dedup();
    Some(step)
}

fn check_restore(
    own: Candidate<'_>,
    record: &GenerationRecord,
    holders: &[Holder<'_>],
) -> Option<(Step, Vec<HostPort>)> {
    let is_same = |other: &MemberState| other.generation.backup == record.generation.backup;
    // A host that has belonged to the restored cluster gets the backup again to undo what followed.
    let is_earlier = |other: &MemberState| {
        own.remembered == Some(other.cluster)
            || record.generation.ancestors.contains(&other.cluster)
    };
    if let Some((at, other)) = holders.iter().find(|(_, it)| is_same(it) && !is_earlier(it)) {
        let why = format!("{} has started a cluster from the same backup", at.host);
        return Some((Step::Join { cluster: other.cluster, why }, Vec::new()));
    }
    let (at, other) = holders.first().filter(|_| !record.is_forced)?;
    let origin = if is_same(other) { ", which began with the same backup" } else { "" };
    let why = format!(
        "{} still has the data of cluster {}{origin}. {GIVE_UP_ONE_SIDE}",
        at.host, other.cluster.0
    );
    Some((Step::Wait(why), hosts_of(holders)))
}

/// `asked` is the number of hosts, including this one.
fn check_recovery(
    record: &GenerationRecord,
    holders: &[Holder<'_>],
    asked: usize,
) -> Option<(Step, Vec<HostPort>)> {
    if record.is_forced {
        return None;
    }
    let is_replaced = |other: &MemberState| record.replaces.contains(&other.cluster);
    let continues = |other: &MemberState| {
        is_replaced(other) || record.replaces.iter().any(|cluster| other.succeeds(*cluster))
    };
    if let Some((at, other)) = holders.iter().find(|(_, it)| it.is_leader && continues(it)) {
        let why = format!("{} leads cluster {}, which has a quorum", at.host, other.cluster.0);
        return Some((Step::Join { cluster: other.cluster, why }, Vec::new()));
    }
    let mut unrelated = holders.to_vec();
    unrelated.retain(|(_, other)| !record.generation.ancestors.contains(&other.cluster));
    if let Some((at, other)) = unrelated.first() {
        let why = format!(
            "{} has the data of another cluster, {}: see `kvctl help runbook hosts-disagree`",
            at.host, other.cluster.0
        );
        return Some((Step::Wait(why), hosts_of(&unrelated)));
    }
    let mut survivors = holders.to_vec();
    survivors.retain(|(_, other)| is_replaced(other) && !other.is_damaged);
    let listed = survivors.iter().map(|(at, _)| at.peers.len()).fold(asked, usize::min);
    let hosts = hosts_of(&survivors);
    (!hosts.is_empty() && 2 * hosts.len() > listed).then(|| {
        let why = format!("a majority still has its data: {}. {GIVE_UP_ONE_SIDE}", join(&hosts));
        (Step::Wait(why), hosts)
    })
}

/// Returns the step that the waiting logs of other hosts require.
fn check_candidates(own: &HostPort, record: &GenerationRecord, answers: &[Answer]) -> Option<Step> {
    neighbours(own, answers).find_map(|Description { host, state, .. }| match state {
        HostState::Member(_) | HostState::Empty { backup: None, .. } => None,
        HostState::Empty { backup, .. } if *backup == record.generation.backup => {
            (host < own).then(|| Step::Follow(host.clone()))
        }
        HostState::Empty { .. } => Some(Step::Wait(format!(
            "{host} has another recovery, backup or revision. Stop one of the two hosts, and move \
             its `log` directory away: see `kvctl help runbook hosts-disagree`"
        ))),
    })
}

/// Returns the step that hosts require which may still turn out to have a quorum.
fn check_silence(
    record: &GenerationRecord,
    holders: &[Holder<'_>],
    retried: Duration,
    answers: &[Answer],
) -> Option<Step> {
    let mut objectors = record.objectors.clone();
    objectors.retain(|host| is_silent(host, answers));
    if !objectors.is_empty() && !record.is_forced {
        return Some(Step::Wait(format!(
            "{} had other data before falling silent. If that data is to go, start those hosts \
             without their `log` directories, or repeat the command with --force",
            join(&objectors)
        )));
    }
    // A forced restore still waits, because a silent host may have the same one.
    if retried >= GRACE || (record.is_forced && !record.is_pending) {
        return None;
    }
    let electing = holders.iter().find(|(_, other)| record.replaces.contains(&other.cluster));
    let electing = electing.map(|(at, _)| format!("{} may still find a leader", at.host));
    silent(answers).or(electing).map(Step::Retry)
}

fn is_silent(host: &HostPort, answers: &[Answer]) -> bool {
    answers.iter().any(|(asked, answer)| asked == host && answer.is_err())
}

#[cfg(test)]
mod tests;
