//! Tests of the leader's decisions about requests, which match those of etcd.

use super::*;
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Announcement, Command, Operation, StateMachine};
use kvraft_types::LogIndex;

const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);

/// Cluster as seen by its leader, node 1.
struct Fixture {
    configuration: Configuration,
    machine: StateMachine,
    membership: Membership,
    now: Instant,
}

impl Fixture {
    /// Creates a cluster whose members have all started and have been reachable for ten seconds.
    fn of(voters: &[u64], learners: &[u64]) -> Fixture {
        let set = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let all = voters.iter().chain(learners);
        let configuration = Configuration {
            voters: set(voters),
            learners: set(learners),
            addresses: all.map(|id| (NodeId(*id), format!("unix:/{id}"))).collect(),
            ..Configuration::default()
        };
        let mut machine = StateMachine::new();
        (2..=LATEST_VERSION).for_each(|to| apply(&mut machine, Operation::RaiseVersion { to }));
        let membership = Membership::default();
        let mut fixture = Fixture { configuration, machine, membership, now: Instant::default() };
        voters.iter().chain(learners).for_each(|id| fixture.start(*id));
        fixture.advance(10_000, &[]);
        fixture
    }

    /// Lets time pass in which the members in `silent` send nothing.
    fn advance(&mut self, millis: u64, silent: &[u64]) {
        let end = self.now + Duration::from_millis(millis);
        while self.now < end {
            self.now = self.now + Duration::from_millis(100);
            for id in self.configuration.members() {
                if !silent.contains(&id.0) {
                    self.membership.heard(self.now, id, CONTACT_TIMEOUT);
                }
            }
        }
    }

    fn start(&mut self, id: u64) {
        let (node, client_urls) = (NodeId(id), Vec::new());
        let it = Announcement { node, name: format!("node-{id}"), client_urls };
        apply(&mut self.machine, Operation::Announce(it));
    }

    fn plan(&self, request: &MemberRequest) -> Result<ChangePlan, MemberRefusal> {
        let absence = |id| {
            let reach = self.membership.reach.get(&id);
            let is_heard = reach.is_some_and(|reach| self.now.since(reach.last) <= CONTACT_TIMEOUT);
            (!is_heard).then_some(Absence::Silent)
        };
        let view = LeaderView {
            model: FaultModel::Crash,
            now: self.now,
            own: NodeId(1),
            configuration: &self.configuration,
            cluster_info: self.machine.cluster_info(),
            reach: &self.membership.reach,
            roster: Roster::new(FaultModel::Crash, &self.configuration, absence),
        };
        view.plan(request)
    }

    fn add(&self, address: &str, learner: bool) -> Result<ChangePlan, MemberRefusal> {
        self.plan(&MemberRequest::Add { address: address.into(), learner })
    }

    fn remove(&self, id: u64) -> Option<MemberRefusal> {
        self.plan(&MemberRequest::Remove { node: NodeId(id) }).err()
    }
}

fn apply(machine: &mut StateMachine, operation: Operation) {
    let index: LogIndex = machine.applied_index().next();
    machine.apply(index, &Command { session: None, operation }.encode());
}

#[test]
fn a_new_member_gets_an_unused_id_and_begins_as_a_learner() {
    let mut fixture = Fixture::of(&[1, 2, 3], &[]);
    let members = [1, 2, 3, 9].map(NodeId).into();
    fixture.machine.set_members(&members, &members);
    let plan = fixture.add("unix:/new", false).unwrap();
    let address = "unix:/new".to_owned();
    let node = NodeId(10);
    let changes =
        [MembershipChange::AddLearner { node, address }, MembershipChange::Promote { node }];
    assert_eq!(plan, ChangePlan { node, changes: changes.to_vec() });
    assert_eq!(fixture.add("unix:/new", true).unwrap().changes, changes[..1]);
}

#[test]
fn a_cluster_of_three_refuses_additions_until_all_members_are_healthy() {
    let mut fixture = Fixture::of(&[1, 2, 3], &[]);
    fixture.advance(2_000, &[3]);
    for learner in [false, true] {
        assert_eq!(fixture.add("unix:/new", learner), Err(MemberRefusal::Unhealthy));
    }
    fixture.advance(4_000, &[]);
    assert_eq!(fixture.add("unix:/new", false), Err(MemberRefusal::Unhealthy), "not for long");
    fixture.advance(1_500, &[]);
    assert!(fixture.add("unix:/new", false).is_ok());
}

