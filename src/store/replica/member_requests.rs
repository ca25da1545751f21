//! Changes of membership that etcd clients request from any member.
//!
//! # The problem
//! An operator sends an [admin request](super::admin) to the leader, which carries it out if the
//! core allows it. An etcd client contacts *any* member and does not choose the ID of a new member.
//! It also expects the cluster to refuse changes that would put it at risk, such as adding a member
//! to three of which one is down, or removing one of the only two that are up.
//!
//! # The rule
//! A change is a [`Request`](kvraft_protocol::Request). So it reaches the leader like a write, and
//! gets one true response. The leader checks it against its own view of the members: which ones are
//! reachable and for how long, which ones have ever started (and
//! [announced](super::attribute_publisher) themselves), and which ones are behind. It then requests
//! the change like an operator.
//!
//! - The ID of a new member is one above the highest ID ever used
//!   ([`cluster_info`](kvraft_kv::cluster_info)).
//! - Even a new voter begins as a learner, because a voter that lacks the log may cost the cluster
//!   its majority. An entry (`Enlist`) records that the member is to become a
//!   voter, and the leader promotes it once it has caught up. Clients do not see it as a learner.
//! - While other members are down, a member can be added only if the reachable voters are a
//!   majority of all voters *including* the new one (`tolerates_new_voter`). So an operator who
//!   replaces one dead member of five may add first and remove later. Of three members, the dead
//!   one must be removed first. etcd gives the same answers.
//!
//! # Why an addition costs no majority
//! Of `n` voters, the leader needs `q(n) = n / 2 + 1` in reach, or it does not lead.
//!
//! 1. The new member is a learner. No majority includes it, however long it takes to start.
//! 2. It becomes a voter only while it is reachable and has caught up
//!    ([`membership`](kvraft_consensus::raft::membership)). At that moment `q(n)` voters are
//!    reachable, and with the new one `q(n) + 1`. That is at least `q(n + 1)`.
//! 3. The change itself is joint: both the old and the new majority commit it.
//!
//! So the check above does not prevent a loss of the majority. It keeps a promise to clients: after
//! the addition, the cluster works even if the new member never starts.
//!
//! # Caveats
//! A leader hears from the others only while it leads. In its first five seconds it has not heard
//! from them for long enough, so it refuses to add a member. etcd refuses this only in the first
//! five seconds of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::admin::AdminRequests;
use crate::context::{Context, invalid};
use crate::pending::Stage;
use kvraft_config::PeerUrls;
use kvraft_consensus::{
    Configuration, Consensus, FaultModel, Input, MembershipChange, Refusal, Status,
};
use kvraft_kv::Member;
use kvraft_kv::cluster_info::ClusterInfo;
use kvraft_protocol::{MemberRefusal, MemberRequest, MemberResult, Response};
use kvraft_types::{Instant, NodeId, RequestId};

/// Time after its last message during which a member counts as reachable. The longer of the
/// duration and the number of heartbeats applies.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const CONTACT_HEARTBEATS: u32 = 3;

/// Time for which members must have been reachable before another one is added, as in etcd.
const HEALTHY_FOR: Duration = Duration::from_secs(5);

/// Interval between checks for learners to promote and for requests that another change delays.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of learners that are to remain learners, as in etcd.
const MAX_LEARNERS: usize = 1;

/// Maximum number of members.
const MAX_MEMBERS: usize = 31;

/// Period during which another member has been reachable without interruption.
#[derive(Clone, Copy, Debug)]
pub struct Reachability {
    since: Instant,
    last: Instant,
}

/// Reachability of the other members, and delayed requests.
#[derive(Clone, Debug)]
pub struct Membership {
    reach: BTreeMap<NodeId, Reachability>,
    /// Requests that another change delays, to be retried.
    deferred: BTreeSet<RequestId>,

    contact_timeout: Duration,
    next: Instant,
}

