//! The judgement: from observations of the members to a report.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::{
    Access, Alarm, ClusterObservation, DatabaseSize, ElectionTimeout, Health, HealthReport,
    MemberObservation, Outage, Problem, ProblemKind, Silence, Stall, StateSummary,
};
use kvraft_core_api::roster::{Absence, Member, Roster};
use kvraft_types::NodeId;

/// Judges the health of a cluster.
pub fn judge(cluster: &ClusterObservation) -> HealthReport {
    let mut problems = Vec::from_iter(cluster.quorum_problem());
    let mut roster = cluster.roster();
    if !problems.is_empty() {
        // Without a quorum every member is out of touch, and may still help to form one.
        roster = roster.after_return(|absence| absence == Absence::Behind);
    }
    let alarms = cluster.alarms();
    if !alarms.contains(&Alarm::NoSpace) {
        problems.extend(cluster.quota_problem());
    }
    problems.extend(alarms.into_iter().map(alarm_problem));
    let accepts_writes = problems.is_empty() && cluster.serves_clients(&roster);

    problems.extend(cluster.differing_states());
    problems.extend(cluster.members.iter().filter_map(|member| cluster.member_problem(member)));
    problems.sort_by_key(|problem| problem.kind);

    let affected: BTreeSet<NodeId> = problems.iter().flat_map(|it| &it.nodes).copied().collect();
    // A distant node is slow for good, so nothing may wait for its recovery.
    let fails =
        |node| problems.iter().any(|it| it.kind != ProblemKind::Slow && it.nodes.contains(node));
    let nodes = cluster.members.len();
    let health = match affected.len() {
        _ if !accepts_writes => Health::NotReady,
        0 => Health::Ready,
        count => Health::Degraded { ready: nodes - count, nodes },
    };
    let expected = || cluster.members.iter().filter(|member| member.should_run);
    HealthReport {
        health,
        is_ready: accepts_writes && expected().all(|member| !fails(&member.node)),
        has_started: cluster.leader.is_some() && expected().all(|node| node.outage.is_none()),
        problems,
        grown_timeouts: cluster.grown_timeouts(),
        fullest: cluster.fullest(),
        members: roster.members().to_vec(),
        longest_log: cluster.longest_log(&roster),
        rare_paths: cluster.members.iter().filter_map(rare_paths).collect(),
    }
}

fn rare_paths(member: &MemberObservation) -> Option<(NodeId, crate::RarePaths)> {
    let paths = member.condition.as_ref()?.rare_paths;
    (!paths.is_zero()).then_some((member.node, paths))
}

fn alarm_problem(alarm: Alarm) -> Problem {
    let (kind, detail) = match alarm {
        Alarm::NoSpace => (
            ProblemKind::AlarmNospace,
            "the alarm NOSPACE is raised: the quota is used up, and every put is refused",
        ),
        Alarm::Corrupt => {
            (ProblemKind::AlarmCorrupt, "the alarm CORRUPT is raised: every write is refused")
        }
    };
    Problem { kind, nodes: Vec::new(), detail: detail.to_owned() }
}

impl ClusterObservation {
    fn quorum_problem(&self) -> Option<Problem> {
        let problem = |kind, detail: &str| {
            Some(Problem { kind, nodes: Vec::new(), detail: detail.to_owned() })
        };
        if self.has_served_read {
            return None;
        }
        let has_quorum = self.is_quorum(self.ready_members());
        if !self.model.capabilities().stable_leader {
            // A proposer that is not ready only loses its turn.
            let detail = "fewer nodes than a quorum are ready";
            return problem(ProblemKind::NoQuorum, detail).filter(|_| !has_quorum);
        }
        if self.leader.is_none() {
            if self.members.iter().any(|it| it.silence == Some(Silence::Unconfirmed)) {
                return problem(ProblemKind::NoLeader, "there is no leader that can be seen");
            }
            return problem(ProblemKind::NoLeader, "there is no leader");
        }
        if self.leader().is_some_and(|leader| leader.outage.is_some()) {
            return problem(ProblemKind::NoQuorum, "the leader is not ready");
        }
        if !has_quorum {
            return problem(ProblemKind::NoQuorum, "no quorum follows the leader");
        }
        None
    }

    /// Returns the alarms that the leader knows. A member that lags may not have seen an alarm
    /// raised or cleared.
    fn alarms(&self) -> BTreeSet<Alarm> {
        let by_trust = self.leader().into_iter().chain(self.ready_members()).chain(&self.members);
        let mut conditions = by_trust.filter_map(|member| member.condition.as_ref());
        conditions.next().map(|condition| condition.alarms.clone()).unwrap_or_default()
    }

    /// Every member checks its own quota when it applies a put, so one is enough to raise the
    /// alarm.
    fn quota_problem(&self) -> Option<Problem> {
        let full = self.ready_members().filter(|member| member.is_over_quota());
        let nodes = Vec::from_iter(full.map(|member| member.node));
        let names = Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
        let detail = format!(
            "the database of node {names} has reached its quota: the next put fails, and raises \
             the alarm NOSPACE"
        );
        (!nodes.is_empty()).then_some(Problem { kind: ProblemKind::OverQuota, nodes, detail })
    }

