//! Cases that are hard to produce on a live cluster. `tests/live/health` compares the
//! judgement with real requests.

use std::collections::BTreeMap;
use std::time::Duration;

use super::*;
use kvraft_core_api::roster::Absence;
use kvraft_core_api::{Configuration, FaultModel};
use kvraft_types::{LogIndex, NodeId, Revision, Term};

/// Returns a healthy cluster that node 1 leads.
fn cluster(nodes: u64) -> ClusterObservation {
    let member = |node| MemberObservation::answering(NodeId(node), Condition::default());
    ClusterObservation {
        model: FaultModel::Crash,
        leader: Some(NodeId(1)),
        configuration: Configuration {
            voters: (1..=nodes).map(NodeId).collect(),
            ..Configuration::default()
        },
        joining: Vec::new(),
        members: (1..=nodes).map(member).collect(),
        has_served_read: false,
    }
}

fn condition(cluster: &mut ClusterObservation, node: usize) -> &mut Condition {
    cluster.members[node - 1].condition.as_mut().unwrap()
}

fn outage(absence: Absence) -> Option<Outage> {
    Some(Outage { absence, detail: "away".to_owned() })
}

/// Judges voters without a leader, each with the end of its log and true if it is under repair.
fn judge_logs(logs: &[((u64, u64), bool)]) -> HealthReport {
    let mut cluster = cluster(logs.len() as u64);
    cluster.leader = None;
    for (member, ((term, index), is_repairing)) in cluster.members.iter_mut().zip(logs) {
        let condition = Condition {
            not_ready: Some("no leader is known".to_owned()),
            is_repairing: *is_repairing,
            log_end: Some((Term(*term), LogIndex(*index))),
            ..Condition::default()
        };
        *member = MemberObservation::answering(member.node, condition);
    }
    judge(&cluster)
}

#[test]
fn without_a_leader_a_member_counts_unless_it_is_under_repair() {
    let report = judge_logs(&[((2, 9), false), ((2, 5), true), ((2, 9), false)]);
    let absences = Vec::from_iter(report.members.iter().map(|member| member.absence));
    assert_eq!(absences, [None, Some(Absence::Repairing), None]);
    assert_eq!(report.longest_log, None);
}

#[test]
fn the_longest_log_is_named_once_repairs_block_every_quorum() {
    let longest = |logs: &[_]| Some(judge_logs(logs).longest_log?.node.0);
    assert_eq!(longest(&[((2, 5), true), ((2, 9), true), ((2, 9), false)]), Some(3));
    assert_eq!(longest(&[((2, 5), true), ((3, 7), true), ((2, 9), false)]), Some(2));
    assert_eq!(longest(&[((2, 5), true), ((2, 9), false)]), None);
    assert_eq!(longest(&[((2, 5), true), ((2, 4), true)]), Some(1));
}

#[test]
fn a_joint_change_needs_a_quorum_of_the_old_voters_too() {
    let mut cluster = cluster(4);
    cluster.configuration.outgoing = cluster.configuration.voters.clone();
    cluster.configuration.voters.remove(&NodeId(4));
    cluster.members[3].outage = outage(Absence::Down);
    assert!(judge(&cluster).has_quorum());
    cluster.members[2].outage = outage(Absence::Repairing);
    assert!(!judge(&cluster).has_quorum());
}

/// Judges members with these indexes, hashes and bases. Returns the ones that it names.
fn differing(states: &[(u64, &str, &str)]) -> Vec<u64> {
    let mut cluster = cluster(states.len() as u64);
    for (node, (index, hash, basis)) in (1..).zip(states) {
        condition(&mut cluster, node).state = Some(StateSummary {
            index: LogIndex(*index),
            revision: Revision(5),
            hash: Some(hash.to_string()),
            hash_basis: basis.to_string(),
        });
    }
    let report = judge(&cluster);
    assert_eq!(report.is_ready, report.problems.is_empty());
    report.problems.iter().flat_map(|it| &it.nodes).map(|node| node.0).collect()
}

#[test]
fn states_are_compared_only_at_the_same_index_and_on_the_same_basis() {
    assert_eq!(differing(&[(9, "a", ""), (9, "a", ""), (8, "b", "")]), [0; 0]);
    assert_eq!(differing(&[(9, "a", ""), (9, "a", ""), (9, "b", "other")]), [0; 0]);
    assert_eq!(differing(&[(9, "b", ""), (9, "a", ""), (9, "a", "")]), [1]);
    assert_eq!(differing(&[(9, "a", ""), (9, "b", ""), (8, "c", "")]), [1, 2]);
}

