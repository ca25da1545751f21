//! The entry points of a server: its start, and the step that passes each event to its chapter.

use std::collections::{BTreeSet, VecDeque};

use super::adaptive::Adaptive;
use super::log::Log;
use super::message::Message;
use super::parts::applying::ApplyProgress;
use super::parts::checks::Checks;
use super::parts::disk_writes::Durability;
use super::parts::forwarded_reads::ForwardedReads;
use super::progress::Progress;
use super::state::{HardState, Raft, RoleState};
use crate::speed::{PeerTiming, Speed};
use crate::{
    Checkpoint, Config, Consensus, CoreHardState, Effect, GroupCommit, Input, PersistedState,
    Status, Timeouts,
};
use kvraft_types::{Instant, LogIndex, NodeId, Random, WriteId};

impl Consensus for Raft {
    type Message = Message;
    type HardState = HardState;
    type Proof = ();

    const NAME: &'static str = "Raft";
    const FINGERPRINT: &'static str = env!("KVRAFT_CORE");

    fn recover(now: Instant, config: Config, saved: PersistedState<Raft>) -> Raft {
        let start = saved.snapshot.index;
        let log = Log::recover(
            saved.log_start,
            saved.snapshot,
            saved.configurations,
            saved.term_runs,
            saved.last_index,
        );
        // The first entry of a new cluster has term 1, but no server has recorded that term yet.
        let mut hard_state = saved.hard_state;
        let unknown_vote = hard_state.voted_for.filter(|id| *id == HardState::UNKNOWN_VOTE);
        if hard_state.term < log.last_term() {
            hard_state = HardState { term: log.last_term(), voted_for: unknown_vote };
        }
        let mut random = Random::from_seed(config.seed);
        let drawn_timeout = random.duration(config.election_timeout.clone());
        let deadline = now + drawn_timeout;
        // Before its restart this server may have granted a lease that still holds (`read_index`).
        let loyalty = config.lease.map_or_else(Default::default, |_| config.election_timeout.start);
        let mut raft = Raft {
            random,
            hard_state,
            commit_index: start,
            leader_commit: start,
            applying: ApplyProgress::starting_from(start),
            durability: Durability::recover(log.last_index()),
            log,
            role: RoleState::Follower { leader: None, deadline },
            loyal_until: now + loyalty,
            drawn_timeout,
            adaptive: Box::new(Adaptive::new(now, &config, false)),
            forwarded_reads: ForwardedReads::new(config.seed),
            checks: Checks::new(),
            receiving: None,
            recovery: None,
            compactions: VecDeque::new(),
            elections_started: 0,
            elections_won: 0,
            draft: None,
            effects: Vec::new(),
            config,
        };
        if unknown_vote.is_some() {
            raft.begin_recovery();
        }
        raft.hasten_sole_voter(now);
        raft
    }

    fn step(&mut self, now: Instant, input: Input<Raft>) -> Vec<Effect<Raft>> {
        if self.adaptive.is_enabled {
            self.adaptive.meter.note_step(now);
        }
        match input {
            Input::Elapsed => self.elapsed(now),
            Input::Receive { from, message } => self.receive(now, from, message),
            Input::Propose(proposals) => self.propose(now, proposals),
            Input::Read { ticket } => self.read(now, ticket),
            Input::Campaign => self.campaign_on_request(now),
            Input::Transfer { ticket, to } => self.transfer(now, ticket, to),
            Input::ChangeMembership { ticket, changes } => {
                self.change_membership(now, ticket, &changes);
            }
            Input::SnapshotSaved { index } => self.snapshot_saved(index),
            Input::SnapshotRead { to, index, offset, chunk } => {
                self.snapshot_read(now, to, (index, offset), chunk);
            }
            Input::SnapshotWritten { index, bytes } => self.snapshot_written(index, bytes),
            Input::SnapshotReceived { snapshot } => self.snapshot_received(snapshot),
            Input::SnapshotRejected { index } => self.snapshot_rejected(index),
            Input::Persisted { seq } => self.persisted(now, seq),
            Input::Committed { term, index } => self.committed_by_member(term, index),
            Input::Applied { index } => self.applied(index),
            Input::LogRead { from, entries } => self.log_read(now, from, entries),
            Input::Compact { to } => self.discard_up_to(to),
            Input::LeaderExited { term } => self.leader_exited(now, term),
            Input::DiskChanged { is_full } => self.disk_changed(now, is_full),
        }
        if self.adaptive.is_enabled {
            self.time_step(now);
        }
        self.take_effects()
    }