impl Membership {
    /// Creates the state of a replica that starts at `now` and has the given heartbeat interval.
    pub fn starting_at(now: Instant, heartbeat: Duration) -> Membership {
        let (reach, deferred) = Default::default();
        let contact_timeout = CONTACT_TIMEOUT.max(heartbeat * CONTACT_HEARTBEATS);
        Membership { reach, deferred, contact_timeout, next: now }
    }

    /// Records that a message from `node` has arrived.
    pub fn heard(&mut self, now: Instant, node: NodeId) {
        let reach = self.reach.entry(node).or_insert(Reachability { since: now, last: now });
        if now.since(reach.last) > self.contact_timeout {
            reach.since = now;
        }
        reach.last = now;
    }

    /// Carries out a client's change of membership on the leader.
    pub(super) fn begin<C: Consensus>(
        &mut self,
        cx: &mut Context<C>,
        admin: &mut AdminRequests,
        request_id: RequestId,
        request: &MemberRequest,
    ) {
        let Some(pending) = cx.pending.get(request_id) else { return };
        let deadline = pending.deadline;
        let view = LeaderView {
            now: cx.now,
            own: cx.id,
            model: C::FAULT_MODEL,
            configuration: &cx.configuration,
            cluster_info: cx.state.cluster_info(),
            reach: &self.reach,
            contact_timeout: self.contact_timeout,
        };
        // An uncommitted change may still be undone, so no decision may rest on it.
        if cx.configuration != cx.state.configuration || !cx.configuration.outgoing.is_empty() {
            self.defer(cx, request_id);
            return;
        }
        match view.plan(request) {
            Err(refusal) => {
                cx.finish(request_id, Response::Member(MemberResult::Refused(refusal)));
            }
            // Another node may lead and may have changed the membership since, so a quorum must
            // confirm the leadership.
            Ok(ChangePlan { change: None, .. }) => {
                cx.pending.advance(request_id, Stage::Confirming);
                cx.inputs.push_back(Input::Read { ticket: request_id });
            }
            Ok(ChangePlan { node, change: Some(change), enlist }) => {
                cx.pending.advance(request_id, Stage::Proposing);
                let own = cx.pending.next_id();
                admin.change_for_client(own, request_id, (node, enlist), deadline);
                let changes = vec![change];
                cx.inputs.push_back(Input::ChangeMembership { ticket: own, changes });
            }
        }
    }

    /// Delays a request until another change is complete.
    fn defer(&mut self, cx: &mut Context<impl Consensus>, request_id: RequestId) {
        cx.pending.advance(request_id, Stage::Waiting);
        self.deferred.insert(request_id);
        self.next = self.next.max(cx.now + POLL_INTERVAL);
    }

    /// Handles the core's refusal of a client's request. Returns one that any request could get.
    pub(super) fn refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        why: Refusal,
    ) -> Option<Refusal> {
        match why {
            Refusal::ChangeUnderWay => self.defer(cx, request_id),
            Refusal::NotCaughtUp { .. } => {
                let refused = MemberResult::Refused(MemberRefusal::NotCaughtUp);
                cx.finish(request_id, Response::Member(refused));
            }
            Refusal::Invalid(message) => cx.finish(request_id, invalid(message)),
            other => return Some(other),
        }
        None
    }

    /// Time at which this replica must retry delayed requests or promote learners, if there are
    /// any.
    pub(super) fn next_deadline(&self, cx: &Context<impl Consensus>) -> Option<Instant> {
        let leads = cx.leads();
        let waits = !self.deferred.is_empty() || enlisted(cx).next().is_some();
        (leads && waits).then_some(self.next)
    }

    /// Returns the delayed requests, if it is time to retry them and to promote a learner.
    pub(super) fn take_due(
        &mut self,
        cx: &mut Context<impl Consensus>,
    ) -> Option<BTreeSet<RequestId>> {
        if !cx.leads() {
            self.deferred.clear();
        }
        self.next_deadline(cx).filter(|deadline| *deadline <= cx.now)?;
        self.next = cx.now + POLL_INTERVAL;
        Some(std::mem::take(&mut self.deferred))
    }

    /// Promotes a learner that seems to have caught up. The core makes the final decision.
    pub(super) fn promote(&mut self, cx: &mut Context<impl Consensus>, status: &Status) {
        let has_caught_up = |node: &NodeId| {
            status.peers.get(node).is_some_and(|peer| {
                let heard =
                    peer.last_heard.is_some_and(|at| cx.now.since(at) <= self.contact_timeout);
                heard && peer.match_index >= status.commit_index
            })
        };
        let Some(node) = enlisted(cx).find(has_caught_up) else { return };
        let changes = vec![MembershipChange::Promote { node }];
        cx.inputs.push_back(Input::ChangeMembership { ticket: cx.pending.next_id(), changes });
    }
}