    /// True if a client that knows all members can read and write.
    fn serves_clients(&self, roster: &Roster) -> bool {
        // Every write passes through a stable leader.
        let leader = self.stable_leader();
        let leader_failure = leader.and_then(MemberObservation::failure);
        if leader_failure.is_some_and(|failure| failure.access == Access::Write) {
            return false;
        }
        let serving = || self.ready_members().filter(|member| member.failure().is_none());
        // A client needs one answer more than there may be liars, and so does this judgement.
        let witnesses = self.model.witnesses(self.configuration.voters.len());
        if serving().filter(|member| member.has_written()).count() >= witnesses {
            return true;
        }
        // The leader's own disk may be slow: its followers then form the quorum.
        let is_leader_blocked = leader.is_some_and(|leader| {
            leader.is_disk_full || self.stall(leader.node) == Some(Stall::Apply)
        });
        // A read has reached a quorum, which may include members that the observer cannot ask.
        let may_have_helped = |member: &Member| {
            self.has_served_read
                && member.absence == Some(Absence::Silent)
                && self.stall(member.node).is_none()
        };
        let has_quorum = roster.is_quorum(|member| member.counts() || may_have_helped(member));
        serving().count() >= witnesses && !is_leader_blocked && has_quorum
    }

    fn member_problem(&self, member: &MemberObservation) -> Option<Problem> {
        let node = member.node;
        let (kind, detail) = if member.is_disk_full {
            (ProblemKind::DiskFull, format!("the disk of node {node} is full: it refuses writes"))
        } else if let Some(Outage { absence, detail: state }) = &member.outage {
            match member.silence {
                Some(Silence::Unconfirmed) => (
                    ProblemKind::Unreachable,
                    format!("node {node} may be running, but from here it is {state}"),
                ),
                Some(Silence::Confirmed) => (
                    ProblemKind::NodeNotReady,
                    format!("node {node} is {state}, and its peers do not reach it either"),
                ),
                None if *absence == Absence::Repairing => {
                    (ProblemKind::NodeNotReady, state.clone())
                }
                None => (ProblemKind::NodeNotReady, format!("node {node} is {state}")),
            }
        } else if member.condition.as_ref().is_some_and(|condition| condition.lacks_memory) {
            let detail = format!("the data of node {node} has reached its memory limit");
            (ProblemKind::OutOfMemory, detail)
        } else if let Some(failure) = member.failure().filter(|failure| failure.is_overload) {
            (ProblemKind::Overloaded, format!("node {node} is overloaded: {failure}"))
        } else if let Some(detail) = self.describe_stall(member) {
            (ProblemKind::Stalled, detail)
        } else if let Some(failure) = member.failure() {
            (ProblemKind::Failing, format!("node {node} shows no cause, but its {failure}"))
        } else {
            (ProblemKind::Slow, self.describe_speed(member)?)
        };
        Some(Problem { kind, nodes: vec![node], detail })
    }

    fn describe_stall(&self, member: &MemberObservation) -> Option<String> {
        let node = member.node;
        Some(match self.stall(node) {
            Some(Stall::Disk) => format!("the disk of node {node} does not finish its writes"),
            Some(Stall::Apply) => format!("node {node} does not apply the committed entries"),
            Some(Stall::Replication) if !self.model.capabilities().stable_leader => {
                format!("requests wait at node {node}, and no block commits them")
            }
            Some(Stall::Replication) => {
                format!("the leader gets no acknowledgement from node {node}")
            }
            None => self.slowness(member)?,
        })
    }

    fn fullest(&self) -> Option<DatabaseSize> {
        let conditions = self.members.iter().filter_map(|member| member.condition.as_ref());
        conditions.filter_map(|it| it.database.or(it.stored)).max_by_key(|size| size.percent())
    }

    fn grown_timeouts(&self) -> Vec<ElectionTimeout> {
        let timeouts = self.members.iter().filter_map(|it| it.condition.as_ref()?.election_timeout);
        let mut grown: Vec<_> = timeouts.filter(ElectionTimeout::has_grown).collect();
        grown.sort_by_key(|timeout| Reverse(timeout.min_millis));
        grown
    }

    fn states(&self) -> impl Iterator<Item = (&MemberObservation, &StateSummary)> {
        self.members.iter().filter_map(|it| Some((it, it.condition.as_ref()?.state.as_ref()?)))
    }

    /// Names the members whose state is contradicted, except those that agree with a quorum.
    fn differing_states(&self) -> Option<Problem> {
        let is_suspect = |state: &StateSummary| {
            let agreeing = self.states().filter(|(_, other)| *other == state);
            self.states().any(|(_, other)| other.contradicts(state))
                && !self.is_quorum(agreeing.map(|(member, _)| member))
        };
        let suspects: Vec<_> = self.states().filter(|(_, state)| is_suspect(state)).collect();
        let index = suspects.first()?.1.index;
        let describe = |(member, state): (&MemberObservation, &StateSummary)| {
            let hash = state.hash.as_ref().map(|hash| format!(" and the hash {hash}"));
            let (node, revision) = (member.node, state.revision);
            format!("node {node} has revision {revision}{}", hash.unwrap_or_default())
        };
        let states: Vec<_> =
            self.states().filter(|(_, state)| state.index == index).map(describe).collect();
        Some(Problem {
            kind: ProblemKind::StatesDiffer,
            nodes: suspects.iter().map(|(member, _)| member.node).collect(),
            detail: format!("the states differ at index {index}: {}", states.join(", ")),
        })
    }
}