    fn recovering(&self) -> Option<BTreeSet<NodeId>> {
        self.recovery.as_ref().map(|recovery| self.silent_voters(recovery))
    }

    fn next_deadline(&self) -> Option<Instant> {
        let role = match &self.role {
            RoleState::Follower { .. } if self.may_campaign() => self.election_due(),
            RoleState::Follower { .. } => None,
            RoleState::PreCandidate { retry, .. } | RoleState::Candidate { retry, .. } => {
                self.election_due().min(Some(*retry))
            }
            RoleState::Leader(leader) => {
                let notice = leader.next_commit_notice();
                Some(notice.map_or(leader.heartbeat_due, |due| due.min(leader.heartbeat_due)))
            }
        };
        let read = self.forwarded_reads.ask_again_at();
        [role, read, self.next_measurement(), self.next_check()].into_iter().flatten().min()
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Leader(_) => Some(self.config.id),
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => None,
            RoleState::Follower { leader, .. } => *leader,
        }
    }

    fn adapt_timeouts(&mut self, now: Instant) {
        if !self.adaptive.is_enabled {
            *self.adaptive = Adaptive::new(now, &self.config, true);
        }
    }

    fn timeouts(&self) -> Option<Timeouts> {
        let leads = self.leading().is_some();
        self.adaptive
            .is_enabled
            .then(|| self.adaptive.describe_timeouts(self.known_leader(), leads))
    }

    fn speed(&self, now: Instant) -> Option<Speed> {
        let Adaptive { is_enabled, handover, meter, .. } = &*self.adaptive;
        is_enabled.then(|| handover.speed(&self.view(now, self.log.configuration()), meter))
    }

    fn peer_timing(&self, peer: NodeId) -> Option<PeerTiming> {
        let report = self.adaptive.meter.report_of(peer).unwrap_or_default();
        self.adaptive.is_enabled.then(|| PeerTiming {
            loss_timeout: self.loss_timeout(peer),
            is_handing_over: report.is_handing_over,
        })
    }

    fn snapshots_in_use(&self) -> BTreeSet<LogIndex> {
        let leader = self.leading();
        leader.iter().flat_map(|l| l.progress.values()).filter_map(Progress::snapshot).collect()
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            role: self.role(),
            term: self.term(),
            voted_for: self.hard_state.term_and_vote().voted_for,
            commit_index: self.commit_index,
            applied_index: self.applying.applied,
            last_index: self.log.last_index(),
        }
    }

    fn status(&self) -> Status {
        self.describe()
    }

    fn group_commit(&self) -> Option<GroupCommit> {
        Some(self.describe_commit())
    }

    fn assert_invariants(&self, before: &Checkpoint) {
        super::safety::assert_state(self);
        super::safety::assert_step(before, self);
    }
}

impl Raft {
    /// Handles the deadlines of the current state.
    fn elapsed(&mut self, now: Instant) {
        self.measure(now);
        let has_timed_out = self.election_due().is_some_and(|due| now >= due);
        match &self.role {
            // "If election timeout elapses without receiving AppendEntries RPC from current leader
            // or granting vote to candidate: convert to candidate" (figure 2), after a pre-vote.
            RoleState::Follower { .. } if has_timed_out && self.may_campaign() => {
                self.start_pre_vote(now);
            }
            // "If election timeout elapses: start new election" (figure 2).
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } if has_timed_out => {
                self.election_timed_out(now);
            }
            RoleState::PreCandidate { retry, .. } | RoleState::Candidate { retry, .. }
                if now >= *retry =>
            {
                self.send_vote_requests(now);
            }
            RoleState::Leader(leader) if now >= leader.heartbeat_due => self.heartbeat(now),
            RoleState::Leader(_) => self.send_commit_notices(now),
            _ => {}
        }
        self.retry_read_index(now);
    }

    /// Handles the completion of all disk writes up to `seq`.
    fn persisted(&mut self, now: Instant, seq: WriteId) {
        self.durability.persisted(seq);
        self.own_vote_is_durable(now);
        self.advance_commit(now);
        self.compact(now, seq);
        self.shrink_cache();
    }
}
