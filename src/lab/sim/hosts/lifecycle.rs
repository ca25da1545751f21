//! A host's reaction to the answers of the others.

use std::time::Duration;

use super::host::{Host, Log};
use super::world::World;
use crate::SimulatedCore;
use crate::properties::PropertyResult;
use crate::properties::soundness::unsound;
use kvraft_core_api::Config;
use kvraft_kv::protocol::{AdminRequest, MemberRequest, Request};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Announcement, founding_commands};
use kvraft_replica::hosts::enrolment::{Step, decide, founding, founding_version};
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::replacement::{self, Candidate};
use kvraft_replica::hosts::review::{Verdict, review, stays_removed};
use kvraft_replica::hosts::{Answer, Description, Founder, HostState, admission};
use kvraft_replica::{Event, Options, Replica};
use kvraft_storage::{Crash, Identity, LogOptions, MemoryDisk, SegmentLog};
use kvraft_types::known_bugs::HostBug;
use kvraft_types::{ClusterId, NodeId, RequestId};

impl<C: SimulatedCore> World<C> {
    /// Small segments keep the runs with an operator fast.
    pub fn log_options(&self) -> LogOptions {
        let segment_bytes = if self.has_clients { 64 << 10 } else { 16 << 20 };
        LogOptions { segment_bytes, zero_ahead_bytes: 1 << 10, ..LogOptions::default() }
    }

    /// Ends the node at `at`. Its process may go on.
    fn stop_node(&mut self, at: usize) {
        self.hosts[at].replica = None;
        self.hosts[at].log.iter().for_each(|log| log.disk.crash(Crash::LoseNothing));
        for other in self.all() {
            self.links[at][other].close();
            self.links[other][at].close();
        }
    }

    /// Starts or ends the process at `at`. A process that runs is restarted.
    pub fn set_up(&mut self, at: usize, is_up: bool) {
        self.stop_node(at);
        let host = &mut self.hosts[at];
        (host.is_up, host.joining) = (is_up, None);
        (host.has_served, host.is_removed) = (false, false);
        host.asking_since = self.now;
        host.next_survey = self.now + self.random.duration(Duration::ZERO..Duration::from_secs(1));
    }

    /// Restarts the host with another log, and returns the former one.
    pub fn replace_log(&mut self, at: usize, log: Option<Log>) -> Option<Log> {
        self.set_up(at, true);
        self.forget_leader(at);
        self.hosts[at].disk_number = self.random.bits();
        std::mem::replace(&mut self.hosts[at].log, log)
    }

    fn leave_for(&mut self, at: usize, cluster: ClusterId, why: &str) {
        self.note_at(at, &format!("sets its log aside: {why}"));
        self.replace_log(at, None);
        self.hosts[at].remembered = Some(cluster);
    }

    pub fn answers(&self, at: usize) -> Vec<Answer> {
        let peers: Vec<_> = self.hosts.iter().map(|host| host.name.clone()).collect();
        let ask = |(other, host): (usize, &Host<C>)| {
            let (name, peers) = (host.name.clone(), peers.clone());
            let describe = || Description {
                host: name,
                peers,
                unix_millis: 0,
                max_version: LATEST_VERSION,
                state: host.state(),
            };
            (host.name.clone(), self.reaches(at, other).then(describe).ok_or_else(String::new))
        };
        self.hosts.iter().enumerate().map(ask).collect()
    }

    /// Asks the other hosts, and acts on their answers.
    pub fn survey(&mut self, at: usize) -> PropertyResult {
        let (answers, host) = (self.answers(at), &mut self.hosts[at]);
        let serves = host.serves();
        host.next_survey = self.now + Duration::from_millis(if serves { 2000 } else { 500 });
        let (state, node_state) = (host.state(), host.node_state());
        let Some(Log { record, identity, .. }) = &mut host.log else {
            return self.enrol(at, &answers);
        };
        if host.remembered.is_some_and(|remembered| !record.fits(identity.cluster, remembered)) {
            self.note_at(at, "refuses the volume of another cluster");
            self.set_up(at, false);
            return Ok(());
        }
        let HostState::Member(own) = state else {
            return self.check_replacement(at, answers);
        };
        if node_state.is_none() && record.rivals.is_empty() && !host.is_removed {
            host.next_survey = self.now;
            return self.start_node(at);
        }
        host.remembered = serves.then_some(own.cluster).or(host.remembered);
        host.has_served |= serves;
        let last = node_state.as_ref().and_then(|state| state.last_entry());
        let last = last.filter(|_| !self.bugs.is(HostBug::OldCopyUnnoticed));
        match review((&host.name, &own), last, &record.rivals, &answers) {
            _ if serves && self.bugs.is(HostBug::ReadyHostsStopAsking) => {}
            Verdict::Continue => record.rivals.clear(),
            Verdict::Rejoin { cluster, why } => self.leave_for(at, cluster, &why),
            Verdict::Removed { is_listed } if stays_removed(host.has_served, is_listed) => {
                if !host.is_removed && !self.bugs.is(HostBug::RemovedHostKeepsClients) {
                    host.is_removed = true;
                    self.note_at(at, "stops its node, which was removed");
                    self.stop_node(at);
                }
            }
            Verdict::Removed { .. } => self.leave_for(at, own.cluster, "it was removed"),
            Verdict::Conflict { rivals, why } => {
                if std::mem::replace(&mut record.rivals, rivals).is_empty() {
                    self.note_at(at, &format!("stops serving: {why}"));
                    self.stop_node(at);
                }
            }
        }
        if node_state.is_some_and(|state| state.applied.learners.contains(&own.node)) {
            self.request(at, Request::Member(MemberRequest::Promote { node: own.node }))?;
        }
        Ok(())
    }

