//! Changes of membership that etcd clients request from any member.
//!
//! # The problem
//! An operator sends an [admin request](super::admin) to the leader. An etcd client contacts *any*
//! member and does not choose the ID of a new member. It also expects etcd's refusals, such as that
//! of a fourth member while one of three is down.
//!
//! # The rule
//! A change is a [`Request`]. So it reaches the leader like a write, and gets one true response.
//! The leader applies etcd's rules, which ask for how long the members have been reachable, and
//! which ones have ever started (and [announced](super::attribute_publisher) themselves). It then
//! requests the change like an operator, so the same guard protects the quorum.
//!
//! - The ID of a new member is one above the highest ID ever used
//!   ([`cluster_info`](kvraft_kv::cluster_info)).
//! - Even a new voter begins as a learner, because a voter that lacks the log may cost the cluster
//!   its majority. An entry (`Enlist`) records that the member is to become a
//!   voter, and the leader promotes it once it has caught up. Clients do not see it as a learner.
//! - While other members are down, a member can be added only if the reachable voters are a
//!   majority of all voters *including* the new one. So an operator who replaces one dead member
//!   of five may add first and remove later. Of three members, the dead one must be removed first.
//!   etcd gives the same answers.
//!
//! # Why an addition costs no majority
//! Of `n` voters, the leader needs `q(n) = n / 2 + 1` in reach, or it does not lead.
//!
//! 1. The new member is a learner. No majority includes it, however long it takes to start.
//! 2. It becomes a voter only while it is reachable and has caught up (Raft §6). At that moment
//!    `q(n)` voters are reachable, and with the new one `q(n) + 1`. That is at least `q(n + 1)`.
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
use crate::quorum_guard::roster;
use kvraft_config::PeerUrls;
use kvraft_core_api::roster::{Absence, Member, MemberRole, Roster};
use kvraft_core_api::{
    Configuration, Consensus, FaultModel, Input, MembershipChange, Refusal, Status,
};
use kvraft_kv::cluster_info::ClusterInfo;
use kvraft_kv::protocol::{MemberRefusal, MemberRequest, MemberResult, Request, Response};
use kvraft_types::{Instant, NodeId, RequestId};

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

/// Reachability of the other members, and the requests that wait for the leader's decision.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    reach: BTreeMap<NodeId, Reachability>,
    waiting: BTreeSet<RequestId>,
    /// Time of the next decision.
    next: Instant,
}

impl Membership {
    /// Records that a message from `node` has arrived. A gap beyond `timeout` is an interruption.
    pub fn heard(&mut self, now: Instant, node: NodeId, timeout: Duration) {
        let reach = self.reach.entry(node).or_insert(Reachability { since: now, last: now });
        if now.since(reach.last) > timeout {
            reach.since = now;
        }
        reach.last = now;
    }

    /// Lets the leader decide a client's request at the end of this turn.
    pub(super) fn queue(&mut self, cx: &mut Context<impl Consensus>, request_id: RequestId) {
        self.defer(cx, request_id);
        self.next = cx.now;
    }

    /// Carries out a client's change of membership on the leader, whose core has `status`.
    pub(super) fn begin<C: Consensus>(
        &mut self,
        cx: &mut Context<C>,
        admin: &mut AdminRequests,
        status: &Status,
        request_id: RequestId,
    ) {
        let Some(pending) = cx.pending.get(request_id) else { return };
        let Request::Member(request) = &pending.request else { return };
        let deadline = pending.deadline;
        let view = LeaderView {
            now: cx.now,
            own: cx.id,
            model: C::FAULT_MODEL,
            configuration: &cx.configuration,
            cluster_info: cx.state.cluster_info(),
            reach: &self.reach,
            roster: roster(cx, status, Instant::default()),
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
            Ok(plan) if plan.changes.is_empty() => {
                cx.pending.advance(request_id, Stage::Confirming);
                cx.inputs.push_back(Input::Read { ticket: request_id });
            }
            Ok(ChangePlan { node, changes }) => {
                cx.pending.advance(request_id, Stage::Proposing);
                admin.change_for_client(cx, (request_id, deadline), node, changes);
            }
        }
    }