/// Leader's view of the members.
struct LeaderView<'a> {
    now: Instant,
    own: NodeId,
    model: FaultModel,
    configuration: &'a Configuration,
    cluster_info: &'a ClusterInfo,
    reach: &'a BTreeMap<NodeId, Reachability>,
    contact_timeout: Duration,
}

/// Steps that carry out a request.
#[derive(Debug, PartialEq, Eq)]
struct ChangePlan {
    node: NodeId,
    /// Change to make; `None` if the requested state is already in effect.
    change: Option<MembershipChange>,
    /// True if the member is to become a voter later.
    enlist: bool,
}

impl LeaderView<'_> {
    fn is_member(&self, id: NodeId) -> bool {
        let Configuration { voters, learners, .. } = self.configuration;
        voters.contains(&id) || learners.contains(&id)
    }

    fn is_enlisted(&self, id: NodeId) -> bool {
        self.cluster_info.member(id).is_some_and(|member| member.is_enlisted)
    }

    /// Returns the voters, and the learners that are to become voters.
    fn voters(&self) -> BTreeSet<NodeId> {
        let Configuration { voters, learners, .. } = self.configuration;
        let enlisted = learners.iter().filter(|id| self.is_enlisted(**id));
        voters.iter().chain(enlisted).copied().collect()
    }

    fn is_started(&self, id: NodeId) -> bool {
        self.cluster_info.member(id).is_some_and(|Member { name, .. }| !name.is_empty())
    }

    fn is_reachable(&self, id: NodeId) -> bool {
        let lately = |reach: &Reachability| self.now.since(reach.last) <= self.contact_timeout;
        id == self.own || self.reach.get(&id).is_some_and(lately)
    }

    fn is_healthy(&self, id: NodeId) -> bool {
        let long = |reach: &Reachability| self.now.since(reach.since) >= HEALTHY_FOR;
        id == self.own || (self.is_reachable(id) && self.reach.get(&id).is_some_and(long))
    }

    /// True if the started members of `voters`, and `more` others, are a quorum of `all`.
    fn has_started(&self, voters: &BTreeSet<NodeId>, more: usize, all: usize) -> bool {
        let started = voters.iter().filter(|id| self.is_started(**id)).count();
        self.model.is_quorum(started + more, all)
    }

    fn address_of(&self, id: NodeId) -> Option<&String> {
        self.configuration.addresses.get(&id)
    }

    /// True if a member other than `node` is reached at the same address.
    fn is_taken(&self, address: &str, node: Option<NodeId>) -> bool {
        let others = self.configuration.members().into_iter().filter(|id| Some(*id) != node);
        let mut theirs = others.filter_map(|id| self.address_of(id));
        theirs.any(|it| PeerUrls::overlap(it, address))
    }

    fn plan(&self, request: &MemberRequest) -> Result<ChangePlan, MemberRefusal> {
        match request {
            MemberRequest::Add { address, learner } => self.plan_addition(address, *learner),
            MemberRequest::Promote { node } => self.plan_promotion(*node),
            MemberRequest::Remove { node } => self.plan_removal(*node),
            MemberRequest::Update { node, address } => {
                if !self.is_member(*node) {
                    return Err(MemberRefusal::NotFound);
                }
                if self.is_taken(address, Some(*node)) {
                    return Err(MemberRefusal::AddressExists);
                }
                if self.address_of(*node) == Some(address) {
                    return Ok(ChangePlan::of(*node, None));
                }
                let (node, address) = (*node, address.clone());
                Ok(ChangePlan::of(node, Some(MembershipChange::Relocate { node, address })))
            }
        }
    }

    /// True if the reachable voters are a quorum even if a new voter never starts. A cluster of
    /// one may always add a second member, because no other member could.
    fn tolerates_new_voter(&self, voters: &BTreeSet<NodeId>) -> bool {
        let healthy = voters.iter().filter(|id| self.is_healthy(**id)).count();
        voters.len() == 1 || self.model.is_quorum(healthy, voters.len() + 1)
    }

    fn plan_addition(&self, address: &str, learner: bool) -> Result<ChangePlan, MemberRefusal> {
        let voters = self.voters();
        let started = voters.iter().filter(|id| self.is_started(**id)).count();
        // A cluster of one may add a second member, because no other member could.
        let alone = voters.len() == 1 && started == 1;
        if !learner && !alone && !self.has_started(&voters, 0, voters.len() + 1) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        if !self.tolerates_new_voter(&voters) {
            return Err(MemberRefusal::Unhealthy);
        }
        if self.is_taken(address, None) {
            return Err(MemberRefusal::AddressExists);
        }
        let members = self.configuration.members();
        if learner && members.len() - voters.len() >= MAX_LEARNERS {
            return Err(MemberRefusal::TooManyLearners);
        }
        if members.len() >= MAX_MEMBERS {
            return Err(MemberRefusal::TooManyMembers);
        }
        let last = members.last().copied().unwrap_or_default().max(self.cluster_info.last_member());
        let node = NodeId(last.0.checked_add(1).ok_or(MemberRefusal::TooManyMembers)?);
        let change = MembershipChange::AddLearner { node, address: address.to_owned() };
        Ok(ChangePlan { node, change: Some(change), enlist: !learner })
    }

    fn plan_promotion(&self, node: NodeId) -> Result<ChangePlan, MemberRefusal> {
        if !self.is_member(node) {
            return Err(MemberRefusal::NotFound);
        }
        let voters = self.voters();
        if voters.contains(&node) {
            return Err(MemberRefusal::NotLearner);
        }
        if !self.is_reachable(node) {
            return Err(MemberRefusal::NotCaughtUp);
        }
        if !self.has_started(&voters, 1, voters.len() + 1) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        Ok(ChangePlan::of(node, Some(MembershipChange::Promote { node })))
    }

    fn plan_removal(&self, node: NodeId) -> Result<ChangePlan, MemberRefusal> {
        let plan = ChangePlan::of(node, Some(MembershipChange::Remove { node }));
        if !self.is_member(node) {
            return Err(MemberRefusal::NotFound);
        }
        let mut voters = self.voters();
        let all = voters.len();
        if !voters.remove(&node) {
            return Ok(plan);
        }
        if voters.is_empty() || !self.has_started(&voters, 0, voters.len()) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        // An unreachable member is not part of the working majority.
        if !self.is_reachable(node) {
            return Ok(plan);
        }
        let healthy = voters.iter().filter(|id| self.is_healthy(**id)).count()
            + usize::from(self.is_healthy(node));
        if !self.model.is_quorum(healthy.saturating_sub(1), all - 1) {
            return Err(MemberRefusal::Unhealthy);
        }
        Ok(plan)
    }
}

impl ChangePlan {
    fn of(node: NodeId, change: Option<MembershipChange>) -> ChangePlan {
        ChangePlan { node, change, enlist: false }
    }
}

/// Returns the learners that are to become voters.
fn enlisted(cx: &Context<impl Consensus>) -> impl Iterator<Item = NodeId> {
    let info = cx.state.cluster_info();
    let enlisted = |id: &&NodeId| info.member(**id).is_some_and(|member| member.is_enlisted);
    cx.configuration.learners.iter().filter(enlisted).copied()
}

#[cfg(test)]
mod tests;
