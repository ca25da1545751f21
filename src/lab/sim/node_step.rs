//! Processing of one event by one node, with all its immediate effects.

use std::time::Duration;

use super::addresses::KnownAddresses;
use super::coverage::CoverageEvent;
use super::node::Node;
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, PropertyViolation, freshness};
use super::schedule::CrashLoss;
use super::script::{InFlightMessage, ScriptEvent};
use super::simulation::{ScheduledEvent, Simulation};
use super::{SimulatedCore, format};
use kvraft_core_api::{Config, Consensus};
use kvraft_kv::protocol::Request;
use kvraft_replica::transport::has_removed;
use kvraft_replica::{Event, Fatal, Observation, Output, PeerMessage};
use kvraft_storage::{DiskErrorKind, LogError};
use kvraft_types::{NodeId, RequestId};

/// Event processing of the nodes.
impl<C: SimulatedCore> Simulation<C> {
    /// Starts a node, unless a fault keeps it down.
    pub fn start(&mut self, node_index: usize) -> PropertyResult {
        let (now, setting) = (self.now, &self.schedule.setting);
        let node = &mut self.nodes[node_index];
        if node.is_up() || node.held_down > 0 || !node.born || node.retired {
            return Ok(());
        }
        let id = node.id;
        node.committed_at_start = self.properties.committed();
        let opened = node.open(now, setting, self.script.as_ref());
        if let Some(replica) = &mut node.replica {
            replica.set_signer(C::signer(&self.schedule, id));
        }
        // A flipped bit or a missing snapshot can also leave the rest of a log unknown.
        if node.is_recovering() && (node.damaged || node.damaged_snapshot.is_some()) {
            (node.has_lost_end, node.damaged) = (true, true);
        }
        let (is_repairing, is_damaged) = (node.repairing, node.damaged);
        let existing = self.nodes.iter().filter(|node| node.born && !node.removed);
        let given = existing.map(|node| node.id).collect();
        self.nodes[node_index].addresses = KnownAddresses::new(given, setting.bugs);
        let report = match opened {
            // Only the snapshot or a lost end needs peers, which the node's first turn reports.
            Ok(report) if is_repairing && report.damaged.is_empty() => {
                return self.turn(node_index, Event::Elapsed);
            }
            Ok(report) if is_repairing && is_damaged => {
                let count = report.damaged.len();
                self.story.record(now, || {
                    format!("{id} finds {count} entries damaged, and asks the others for them")
                });
                self.coverage.count(CoverageEvent::Damaged);
                return self.turn(node_index, Event::Elapsed);
            }
            Ok(report) if is_repairing => {
                let first = report.damaged.first().map(|damaged| damaged.index);
                return Err(unsound(format!("node {id} finds entry {first:?} damaged")));
            }
            Ok(report) => report,
            // The disk still fails or is full, so the node's supervisor tries again later.
            Err(error @ LogError::Disk(_)) if self.disk_is_at_fault(node_index) => {
                self.story.record(now, || format!("{id} cannot start: {error}"));
                self.nodes[node_index].crash(CrashLoss::Unsynced);
                self.enqueue(now + RESTART_DELAY, ScheduledEvent::Start { node: node_index });
                return Ok(());
            }
            Err(error) if self.restore_snapshot(node_index, &error) => {
                return self.start(node_index);
            }
            // The node has lost durable data and reports it. The cluster must continue without the
            // node.
            Err(
                error @ (LogError::Corrupt { .. }
                | LogError::MissingSegment { .. }
                | LogError::NotInitialised),
            ) if is_damaged => {
                self.story.record(now, || format!("{id} refuses to start: {error}"));
                self.coverage.count(CoverageEvent::Rotten);
                self.nodes[node_index].retired = true;
                return Ok(());
            }
            Err(error) => return Err(unsound(format!("node {id} does not start: {error}"))),
        };
        self.adopt_shortened_log(node_index).map_err(|error| unreadable(id, &error))?;
        let node = &mut self.nodes[node_index];
        // Any other damage was outside the log entries and had no effect.
        node.damaged = node.has_lost_end;
        let Some(status) = node.core().map(Consensus::status) else { return Ok(()) };
        if node.life > 1 {
            self.coverage.count(CoverageEvent::Restart);
        }
        self.coverage.add(CoverageEvent::TornTail, u64::from(report.tear.is_some()));
        let torn = if report.tear.is_some() { ", after a torn tail was cut" } else { "" };
        self.story.record(now, || {
            format!(
                "{id} starts in term {}, its log ends with {}/{}{torn}",
                status.term, status.last_index, status.last_term
            )
        });
        let lost = self.properties.started(&status, false)?;
        self.coverage.add(CoverageEvent::LostTail, u64::from(lost > 0));
        self.turn(node_index, Event::Elapsed)
    }