    /// Delays a request until the next decision.
    fn defer(&mut self, cx: &mut Context<impl Consensus>, request_id: RequestId) {
        cx.pending.advance(request_id, Stage::Waiting);
        self.waiting.insert(request_id);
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

    /// Time at which this replica must decide requests or promote learners, if there are any.
    pub(super) fn next_deadline(&self, cx: &Context<impl Consensus>) -> Option<Instant> {
        let leads = cx.leads();
        let waits = !self.waiting.is_empty() || cx.enlisted().next().is_some();
        (leads && waits).then_some(self.next)
    }

    /// Returns the waiting requests, if it is time to decide them and to promote a learner.
    pub(super) fn take_due(
        &mut self,
        cx: &mut Context<impl Consensus>,
    ) -> Option<BTreeSet<RequestId>> {
        if !cx.leads() {
            self.waiting.clear();
        }
        self.next_deadline(cx).filter(|deadline| *deadline <= cx.now)?;
        self.next = cx.now + POLL_INTERVAL;
        Some(std::mem::take(&mut self.waiting))
    }
}

/// Promotes an enlisted learner that seems to have caught up. The core makes the final decision.
pub(super) fn promote_enlisted(cx: &mut Context<impl Consensus>, status: &Status) {
    let roster = roster(cx, status, Instant::default());
    let has_caught_up = |node: &NodeId| {
        roster.member(*node).is_some_and(|member| member.absence.is_none())
            && status.peers.get(node).is_some_and(|peer| peer.match_index >= status.commit_index)
    };
    let Some(node) = cx.enlisted().find(has_caught_up) else { return };
    let changes = vec![MembershipChange::Promote { node }];
    cx.inputs.push_back(Input::ChangeMembership { ticket: cx.pending.next_id(), changes });
}

/// Leader's view of the members.
struct LeaderView<'a> {
    now: Instant,
    own: NodeId,
    model: FaultModel,
    configuration: &'a Configuration,
    cluster_info: &'a ClusterInfo,
    reach: &'a BTreeMap<NodeId, Reachability>,
    roster: Roster,
}

/// Steps that carry out a request.
#[derive(Debug, PartialEq, Eq)]
struct ChangePlan {
    node: NodeId,
    /// Empty if the requested state is already in effect.
    changes: Vec<MembershipChange>,
}

impl LeaderView<'_> {
    fn is_member(&self, id: NodeId) -> bool {
        self.roster.member(id).is_some()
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
        self.cluster_info.member(id).is_some_and(|member| !member.name.is_empty())
    }

    fn is_present(&self, id: NodeId) -> bool {
        self.roster.member(id).is_some_and(|member| member.absence.is_none())
    }

    fn is_healthy(&self, id: NodeId) -> bool {
        let long = |reach: &Reachability| self.now.since(reach.since) >= HEALTHY_FOR;
        id == self.own || (self.is_present(id) && self.reach.get(&id).is_some_and(long))
    }

    /// True if `voters` would have a quorum in which only the `selected` ones count.
    fn has_quorum(&self, voters: &BTreeSet<NodeId>, selected: impl Fn(NodeId) -> bool) -> bool {
        let describe = |&node| {
            let absence = (!selected(node)).then_some(Absence::Silent);
            Member { node, role: MemberRole::Voter, absence }
        };
        Roster::of(self.model, voters.iter().map(describe).collect()).has_quorum()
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

    fn plan_addition(&self, address: &str, learner: bool) -> Result<ChangePlan, MemberRefusal> {
        let members = self.configuration.members();
        let last = members.last().copied().unwrap_or_default().max(self.cluster_info.last_member());
        let node = NodeId(last.0.checked_add(1).ok_or(MemberRefusal::TooManyMembers)?);
        let mut voters = self.voters();
        let learners = members.len() - voters.len();
        // A cluster of one may add a second member, because no other member could.
        let is_alone = voters.len() == 1;
        voters.insert(node);
        let may_start_second = is_alone && self.is_started(self.own);
        if !learner && !may_start_second && !self.has_quorum(&voters, |id| self.is_started(id)) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        if !is_alone && !self.has_quorum(&voters, |id| self.is_healthy(id)) {
            return Err(MemberRefusal::Unhealthy);
        }
        if self.is_taken(address, None) {
            return Err(MemberRefusal::AddressExists);
        }
        if learner && learners >= MAX_LEARNERS {
            return Err(MemberRefusal::TooManyLearners);
        }
        if members.len() >= MAX_MEMBERS {
            return Err(MemberRefusal::TooManyMembers);
        }
        let mut changes = vec![MembershipChange::AddLearner { node, address: address.to_owned() }];
        changes.extend((!learner).then_some(MembershipChange::Promote { node }));
        Ok(ChangePlan { node, changes })
    }

    fn plan_promotion(&self, node: NodeId) -> Result<ChangePlan, MemberRefusal> {
        if !self.is_member(node) {
            return Err(MemberRefusal::NotFound);
        }
        let mut voters = self.voters();
        if !voters.insert(node) {
            return Err(MemberRefusal::NotLearner);
        }
        if !self.is_present(node) {
            return Err(MemberRefusal::NotCaughtUp);
        }
        if !self.has_quorum(&voters, |id| id == node || self.is_started(id)) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        Ok(ChangePlan::of(node, Some(MembershipChange::Promote { node })))
    }

    fn plan_removal(&self, node: NodeId) -> Result<ChangePlan, MemberRefusal> {
        if !self.is_member(node) {
            return Err(MemberRefusal::NotFound);
        }
        let mut voters = self.voters();
        if voters.remove(&node) && !self.has_quorum(&voters, |id| self.is_started(id)) {
            return Err(MemberRefusal::NotEnoughStarted);
        }
        Ok(ChangePlan::of(node, Some(MembershipChange::Remove { node })))
    }
}

impl ChangePlan {
    fn of(node: NodeId, change: Option<MembershipChange>) -> ChangePlan {
        ChangePlan { node, changes: Vec::from_iter(change) }
    }
}

#[cfg(test)]
mod tests;
