use super::*;
use kvraft_core_api::roster::Change;
use kvraft_core_api::{Configuration, FaultModel};
use kvraft_health::{ClusterObservation, Condition, MemberObservation, judge};

/// Returns five healthy nodes, of which `leader` leads.
fn cluster(leader: u64) -> ClusterObservation {
    let nodes = || (1..=5).map(NodeId);
    ClusterObservation {
        model: FaultModel::Crash,
        leader: Some(NodeId(leader)),
        configuration: Configuration { voters: nodes().collect(), ..Configuration::default() },
        members: nodes()
            .map(|node| MemberObservation::answering(node, Condition::default()))
            .collect(),
        joining: Vec::new(),
        has_served_read: false,
    }
}

fn take_out(cluster: &mut ClusterObservation, node: u64, absence: Absence) {
    cluster.members[node as usize - 1] =
        MemberObservation::absent(NodeId(node), absence, String::new());
}

/// Returns the cuts of the links between the `groups`.
fn split(groups: &[&[u64]]) -> Vec<(u64, u64)> {
    let group_of = |node: &u64| groups.iter().position(|group| group.contains(node));
    let pairs = (1..=5).flat_map(|from| (1..=5).map(move |to| (from, to)));
    pairs.filter(|(from, to)| group_of(from) != group_of(to)).collect()
}

fn words(cluster: &ClusterObservation, cuts: &[(u64, u64)]) -> String {
    let health = judge(cluster);
    let cuts = cuts.iter().map(|(from, to)| Change::Cut(NodeId(*from), NodeId(*to)));
    let roster = Roster::of(cluster.model, health.members.clone()).after(cuts);
    Headline::of(&health, &roster, cluster.leader, |_| true).to_string()
}

#[test]
fn a_partition_names_its_minority_before_any_node_has_noticed() {
    assert_eq!(words(&cluster(3), &[]), "all 5 nodes are running; writes continue");
    let without_leader = "nodes 1 and 2 are cut off; writes continue";
    assert_eq!(words(&cluster(3), &split(&[&[1, 2]])), without_leader);
    let with_leader = "nodes 1 and 2 are cut off; writes wait for a leader";
    assert_eq!(words(&cluster(1), &split(&[&[1, 2]])), with_leader);
    let thirds = "all nodes are cut off; writes fail without a quorum";
    assert_eq!(words(&cluster(1), &split(&[&[1, 2], &[3, 4]])), thirds);
}

#[test]
fn one_direction_of_one_link_matters_only_at_the_leader() {
    assert_eq!(words(&cluster(1), &[(2, 1)]), "node 2 cannot reach the leader; writes continue");
    assert_eq!(words(&cluster(1), &[(2, 3)]), "all 5 nodes are running; writes continue");
}

#[test]
fn a_node_that_is_down_counts_against_its_side() {
    let mut cluster = cluster(3);
    take_out(&mut cluster, 5, Absence::Down);
    let expected = "nodes 1 and 2 are cut off, node 5 is down; writes fail without a quorum";
    assert_eq!(words(&cluster, &split(&[&[1, 2]])), expected);
    cluster.configuration.voters = [3, 4, 5].map(NodeId).into();
    assert!(words(&cluster, &split(&[&[1, 2]])).ends_with(CONTINUE), "learners do not count");
}

#[test]
fn a_node_under_repair_runs_but_does_not_count() {
    let mut cluster = cluster(1);
    take_out(&mut cluster, 2, Absence::Repairing);
    take_out(&mut cluster, 5, Absence::Down);
    assert_eq!(words(&cluster, &[]), "node 5 is down, node 2 is under repair; writes continue");
    take_out(&mut cluster, 3, Absence::Repairing);
    cluster.leader = None;
    let expected = "node 5 is down, nodes 2 and 3 are under repair; writes fail without a quorum";
    assert_eq!(words(&cluster, &[]), expected);
}

#[test]
fn an_alarm_stops_the_writes_of_healthy_nodes() {
    let mut cluster = cluster(1);
    cluster.members[0].condition.as_mut().unwrap().alarms.insert(kvraft_health::Alarm::Corrupt);
    assert_eq!(words(&cluster, &[]), "all 5 nodes are running; writes fail");
}