/// Like etcd, requires that the reachable voters are a majority including the new one.
#[test]
fn a_member_is_added_while_others_are_down_if_a_majority_remains_without_it() {
    for (voters, down, is_added) in [
        (1, 0, true),
        (2, 0, true),
        (3, 0, true),
        (2, 1, false),
        (3, 1, false),
        (4, 1, true),
        (4, 2, false),
        (5, 1, true),
        (5, 2, false),
        (7, 2, true),
    ] {
        let all: Vec<u64> = (1..=voters).collect();
        let mut fixture = Fixture::of(&all, &[]);
        fixture.advance(6_000, &all[all.len() - down..]);
        for learner in [false, true] {
            let added = fixture.add("unix:/new", learner).map(|plan| plan.node);
            let expected = match is_added {
                true => Ok(NodeId(voters + 1)),
                false => Err(MemberRefusal::Unhealthy),
            };
            assert_eq!(added, expected, "{voters} voters, {down} down, learner: {learner}");
        }
    }
}

#[test]
fn a_second_addition_is_refused_until_the_first_has_started() {
    let mut fixture = Fixture::of(&[1], &[]);
    assert!(fixture.add("unix:/2", false).is_ok(), "the only member may");
    fixture.configuration.learners.insert(NodeId(2));
    fixture.configuration.addresses.insert(NodeId(2), "unix:/2".into());
    apply(&mut fixture.machine, Operation::Enlist { node: NodeId(2) });
    assert_eq!(fixture.add("unix:/3", false), Err(MemberRefusal::NotEnoughStarted));
    fixture.start(2);
    fixture.advance(6_000, &[]);
    assert!(fixture.add("unix:/3", false).is_ok());
}

#[test]
fn duplicate_addresses_and_too_many_members_are_refused() {
    let mut fixture = Fixture::of(&[1, 2, 3], &[4]);
    assert_eq!(fixture.add("unix:/2", false), Err(MemberRefusal::AddressExists));
    assert_eq!(fixture.add("unix:/4", false), Err(MemberRefusal::AddressExists));
    assert_eq!(fixture.add("unix:/5", true), Err(MemberRefusal::TooManyLearners));
    let mut unstarted = Fixture::of(&[1, 2, 3], &[]);
    unstarted.configuration.learners.insert(NodeId(4));
    unstarted.configuration.addresses.insert(NodeId(4), "unix:/4".into());
    assert_eq!(unstarted.add("unix:/4", true), Err(MemberRefusal::AddressExists));
    // A learner that is to become a voter does not count as a learner.
    apply(&mut fixture.machine, Operation::Enlist { node: NodeId(4) });
    assert!(fixture.add("unix:/5", true).is_ok());
    let many: Vec<u64> = (1..=31).collect();
    assert_eq!(Fixture::of(&many, &[]).add("unix:/x", false), Err(MemberRefusal::TooManyMembers));
}

#[test]
fn a_removal_needs_a_quorum_of_started_members() {
    let fixture = Fixture::of(&[1, 2, 3], &[4]);
    for id in 1..=4 {
        assert_eq!(fixture.remove(id), None);
    }
    assert_eq!(fixture.remove(7), Some(MemberRefusal::NotFound));
    assert_eq!(Fixture::of(&[1], &[]).remove(1), Some(MemberRefusal::NotEnoughStarted));
    let mut fresh = Fixture::of(&[1], &[]);
    fresh.configuration.voters.insert(NodeId(2));
    assert_eq!(fresh.remove(1), Some(MemberRefusal::NotEnoughStarted));
}

#[test]
fn only_a_reachable_learner_is_promoted() {
    let mut fixture = Fixture::of(&[1, 2, 3], &[4]);
    let promote =
        |fixture: &Fixture, id| fixture.plan(&MemberRequest::Promote { node: NodeId(id) });
    assert_eq!(promote(&fixture, 9), Err(MemberRefusal::NotFound));
    assert_eq!(promote(&fixture, 1), Err(MemberRefusal::NotLearner));
    let node = NodeId(4);
    assert_eq!(
        promote(&fixture, 4),
        Ok(ChangePlan::of(node, Some(MembershipChange::Promote { node })))
    );
    fixture.advance(2_000, &[4]);
    assert_eq!(promote(&fixture, 4), Err(MemberRefusal::NotCaughtUp));
}

#[test]
fn a_member_may_move_only_to_an_unused_address() {
    let fixture = Fixture::of(&[1, 2], &[]);
    let update = |node: u64, address: &str| {
        let (node, address) = (NodeId(node), address.to_owned());
        fixture.plan(&MemberRequest::Update { node, address })
    };
    assert_eq!(update(9, "unix:/9"), Err(MemberRefusal::NotFound));
    assert_eq!(update(2, "unix:/1"), Err(MemberRefusal::AddressExists));
    assert_eq!(update(2, "unix:/2"), Ok(ChangePlan::of(NodeId(2), None)), "it is there already");
    assert_eq!(update(2, "urls:unixs:/1 http://a:1"), Err(MemberRefusal::AddressExists));
    let more = update(2, "urls:unix:///2 http://a:1");
    assert!(!more.unwrap().changes.is_empty(), "a member may keep its own address");
    let (node, address) = (NodeId(2), "unix:/new".to_owned());
    assert_eq!(
        update(2, "unix:/new"),
        Ok(ChangePlan::of(node, Some(MembershipChange::Relocate { node, address })))
    );
}