    /// Completes the repair of a node's log. The node takes part in the cluster from here on.
    /// It has had its first turn, with these `observations`.
    fn repaired(&mut self, node_index: usize, observations: &[Observation<C>]) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        (node.repairing, node.damaged) = (false, node.has_lost_end);
        let (now, id) = (self.now, node.id);
        let Some(mut status) = node.core().map(Consensus::status) else { return Ok(()) };
        let (stored, terms) = node.stored_terms().map_err(|error| unreadable(id, &error))?;
        let first_new = observations.iter().find_map(|observation| match observation {
            Observation::Asked(persist) => persist.entries.first(),
            _ => None,
        });
        if let Some(last) = first_new.map(|entry| entry.index.previous())
            && let Some(term) = terms.get(&last)
        {
            (status.last_index, status.last_term) = (last, *term);
        }
        // A sole voter has begun an election in that turn.
        if C::HAS_LEADER && status.voted_for == Some(id) && status.term > stored.term {
            (status.term, status.voted_for) = (stored.term, stored.voted_for);
        }
        self.coverage.count(CoverageEvent::Repaired);
        self.story.record(now, || {
            format!(
                "{id} is repaired, its log ends with {}/{}",
                status.last_index, status.last_term
            )
        });
        if self.adopt_shortened_log(node_index).map_err(|error| unreadable(id, &error))? {
            return self.properties.started(&status, false).map(drop);
        }
        self.properties.restored(id, &terms)?;
        self.properties.started(&status, true).map(drop)
    }

    /// Crashes a node.
    pub fn crash(&mut self, node_index: usize, loss: CrashLoss) {
        let node = &mut self.nodes[node_index];
        if !node.is_up() {
            return;
        }
        let (now, id) = (self.now, node.id);
        if let Some(replica) = &node.replica {
            self.coverage.count_replica(&replica.status().counters);
        }
        self.coverage.add(CoverageEvent::RepairCutShort, u64::from(node.repairing));
        if let Some(script) = &mut self.script {
            script.record_crash(node);
        }
        let asked = node.crash(loss);
        self.properties.follows(id);
        self.coverage.count(CoverageEvent::Crash);
        self.story.record(now, || format!("{id} crashes"));
        self.stop_threads(node_index);
        for ticket in asked {
            self.client_loses(ticket);
        }
        if loss == CrashLoss::Nothing && self.script.is_none() {
            self.close_connections(node_index);
        }
    }

    /// Sends a client's request to a node. Returns false if the node is down.
    pub fn ask(
        &mut self,
        node_index: usize,
        ticket: RequestId,
        request: Request,
        timeout: Duration,
    ) -> Result<bool, PropertyViolation> {
        let node = &mut self.nodes[node_index];
        if !node.is_up() {
            return Ok(false);
        }
        node.asked.insert(ticket);
        let request = match request {
            Request::Write { command } => Request::Write { command: C::sign_as_client(command) },
            other => other,
        };
        self.offer(node_index, Event::Client { ticket, request, timeout, trace: None })?;
        Ok(true)
    }

    /// Processes an event, or queues it until its node resumes.
    pub fn offer(&mut self, node_index: usize, event: Event<C::Message>) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        if node.paused == 0 {
            return self.turn(node_index, event);
        }
        if node.inbox.len() < MAX_INBOX {
            node.inbox.push_back(event);
        }
        Ok(())
    }

    /// Processes one event at one node, with all its immediate effects.
    pub fn turn(&mut self, node_index: usize, event: Event<C::Message>) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        let id = node.id;
        let local = node.clock.local(self.now);
        let Some(replica) = &mut node.replica else { return Ok(()) };
        replica.handle(local, event);
        let outputs = replica.finish_turn(local);
        let observations = replica.take_observations();
        let notices = replica.take_snapshot_notices();
        if self.properties.strict && replica.has_passed_barrier() {
            freshness::check(id, replica.machine().applied_index(), node.committed_at_start)?;
        }
        let repair_done = node.repairing && !replica.is_repairing() && outputs.is_ok();
        self.mix(id.0);
        for notice in notices {
            self.check_notice(node_index, notice)?;
        }
        if repair_done {
            self.repaired(node_index, &observations)?;
            self.check_last_copies()?;
        }
        self.track_recovery(node_index)?;
        self.trace_commit(node_index);
        self.observe(node_index, &observations)?;
        if let Some(script) = &mut self.script {
            script
                .events
                .extend(observations.into_iter().map(|it| (id, ScriptEvent::Observed(it))));
        }
        match outputs {
            Ok(outputs) => {
                self.track_leadership(node_index)?;
                self.check_superseded(node_index)?;
                for output in outputs {
                    self.handle_output(node_index, output)?;
                }
                self.publish_copy(node_index);
                self.arrange_disk(node_index);
                self.arrange_wake(node_index);
                Ok(())
            }
            Err(fatal)
                if self.script.is_some() || !is_injected(&self.nodes[node_index], &fatal) =>
            {
                Err(unsound(format!("node {id} stops: {fatal}")))
            }
            Err(fatal) => {
                self.story.record(self.now, || format!("{id} stops itself: {fatal}"));
                self.coverage.add(CoverageEvent::FailedSync, matches!(fatal, Fatal::Log(_)).into());
                // Data that the failed sync should have made durable is lost.
                self.crash(node_index, CrashLoss::Unsynced);
                self.enqueue(self.now + RESTART_DELAY, ScheduledEvent::Start { node: node_index });
                Ok(())
            }
        }
    }

    fn observe(&mut self, node_index: usize, observations: &[Observation<C>]) -> PropertyResult {
        let id = self.nodes[node_index].id;
        let mut applied = false;
        for observation in observations {
            if self.story.is_wanted()
                && let Some(words) = format::observation(observation)
            {
                self.story.record(self.now, || format!("{id} {words}"));
            }
            self.properties.observe(id, observation)?;
            self.check_change(node_index, observation)?;
            applied |= self.count_observation(node_index, observation);
        }
        // Scripted runs also compare the state that a node restores when it starts.
        let compare = match &self.script {
            Some(script) => !script.allow_divergence && !self.nodes[node_index].repairing,
            None => applied,
        };
        if let (true, Some(replica)) = (compare, &self.nodes[node_index].replica) {
            let machine = replica.machine();
            let (index, hash) = (machine.applied_index(), machine.state_hash());
            self.mix(index.0 ^ hash as u64);
            // A node that has freed its keys for a snapshot is at index 0, with its old users.
            if index.0 > 0 {
                self.properties.state(id, index, hash)?;
            }
        }
        Ok(())
    }

    /// Checks that a leader steps down after another one has replaced it. It may take longer by
    /// the time that its timeouts have grown, on a clock of half the speed.
    fn check_superseded(&mut self, node_index: usize) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        let Some(since) = node.superseded else {
            node.response_timeout = Duration::ZERO;
            return Ok(());
        };
        let current = node.core().and_then(C::timeouts).map(|timeouts| timeouts.response);
        node.response_timeout = node.response_timeout.max(current.unwrap_or_default());
        let configured = Config::new(node.id, 0).election_timeout.end;
        let growth = node.response_timeout.saturating_sub(configured);
        C::check_superseded(node.id, since + growth * 2, self.now)
    }

    /// Detects whether a node has started or stopped leading.
    fn track_leadership(&mut self, node_index: usize) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        let id = node.id;
        let Some(core) = node.core().filter(|_| C::HAS_LEADER) else { return Ok(()) };
        let leads = core.leader() == Some(id);
        if leads == node.leads {
            return Ok(());
        }
        let status = core.status();
        (node.leads, node.superseded) = (leads, None);
        if !leads {
            let same_term =
                self.properties.mirror(id).is_some_and(|m| m.leads == Some(m.held.hard.term));
            self.coverage.count(if same_term {
                CoverageEvent::StepDown
            } else {
                CoverageEvent::LeaderReplaced
            });
            self.story.record(self.now, || format!("{id} steps down"));
            self.properties.follows(id);
            return Ok(());
        }
        self.coverage.count(CoverageEvent::Leader);
        self.story.record(self.now, || format!("{id} leads term {}", status.term));
        self.trace_logs();
        self.mix(status.term.0);
        let now = self.now;
        self.elected.push((now, id));
        // Leaders of newer terms are not superseded: this node may have been elected by a late
        // vote.
        let properties = &self.properties;
        let is_older = |other: NodeId| {
            properties.mirror(other).and_then(|m| m.leads).is_some_and(|term| term < status.term)
        };
        for other in self.nodes.iter_mut().filter(|other| other.leads && is_older(other.id)) {
            other.superseded.get_or_insert(now);
        }
        self.arrange_faults_after_election();
        self.properties.leads(id, status.term)
    }

    fn handle_output(&mut self, node_index: usize, output: Output<C::Message>) -> PropertyResult {
        if let Some(script) = &mut self.script {
            script.record_output(&self.nodes[node_index], &output);
        }
        match output {
            Output::Send { to, message } => self.send(node_index, to, message),
            Output::Reply { ticket, response } => {
                if !self.nodes[node_index].asked.remove(&ticket) {
                    return Err(unsound(format!("request {ticket} is answered twice")));
                }
                self.node_responds(node_index, ticket, response)
            }
            Output::OrderDone { ticket, result } => {
                self.order_done(ticket, &result);
                Ok(())
            }
            Output::Configuration(configuration) => {
                self.nodes[node_index].addresses.learn_members(self.now, &configuration);
                Ok(())
            }
            Output::PeerRejected { from, why } if self.properties.liars.contains(&from) => {
                let id = self.nodes[node_index].id;
                self.story.record(self.now, || format!("{id} rejects a message of {from}: {why}"));
                Ok(())
            }
            Output::PeerRejected { from, why } => {
                let id = self.nodes[node_index].id;
                Err(unsound(format!("node {id} rejects a message from node {from}: {why}")))
            }
        }
    }

    fn send(
        &mut self,
        node_index: usize,
        to: NodeId,
        message: InFlightMessage<C>,
    ) -> PropertyResult {
        let (from, size) = (self.nodes[node_index].id, self.nodes.len());
        if let PeerMessage::Consensus(message) = &message {
            self.trace_broadcast(from, message);
            self.properties.sends(from, to, message)?;
            if let Some(kind) = C::coverage_of(message) {
                self.coverage.count(kind);
            }
        }
        let Some(target) = to.0.checked_sub(1).map(|to| to as usize).filter(|to| *to < size) else {
            return Ok(());
        };
        let Node { addresses, replica, .. } = &mut self.nodes[node_index];
        let is_removed = || replica.as_ref().is_some_and(|replica| has_removed(replica, to));
        if !addresses.reaches(self.now, to, is_removed) {
            self.story.record(self.now, || format!("{from} has no address for {to}"));
            return Ok(());
        }
        addresses.check_receiver(self.now, from, to)?;
        self.transmit(node_index, target, message);
        Ok(())
    }

    /// Passes a message to the link between two nodes.
    pub(crate) fn transmit(&mut self, from: usize, to: usize, message: InFlightMessage<C>) {
        let link = from * self.nodes.len() + to;
        let (class, bytes) = format::class_and_size::<C>(&message);
        let leaves = self.links[link].admit(message, class, bytes, self.now);
        self.arrange_arrival(link);
        if let Some(message) = leaves {
            self.at_once.push_back((from, to, message));
            self.enqueue(self.now, ScheduledEvent::AtOnce);
        }
    }

    /// Adds an event to the digest of the run.
    pub fn mix(&mut self, what: u64) {
        let mixed = self.digest ^ what ^ (self.now.0.as_nanos() as u64).rotate_left(17);
        self.digest = mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }
}

fn unreadable(id: NodeId, error: &LogError) -> PropertyViolation {
    unsound(format!("the repaired log of node {id} is unreadable: {error}"))
}

/// Maximum number of events that wait for a paused node. Further events are lost, as with the
/// bounded buffer of a socket.
const MAX_INBOX: usize = 4096;

/// Time for which a node that stopped by itself stays down.
const RESTART_DELAY: Duration = Duration::from_millis(300);

/// True for the failures that simulated disks cause. A node that stops for another reason has a
/// bug.
fn is_injected(node: &Node<impl SimulatedCore>, fatal: &Fatal) -> bool {
    match fatal {
        Fatal::Log(LogError::Disk(error)) => {
            matches!(error.kind, DiskErrorKind::SyncFailed | DiskErrorKind::NoSpace)
        }
        // The snapshot was damaged while it was being installed, or before the repair loaded it.
        Fatal::Snapshot { index, .. }
        | Fatal::Log(
            LogError::DamagedSnapshot { index, .. } | LogError::MissingSnapshot { index, .. },
        ) => node.damaged_snapshot.as_ref().is_some_and(|damaged| damaged.index == *index),
        _ => false,
    }
}