#[test]
fn an_alarm_that_only_a_lagging_member_knows_has_been_cleared() {
    let mut cluster = cluster(3);
    condition(&mut cluster, 3).alarms.insert(Alarm::NoSpace);
    assert_eq!(judge(&cluster).health, Health::Ready);
    condition(&mut cluster, 1).alarms.insert(Alarm::NoSpace);
    let report = judge(&cluster);
    assert_eq!(report.to_string(), "not ready (alarm NOSPACE)");
    assert!(report.has_started && report.has_quorum() && !report.is_ready);
}

#[test]
fn followers_report_the_alarm_for_a_leader_of_an_older_version() {
    let mut cluster = cluster(3);
    cluster.members[0].condition = None;
    condition(&mut cluster, 2).alarms.insert(Alarm::Corrupt);
    assert!(judge(&cluster).has(ProblemKind::AlarmCorrupt));
}

#[test]
fn a_deposed_leader_does_not_make_the_others_stalled() {
    let mut cluster = cluster(3);
    let silent = [1, 2].map(|node| (NodeId(node), Stall::Replication));
    condition(&mut cluster, 3).stalled.extend(silent);
    assert_eq!(judge(&cluster).health, Health::Ready);
}

#[test]
fn a_stopped_node_degrades_a_cluster_that_is_still_ready() {
    let mut cluster = cluster(3);
    cluster.members[2].outage = outage(Absence::Down);
    cluster.members[2].should_run = false;
    let report = judge(&cluster);
    assert_eq!(report.health, Health::Degraded { ready: 2, nodes: 3 });
    assert!(report.is_ready);
    cluster.members[1].outage = outage(Absence::Down);
    cluster.members[1].should_run = false;
    assert!(!judge(&cluster).is_ready, "the leader has not noticed yet");
}

#[test]
fn a_steady_backlog_is_no_stall() {
    let mut detector = StallDetector::new(Duration::from_millis(150));
    let mut observe = |seconds, durable, last| {
        let (durable, last) = (LogIndex(durable), LogIndex(last));
        let (node, committed, applied) = (NodeId(1), durable, durable);
        let peers = Vec::new();
        let log =
            LogProgress { node, last, durable, committed, applied, awaits_block: false, peers };
        detector.observe(Duration::from_secs(seconds), &log)
    };
    for second in 0..=10 {
        assert_eq!(observe(second, 100 * second, 100 * second + 50), BTreeMap::new());
    }
    assert_eq!(observe(14, 1000, 1100), [(NodeId(1), Stall::Disk)].into());
    assert_eq!(observe(15, 1000, 1000), BTreeMap::new(), "the entries were removed");
}

/// Gives the links between `a` and `b` this round trip.
fn slow_down(cluster: &mut ClusterObservation, (a, b): (usize, usize), millis: u64) {
    condition(cluster, a).link_latency_millis.insert(NodeId(b as u64), millis / 2);
    condition(cluster, b).link_latency_millis.insert(NodeId(a as u64), millis / 2);
}

#[test]
fn slow_links_count_once_the_fastest_quorum_needs_one() {
    let mut cluster = cluster(5);
    slow_down(&mut cluster, (2, 3), 60_000);
    assert_eq!(judge(&cluster).health, Health::Ready);
    slow_down(&mut cluster, (1, 2), 2000);
    slow_down(&mut cluster, (1, 3), 2000);
    assert_eq!(judge(&cluster).health, Health::Degraded { ready: 3, nodes: 5 });
    slow_down(&mut cluster, (1, 4), 2000);
    let report = judge(&cluster);
    assert_eq!(report.to_string(), "not ready (stalled)");
    assert_eq!(report.problems[0].detail, "a round trip from node 1 to a quorum takes 2.0s");
}

#[test]
fn the_times_of_a_disk_and_a_link_add_up() {
    let mut cluster = cluster(3);
    (1..=3).for_each(|node| condition(&mut cluster, node).disk_latency_millis = 2000);
    assert_eq!(judge(&cluster).health, Health::Ready);
    slow_down(&mut cluster, (1, 2), 700);
    assert_eq!(judge(&cluster).health, Health::Degraded { ready: 2, nodes: 3 });
    slow_down(&mut cluster, (1, 3), 700);
    assert_eq!(judge(&cluster).health, Health::NotReady);
}

#[test]
fn a_read_proves_a_quorum_whatever_the_members_that_answer_know_about_the_others() {
    let mut cluster = cluster(3);
    for member in &mut cluster.members[1..] {
        member.outage = outage(Absence::Silent);
        member.condition = None;
        member.silence = Some(Silence::Confirmed);
    }
    assert!(!judge(&cluster).has_quorum());
    cluster.has_served_read = true;
    let report = judge(&cluster);
    assert_eq!(report.health, Health::Degraded { ready: 1, nodes: 3 });
    assert!(report.has_quorum() && !report.is_ready);
}
