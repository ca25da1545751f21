//! The hosts, their links and clients, and the checks after each tick.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::host::{Host, Log};
use super::link::{Link, TICK};
use super::{ONE_HISTORY, REPLACEMENT};
use crate::properties::{PropertyResult, freshness, progress, soundness};
use crate::trace::Trace;
use crate::{PropertyViolation, Schedule, SimulatedCore};
use kvraft_kv::protocol::{AdminResult, Request, Response};
use kvraft_kv::{Command, Operation, Outcome};
use kvraft_replica::{Event, Output};
use kvraft_storage::Identity;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{Instant, LogIndex, Random, RequestId, Revision};

/// Time for which two generations may serve although they reach each other.
const MAX_OVERLAP: Duration = Duration::from_secs(3);

/// Record of one generation.
#[derive(Default)]
struct History {
    /// Hash of the state at each index that a node has reached.
    states: BTreeMap<LogIndex, u128>,
    /// Highest revision that was acknowledged anywhere before this generation began.
    floor: Revision,
    /// True if another generation has started since this one was created.
    is_outdated: bool,
    /// Hosts that it has reached while it waited, which led a current generation and still have
    /// that log.
    leaders_seen: BTreeSet<usize>,
}

pub struct World<C: SimulatedCore> {
    pub now: Instant,
    pub random: Random,
    pub bugs: EnabledBug,
    pub hosts: Vec<Host<C>>,
    /// Links by sender and receiver.
    pub links: Vec<Vec<Link<C>>>,
    histories: Vec<History>,
    /// Highest revision that any generation has acknowledged.
    pub revision: Revision,
    /// Pairs of hosts that serve different histories, with the time at which that began.
    overlaps: BTreeMap<(usize, usize), Instant>,
    pub has_clients: bool,
    /// Responses to the requests that a test waits for.
    pub awaited: BTreeMap<RequestId, Option<Response>>,
    pub story: Trace,
    pub steps: u64,
    pub acknowledged: u64,
}

impl<C: SimulatedCore> World<C> {
    pub fn new(schedule: &Schedule, hosts: u64, tracing: bool) -> World<C> {
        let links = |_| (0..hosts).map(|_| Link::new(None, TICK)).collect();
        World {
            now: Instant::default(),
            random: Random::from_seed(schedule.seed),
            bugs: schedule.setting.bugs,
            hosts: (1..=hosts).map(Host::new).collect(),
            links: (0..hosts).map(links).collect(),
            histories: Vec::new(),
            revision: Revision(0),
            overlaps: BTreeMap::new(),
            has_clients: false,
            awaited: BTreeMap::new(),
            story: Trace::new(tracing),
            steps: 0,
            acknowledged: 0,
        }
    }

    pub fn note(&mut self, text: String) {
        self.story.record(self.now, || text);
    }

    pub fn note_at(&mut self, at: usize, text: &str) {
        self.note(format!("{} {text}", self.hosts[at].name.host()));
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.hosts.len()
    }