    /// Decides whether the restored or recovered log at `at` starts.
    fn check_replacement(&mut self, at: usize, mut answers: Vec<Answer>) -> PropertyResult {
        let host = &mut self.hosts[at];
        let Some(Log { record, identity, history, .. }) = &mut host.log else { return Ok(()) };
        let (history, is_forced) = (*history, record.is_forced);
        let starts_alone = match record.is_pending {
            true => HostBug::RestoreStartsAlone,
            false => HostBug::RecoveryStartsAlone,
        };
        if self.bugs.is(starts_alone) {
            answers.clear();
        }
        if self.bugs.is(HostBug::ObjectionsExpire) {
            record.objectors.clear();
        }
        let mut members = answers.iter().filter_map(|(_, it)| it.as_ref().ok()?.member());
        let forgets = self.bugs.is(HostBug::SecondRestoreDiscarded)
            && members.any(|it| it.generation.backup == record.generation.backup);
        let remembered = host.remembered.filter(|_| !forgets);
        let own = Candidate { host: &host.name, cluster: Some(identity.cluster), remembered };
        let step = replacement::decide(own, record, self.now.since(host.asking_since), &answers);
        if !matches!(step, replacement::Step::Retry(_)) {
            host.asking_since = self.now;
        }
        self.see_leaders(at, history);
        match step {
            replacement::Step::Start => return self.start_history(history, is_forced),
            replacement::Step::Join { cluster, why } => self.leave_for(at, cluster, &why),
            _ => {}
        }
        Ok(())
    }

    fn start_node(&mut self, at: usize) -> PropertyResult {
        let Some(log) = &self.hosts[at].log else { return Ok(()) };
        let Identity { cluster, node } = log.identity;
        let mut config = Config::new(node, self.random.bits());
        config.election_timeout = Duration::from_secs(1)..Duration::from_secs(2);
        config.heartbeat_interval = Duration::from_millis(100);
        config.keep_entries = 0;
        config.bugs = self.bugs;
        if self.bugs.is(HostBug::OneChunkInFlight) {
            config.max_in_flight_bytes = config.snapshot_chunk_bytes;
        }
        let name = self.hosts[at].name.to_string();
        let options = Options {
            announcement: Some(Announcement { node, name, client_urls: Vec::new() }),
            log: self.log_options(),
            log_reserve: 1 << 10,
            snapshot_log_bytes: if self.has_clients { 4 << 10 } else { 1 << 30 },
            ..Options::new(cluster, config)
        };
        let (mut replica, _) = Replica::open(self.now, options, log.disk.handle())
            .map_err(|error| unsound(format!("node {node} does not start: {error}")))?;
        replica.adapt_timeouts();
        self.hosts[at].committed_at_start = self.committed(log.history);
        self.hosts[at].replica = Some(replica);
        self.note_at(at, &format!("starts node {node} of cluster {}", cluster.0));
        self.turn(at, Event::Elapsed)
    }

    fn enrol(&mut self, at: usize, answers: &[Answer]) -> PropertyResult {
        let host = &self.hosts[at];
        let own = Founder { host: host.name.clone(), disk: host.disk_number };
        let (cluster, founders) = match decide(&own, host.remembered, answers) {
            Step::Wait(_) => return Ok(()),
            Step::Found(founders) => (ClusterId(self.begin_history() as u64), founders),
            Step::TakePart(cluster, founders) => (cluster, founders),
            Step::Join(_, leader) => {
                let leader = self.hosts.iter().position(|it| it.name == leader).unwrap_or(at);
                let state = self.hosts[leader].node_state();
                let Some(Ok((node, changes))) = state.map(|it| admission::plan(&it, &own.host))
                else {
                    return Ok(());
                };
                let (ticket, timeout) = (RequestId(self.steps), Duration::from_secs(5));
                self.hosts[at].joining = Some((ticket, node));
                let order = AdminRequest::ChangeMembership { changes };
                return self.turn(leader, Event::Order { ticket, order, timeout });
            }
        };
        let (mut disk, identity) =
            (MemoryDisk::new(), Identity { cluster, node: NodeId(at as u64 + 1) });
        let commands = founding_commands(C::FAULT_MODEL, founding_version(answers));
        SegmentLog::create(&mut disk, identity, &founding(&founders), &commands)
            .expect("the disk is empty");
        let (record, history) = (GenerationRecord::default(), cluster.0 as usize);
        self.hosts[at].log = Some(Log { disk, identity, founders, record, history });
        self.hosts[at].remembered = Some(cluster);
        Ok(())
    }

    /// Gives its id to the host whose request `ticket` the host `leader` has completed.
    pub fn admitted(&mut self, leader: usize, ticket: RequestId) {
        let Some(log) = &self.hosts[leader].log else { return };
        let (cluster, history) = (log.identity.cluster, log.history);
        let generation = log.record.generation.clone();
        let asked = |host: &&mut Host<C>| host.joining.is_some_and(|it| it.0 == ticket);
        let Some(host) = self.hosts.iter_mut().find(asked) else { return };
        let Some((_, node)) = host.joining.take() else { return };
        let (mut disk, identity) = (MemoryDisk::new(), Identity { cluster, node });
        SegmentLog::create_empty(&mut disk, identity).expect("the disk is empty");
        let record = GenerationRecord { generation, ..GenerationRecord::default() };
        host.log = Some(Log { disk, identity, founders: Vec::new(), record, history });
        host.remembered = Some(cluster);
    }
}