    pub fn any_host(&mut self) -> usize {
        self.random.below(self.hosts.len() as u64) as usize
    }

    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.hosts[to].is_up && self.hosts[from].side == self.hosts[to].side
    }

    /// Returns the number of a new history.
    pub fn begin_history(&mut self) -> usize {
        self.histories.push(History { floor: self.revision, ..History::default() });
        self.histories.len() - 1
    }

    /// Returns the other hosts in reach of `at` that lead a generation which nothing has replaced.
    pub fn current_leaders(&self, at: usize) -> Vec<usize> {
        let leads = |other: &usize| {
            let host = &self.hosts[*other];
            let is_current = |log: &Log| !self.histories[log.history].is_outdated;
            host.leads() && host.log.as_ref().is_some_and(is_current)
        };
        self.all().filter(|other| *other != at && self.reaches(at, *other)).filter(leads).collect()
    }

    /// Notes the leaders that the waiting `history` on the host `at` can see.
    pub fn see_leaders(&mut self, at: usize, history: usize) {
        let leaders = self.current_leaders(at);
        self.histories[history].leaders_seen.extend(leaders);
    }

    /// Notes that the host `at` has given up its log.
    pub fn forget_leader(&mut self, at: usize) {
        self.histories.iter_mut().for_each(|history| _ = history.leaders_seen.remove(&at));
    }

    /// Checks that a restored or recovered `history` may start, and outdates all others.
    pub fn start_history(&mut self, history: usize, is_forced: bool) -> PropertyResult {
        if let Some(leader) = self.histories[history].leaders_seen.first().filter(|_| !is_forced) {
            let leader = self.hosts[*leader].name.host();
            return REPLACEMENT
                .violated(format!("a new generation replaces the one that {leader} led"));
        }
        for (number, other) in self.histories.iter_mut().enumerate() {
            other.is_outdated |= number != history;
        }
        Ok(())
    }

    pub fn committed(&self, history: usize) -> LogIndex {
        self.histories[history].states.keys().next_back().copied().unwrap_or_default()
    }

    /// Returns the host that leads, if all hosts serve one history as its only voters.
    pub fn healthy_leader(&self) -> Option<usize> {
        let first = self.hosts[0].log.as_ref()?.history;
        let leader = self.hosts[0].replica.as_ref()?.leader()?;
        let mut found = None;
        for (at, host) in self.hosts.iter().enumerate() {
            let (log, replica) = host.log.as_ref().zip(host.replica.as_ref())?;
            let members = replica.applied_configuration()?;
            let is_voter = members.voters.contains(&log.identity.node)
                && members.voters.len() == self.hosts.len()
                && members.outgoing.is_empty();
            let follows = log.history == first && replica.leader() == Some(leader);
            (is_voter && follows && host.serves() && self.reaches(0, at)).then_some(())?;
            found = found.or((log.identity.node == leader).then_some(at));
        }
        found
    }

    /// Runs until the cluster is healthy, and returns its leader.
    pub fn expect_healthy(&mut self, after: &str) -> Result<usize, PropertyViolation> {
        let limit = Duration::from_secs(20 + 2 * self.hosts.len() as u64);
        self.run(limit, |world| world.healthy_leader().is_some())?;
        let how = format!("the hosts do not all serve {limit:?} after {after}");
        self.healthy_leader().ok_or(PropertyViolation { rule: &progress::RULE, how })
    }

    /// Runs for `limit`, or until `is_done`.
    pub fn run(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> PropertyResult {
        let end = self.now + limit;
        while self.now < end && !is_done(self) {
            self.now = self.now + TICK;
            if self.has_clients && self.random.chance(0.02) {
                let (at, value) = (self.any_host(), self.steps.to_string().into());
                self.put(at, "key".into(), value)?;
            }
            self.all().try_for_each(|at| self.tick(at))?;
            self.check_overlaps()?;
        }
        Ok(())
    }

    pub fn put(&mut self, at: usize, key: Bytes, value: Bytes) -> PropertyResult {
        let command = Command { session: None, operation: Operation::Put { key, value } }.encode();
        self.request(at, Request::Write { command })
    }

    pub fn request(&mut self, at: usize, request: Request) -> PropertyResult {
        let (ticket, timeout) = (RequestId(self.steps), Duration::from_secs(2));
        self.turn(at, Event::Client { ticket, request, timeout, trace: None })
    }

    /// Sends a request whose response appears in `awaited`.
    pub fn ask(
        &mut self,
        at: usize,
        request: Request,
        timeout: Duration,
    ) -> Result<RequestId, PropertyViolation> {
        let ticket = RequestId(self.steps);
        self.awaited.insert(ticket, None);
        self.turn(at, Event::Client { ticket, request, timeout, trace: None }).map(|()| ticket)
    }

    pub fn response(&self, ticket: RequestId) -> Option<&Response> {
        self.awaited.get(&ticket)?.as_ref()
    }

    fn tick(&mut self, at: usize) -> PropertyResult {
        if self.hosts[at].is_up && self.hosts[at].next_survey <= self.now {
            self.survey(at)?;
        }
        for sender in self.all() {
            while let Some((from, to, message)) = self.links[sender][at].receive(self.now) {
                if self.hosts[at].log.as_ref().is_some_and(|log| log.identity == to) {
                    self.turn(at, Event::Peer { from, message })?;
                }
            }
        }
        let deadline = self.hosts[at].replica.as_ref().and_then(|it| it.next_deadline());
        match deadline.is_some_and(|deadline| deadline <= self.now) {
            true => self.turn(at, Event::Elapsed),
            false => Ok(()),
        }
    }

    /// Passes an event to the node at `at`, if it runs, and then the completions of its disk.
    pub fn turn(&mut self, at: usize, mut event: Event<C::Message>) -> PropertyResult {
        while let Host { replica: Some(replica), log: Some(log), .. } = &mut self.hosts[at] {
            self.steps += 1;
            replica.handle(self.now, std::mem::replace(&mut event, Event::Disk));
            let (identity, history) = (log.identity, log.history);
            let outputs = replica.finish_turn(self.now).map_err(|fatal| {
                crate::properties::soundness::unsound(format!(
                    "node {} stops: {fatal}",
                    identity.node
                ))
            })?;
            let is_idle = !log.disk.has_completions();
            outputs.into_iter().try_for_each(|it| self.carry_out(at, identity, history, it))?;
            if is_idle {
                return self.check_state(at);
            }
        }
        Ok(())
    }

    fn carry_out(
        &mut self,
        at: usize,
        own: Identity,
        history: usize,
        output: Output<C::Message>,
    ) -> PropertyResult {
        if let Output::Reply { ticket, response } = &output
            && let Some(slot) = self.awaited.get_mut(ticket)
        {
            *slot = Some(response.clone());
        }
        match output {
            Output::Send { to, message } => {
                let to = Identity { node: to, ..own };
                let runs = |it: &Host<C>| it.log.as_ref().is_some_and(|log| log.identity == to);
                let target = self.hosts.iter().position(runs).filter(|it| self.reaches(at, *it));
                if let Some(target) = target {
                    self.links[at][target].send(self.now, (own.node, to, message), self.bugs);
                }
            }
            Output::Reply { response: Response::Written(bytes), .. } => {
                let revision = Outcome::decode(&bytes).map_or(Revision(0), |it| it.revision);
                self.acknowledged += 1;
                self.revision = self.revision.max(revision);
                if revision <= self.histories[history].floor {
                    return ONE_HISTORY.violated(format!("revision {revision} is issued again"));
                }
            }
            Output::OrderDone { ticket, result: AdminResult::Done(_) } => self.admitted(at, ticket),
            Output::PeerRejected { from, why } => {
                return soundness::RULE.violated(format!("node {from} is rejected: {why}"));
            }
            Output::Reply { .. } | Output::OrderDone { .. } | Output::Configuration(_) => {}
        }
        Ok(())
    }

    fn check_state(&mut self, at: usize) -> PropertyResult {
        let host = &self.hosts[at];
        let Some((replica, log)) = host.replica.as_ref().zip(host.log.as_ref()) else {
            return Ok(());
        };
        let (index, hash) = (replica.machine().applied_index(), replica.machine().state_hash());
        // A node that has freed its keys for a snapshot is at index 0, with its old users.
        if index.0 > 0 && *self.histories[log.history].states.entry(index).or_insert(hash) != hash {
            return ONE_HISTORY
                .violated(format!("{} has another state at index {index}", host.name));
        }
        if replica.has_passed_barrier() {
            freshness::check(log.identity.node, index, host.committed_at_start)?;
        }
        Ok(())
    }

    fn check_overlaps(&mut self) -> PropertyResult {
        let served = |it: &Host<C>| Some(it.log.as_ref().filter(|_| it.serves())?.history);
        let served: Vec<_> = self.hosts.iter().map(served).collect();
        for (a, b) in self.all().flat_map(|b| (0..b).map(move |a| (a, b))) {
            if served[a].zip(served[b]).is_none_or(|(a, b)| a == b) || !self.reaches(a, b) {
                self.overlaps.remove(&(a, b));
            } else if self.now.since(*self.overlaps.entry((a, b)).or_insert(self.now)) > MAX_OVERLAP
            {
                let [a, b] = [a, b].map(|at| self.hosts[at].name.host());
                return ONE_HISTORY.violated(format!("{a} and {b} serve different generations"));
            }
        }
        Ok(())
    }
}
