//! Leases: none ends too early, whatever leaders and their clocks do, and all of them end.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::replica::clients::TIMEOUT;
use crate::replica::world::{FOREVER, MILLI, TEST_TICKETS, TestResult, World};
use kvraft::kv::{
    Answer, Command, Operation, OperationResult, Outcome, PutRequest, RequestOp, SessionId,
    SessionStamp, Transaction,
};
use kvraft::link::Policy;
use kvraft::replica::{AdminRequest, LeaseRequest, RefusalReason, Request, Response};
use kvraft::sim::schedule::{SimFaultKind, Target};
use kvraft::types::{Instant, LeaseId, LogIndex, NodeId, Random, RequestId};
use kvraft_kv::auth::Envelope;

/// Maximum drift of a node's clock from the simulated time.
const DRIFT: f64 = 0.05;

/// Maximum part of a clock jump that a leader believes.
const BELIEVED: Duration = Duration::from_millis(500);

/// First request id of the clients with leases.
const FIRST: u64 = 1 << 40;

pub fn is_about_a_lease(ticket: RequestId) -> bool {
    (FIRST..TEST_TICKETS).contains(&ticket.0)
}

/// Record of leases, and of what their clients were told.
#[derive(Default)]
pub struct Book {
    lives: Vec<Life>,
    under_way: BTreeMap<RequestId, Asked>,
    asked: u64,
    /// Newest entry that any replica has applied.
    newest: LogIndex,
    /// Times at which a clock jumped ahead.
    jumps: Vec<Instant>,
    pub kept_alive: u64,
    pub ended: u64,
    pub told_gone: u64,
}

/// Lease, from its grant to its end. Others with the same id have a different time to live.
struct Life {
    id: LeaseId,
    ttl: u64,
    is_granted: bool,
    has_begun: bool,
    /// Times at which the client sent its acknowledged grant and keep-alives.
    kept: Vec<Instant>,
    /// True if its client has requested to revoke it.
    is_given_up: bool,
    ended: Option<Instant>,
}

struct Asked {
    life: usize,
    called: Instant,
    what: What,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum What {
    Grant,
    KeepAlive,
    TimeToLive,
    Revoke,
}

impl Life {
    /// Returns the earliest time at which it may end without another keep-alive.
    fn until(&self) -> Option<Instant> {
        Some(*self.kept.iter().max()? + Duration::from_secs(self.ttl))
    }
}

impl Book {
    /// Records that some replica applied the entry at `index`.
    pub fn applied(&mut self, now: Instant, index: LogIndex, command: &[u8], outcome: &Outcome) {
        if index <= self.newest {
            return;
        }
        self.newest = index;
        let command = Envelope::open(command).command;
        let Ok(Command { session, operation }) = Command::decode(command) else { return };
        match (operation, &outcome.effect) {
            (Operation::LeaseGrant { id, ttl }, OperationResult::LeaseGranted) => {
                let mut lives = self.lives.iter_mut();
                let life = lives.find(|life| life.id == id && life.ttl == ttl);
                life.into_iter().for_each(|life| life.has_begun = true);
            }
            (Operation::LeaseRevoke { id }, OperationResult::LeaseRevoked { .. }) => {
                let mut lives = self.lives.iter_mut();
                let is_it = |life: &&mut Life| life.has_begun && life.ended.is_none();
                if let Some(life) = lives.find(|life| life.id == id && is_it(life)) {
                    life.ended = Some(now);
                    // Only clients revoke within a session.
                    life.is_given_up |= session.is_some();
                    self.ended += 1;
                }
            }
            _ => {}
        }
    }

    fn ask(&mut self, now: Instant, life: usize, what: What) -> (RequestId, Request) {
        let ticket = RequestId(FIRST + self.asked);
        self.asked += 1;
        self.under_way.insert(ticket, Asked { life, called: now, what });
        let Life { id, ttl, .. } = self.lives[life];
        let request = match what {
            What::Grant => write(Operation::LeaseGrant { id, ttl }),
            What::KeepAlive => Request::Lease { id, ask: LeaseRequest::KeepAlive },
            What::TimeToLive => Request::Lease { id, ask: LeaseRequest::TimeToLive },
            What::Revoke => revoke(id, self.asked),
        };
        (ticket, request)
    }

    /// Grants a lease with a new id, or with that of a lease that is being revoked.
    fn grant(&mut self, now: Instant, name: Option<LeaseId>) -> (RequestId, Request) {
        let id = name.unwrap_or(LeaseId(1 + self.lives.len() as u64));
        let before = self.lives.iter().filter(|life| life.id == id).count() as u64;
        self.lives.push(Life {
            id,
            ttl: 1 + before,
            is_granted: false,
            has_begun: false,
            kept: Vec::new(),
            is_given_up: false,
            ended: None,
        });
        self.ask(now, self.lives.len() - 1, What::Grant)
    }

    /// Returns the requests of a random client. It mostly renews a lease, often at the last moment.
    fn act(&mut self, now: Instant, random: &mut Random) -> Vec<(RequestId, Request)> {
        let mine = |life: &Life| life.is_granted && !life.is_given_up && life.ended.is_none();
        let living: Vec<_> = (0..self.lives.len()).filter(|at| mine(&self.lives[*at])).collect();
        if living.len() < 3 || random.chance(0.05) {
            return vec![self.grant(now, None)];
        }
        let at = living[random.below(living.len() as u64) as usize];
        let until = self.lives[at].until().unwrap_or_default();
        let is_late = until.since(now) < 100 * MILLI;
        match random.below(20) {
            0 if is_late => {
                self.lives[at].is_given_up = true;
                let name = Some(self.lives[at].id);
                vec![self.ask(now, at, What::Revoke), self.grant(now, name)]
            }
            1 => vec![self.ask(now, at, What::TimeToLive)],
            _ if is_late || random.chance(0.05) => vec![self.ask(now, at, What::KeepAlive)],
            _ => Vec::new(),
        }
    }

    pub fn answered(&mut self, ticket: RequestId, response: &Response) -> TestResult {
        let asked = self.under_way.remove(&ticket);
        let Asked { life, called, what } = asked.ok_or("a ticket is answered twice")?;
        let life = &mut self.lives[life];
        match (what, response) {
            (What::Grant, Response::Written(outcome)) => {
                let outcome = Outcome::decode(outcome).map_err(|error| error.to_string())?;
                if outcome.effect == OperationResult::LeaseGranted {
                    life.is_granted = true;
                    life.kept.push(called);
                }
            }
            (What::KeepAlive | What::TimeToLive, Response::Answer(answer)) => {
                let answer = Answer::decode(answer).map_err(|error| error.to_string())?;
                match answer.leases.first() {
                    Some(lease) if lease.granted != life.ttl => {}
                    Some(lease) if lease.remaining > lease.granted => {
                        return Err(format!("lease {lease:?} has more left than it was given"));
                    }
                    Some(_) if what == What::KeepAlive => {
                        life.kept.push(called);
                        self.kept_alive += 1;
                    }
                    Some(_) => {}
                    None if life.ended.is_none() => {
                        return Err(format!("lease {} was said to be gone, and is not", life.id));
                    }
                    None => self.told_gone += 1,
                }
            }
            (_, Response::Refused { why: RefusalReason::Invalid, message }) => {
                return Err(message.clone());
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that no lease has ended before its time.
    fn check(&self) -> TestResult {
        for life in self.lives.iter().filter(|life| life.is_granted && !life.is_given_up) {
            let (Some(ended), Some(until)) = (life.ended, life.until()) else { continue };
            let called = until - Duration::from_secs(life.ttl);
            let jumps = self.jumps.iter().filter(|at| (called..=ended).contains(at)).count();
            let short = Duration::from_secs(life.ttl).mul_f64(DRIFT) + BELIEVED * jumps as u32;
            if ended + short < until {
                return Err(format!(
                    "lease {} of {} s was kept alive at {called} and ended at {ended}",
                    life.id, life.ttl
                ));
            }
        }
        Ok(())
    }
}

fn write(operation: Operation) -> Request {
    Request::Write { command: Command { session: None, operation }.encode() }
}

/// Returns a client's revocation. Its session distinguishes it from the leader's own ones.
fn revoke(id: LeaseId, number: u64) -> Request {
    let session = SessionId(u128::from(number) << 64);
    let stamp = SessionStamp { id: session, sequence: 1, acknowledged: 0, opened_at: LogIndex(0) };
    let operation = Operation::LeaseRevoke { id };
    Request::Write { command: Command { session: Some(stamp), operation }.encode() }
}

fn keep_alive(id: u64) -> Request {
    Request::Lease { id: LeaseId(id), ask: LeaseRequest::KeepAlive }
}

fn put(key: &'static str, lease: u64) -> RequestOp {
    let (key, lease) = (key.into(), LeaseId(lease));
    RequestOp::Put(PutRequest { key, lease, ..PutRequest::default() })
}

fn leased(keys: &[&'static str], lease: u64) -> Request {
    let success = keys.iter().map(|key| put(key, lease)).collect();
    write(Operation::Transaction(Transaction { success, ..Transaction::default() }))
}

impl World {
    fn lease_step(&mut self, id: NodeId) -> TestResult {
        if !self.node(id).is_up() {
            return Ok(());
        }
        let requests = self.leases.act(self.sim.now, &mut self.random);
        requests.into_iter().try_for_each(|request| self.submit(id, request))
    }

    /// Performs a random step with many changes of leaders, pauses of nodes and clock errors.
    fn restless_step(&mut self) -> TestResult {
        let id = self.random_node();
        let target = Target::Node(id);
        match self.random.below(380) {
            0..100 => self.lease_step(id)?,
            100..103 => self.random_crash(1_500 * MILLI)?,
            103..106 => self.brief_fault(SimFaultKind::Pause { target }, 1_500 * MILLI)?,
            106 => {
                let rate = 1.0 + DRIFT * (self.random.below(200) as f64 / 100.0 - 1.0);
                self.fault(SimFaultKind::Drift { target, rate }, FOREVER)?;
            }
            107 if self.random.chance(0.3) => {
                self.leases.jumps.push(self.sim.now);
                let by = Duration::from_millis(self.random.below(5000));
                self.fault(SimFaultKind::Jump { target, by }, Duration::ZERO)?;
            }
            108 => self.random_split(500 * MILLI)?,
            109 => drop(self.order(id, AdminRequest::Transfer { to: None })?),
            _ => {}
        }
        let pause = self.random.duration(MILLI..12 * MILLI);
        self.idle(pause)
    }
}

/// Numbers of events that make the guarantee hard to keep.
#[derive(Default)]
struct Totals {
    kept_alive: u64,
    ended: u64,
    told_gone: u64,
    leaderships: u64,
}

fn live(seed: u64) -> Result<Totals, String> {
    let mut world = World::at_latest_version(3, seed)?;
    world.degrade(0.01)?;
    if seed % 3 == 1 {
        // The timeouts grow, so a leader that is cut off steps down later.
        let policy = Policy { delay: 100 * MILLI, ..Policy::default() };
        world.fault(SimFaultKind::Noise { policy }, FOREVER)?;
    }
    for _ in 0..2_300 {
        world.restless_step()?;
    }
    world.leases.check()?;
    world.heal()?;
    // No client renews the leases.
    world.idle(Duration::from_millis(6500))?;
    world.leases.check()?;
    for id in world.ids() {
        let status = world.status(id).ok_or("it is up")?;
        if status.leases > 0 {
            return Err(format!("node {id} has {} leases that do not end", status.leases));
        }
    }
    let Book { kept_alive, ended, told_gone, .. } = world.leases;
    let leaderships = world.status(NodeId(1)).map_or(0, |status| status.consensus.term.0);
    Ok(Totals { kept_alive, ended, told_gone, leaderships })
}

/// `LEASE_SEED=7` replays one run; `1000..3000` runs a range of seeds.
#[test]
fn no_lease_expires_early_under_random_faults() {
    let seeds = crate::replica::seeds("LEASE_SEED").unwrap_or(0..40);
    let few = seeds.end - seeds.start < 40;
    let mut sums = Totals::default();
    for seed in seeds {
        let Totals { kept_alive, ended, told_gone, leaderships } =
            live(seed).unwrap_or_else(|error| panic!("LEASE_SEED={seed}: {error}"));
        sums.kept_alive += kept_alive;
        sums.ended += ended;
        sums.told_gone += told_gone;
        sums.leaderships += leaderships;
    }
    let Totals { kept_alive, ended, told_gone, leaderships } = sums;
    let all = [kept_alive, ended, told_gone, leaderships];
    assert!(
        few || all.iter().all(|sum| *sum > 50),
        "too few renewals, expiries, reported losses or leaderships: {all:?}"
    );
}

/// A lease that is renewed through a follower stays. It ends when its time has passed since the
/// last keep-alive, and all its keys are deleted at one revision.
#[test]
fn a_lease_lasts_as_long_as_it_is_renewed() -> TestResult {
    let mut world = World::at_latest_version(3, 21)?;
    let leader = world.leader()?;
    let follower = NodeId(leader.0 % 3 + 1);
    let grant = write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 });
    world.ask(follower, grant)?;
    world.ask(follower, leased(&["b", "a"], 7))?;
    for _ in 0..10 {
        world.idle(900 * MILLI)?;
        let answer = world.ask(follower, keep_alive(7))?;
        let Response::Answer(answer) = answer else { return Err(format!("{answer:?}")) };
        let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
        assert_eq!((answer.leases.len(), answer.leases[0].granted), (1, 2));
    }
    let before = world.status(follower).ok_or("it is up")?;
    world.idle(1900 * MILLI)?;
    assert_eq!(world.status(follower).map(|status| status.leases), Some(1), "it has time left");
    world.idle(300 * MILLI)?;
    let after = world.status(follower).ok_or("it is up")?;
    assert_eq!((after.leases, after.keys), (0, before.keys - 2));
    assert_eq!(after.revision.0, before.revision.0 + 1);
    let late = world.ask(follower, keep_alive(7))?;
    let Response::Answer(late) = late else { return Err(format!("{late:?}")) };
    assert!(Answer::decode(&late).is_ok_and(|late| late.leases.is_empty()), "it is gone");
    world.check()
}

/// Ten thousand keep-alives per second must not cost as many rounds of messages.
#[test]
fn keep_alives_share_a_round() -> TestResult {
    let mut world = World::at_latest_version(3, 25)?;
    let leader = world.leader()?;
    let grant = world.leases.grant(world.now(), None);
    world.submit(leader, grant)?;
    world.run_until(100, |world| world.leases.lives[0].is_granted)?;
    world.idle(20 * MILLI)?;
    let before = world.sim.at_once.len();
    for _ in 0..1000 {
        let keep_alive = world.leases.ask(world.now(), 0, What::KeepAlive);
        world.submit(leader, keep_alive)?;
    }
    let sent = world.sim.at_once.len() - before;
    assert!(sent <= 4, "{sent} messages");
    world.idle(50 * MILLI)?;
    assert_eq!(world.leases.kept_alive, 1000);
    Ok(())
}

/// A new leader renews all leases. They then end a hundred at a time, without a long pause.
#[test]
fn leases_with_the_same_deadline_expire_in_batches() -> TestResult {
    let mut world = World::at_latest_version(1, 22)?;
    let alone = NodeId(1);
    // The usual segments of these tests have no room for several batches.
    world.settings().segment_bytes = 1 << 20;
    world.crash(alone)?;
    world.start(alone)?;
    world.leader()?;
    for id in 1..=1000 {
        world.ask_alone(write(Operation::LeaseGrant { id: LeaseId(id), ttl: 60 }));
    }
    world.crash(alone)?;
    world.start(alone)?;
    let left = |world: &World| world.status(alone).map_or(0, |status| status.leases);
    world.run_until(100, |world| left(world) == 1000)?;
    let began = world.now();
    while left(&world) == 1000 {
        world.idle(MILLI)?;
    }
    let first = world.now().since(began);
    assert!(first > Duration::from_secs(59), "expected the full time to live, not {first:?}");
    assert_eq!(left(&world), 900);
    world.idle(50 * MILLI)?;
    assert_eq!(left(&world), 0);
    assert_eq!(world.total(|counters| counters.leases_expired), 1000);
    Ok(())
}

/// A long lease keeps its remaining time under a new leader. A keep-alive restores all of it.
#[test]
fn a_long_lease_keeps_its_remaining_time_under_a_new_leader() -> TestResult {
    let mut world = World::at_latest_version(3, 23)?;
    let leader = world.leader()?;
    world.ask(leader, write(Operation::LeaseGrant { id: LeaseId(7), ttl: 1000 }))?;
    world.idle(Duration::from_secs(320))?;
    let noted = |world: &World, id: NodeId| {
        let replica = world.replica(id);
        replica.and_then(|it| it.state()).and_then(|it| it.lease(LeaseId(7)))
    };
    let next = NodeId(leader.0 % 3 + 1);
    let remaining = noted(&world, next).map(|lease| lease.remaining);
    assert!(matches!(remaining, Some(695..=705)), "{remaining:?}");
    let ticket = world.order(leader, AdminRequest::Transfer { to: Some(next) })?;
    world.outcome(ticket)?;
    let ask = |ask| Request::Lease { id: LeaseId(7), ask };
    let left = |world: &mut World, ask| -> Result<u64, String> {
        let answer = world.ask(leader, ask)?;
        let Response::Answer(answer) = answer else { return Err(format!("{answer:?}")) };
        let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
        answer.leases.first().map(|lease| lease.remaining).ok_or("it is gone".into())
    };
    let about = left(&mut world, ask(LeaseRequest::TimeToLive))?;
    assert!((690..=705).contains(&about), "{about}");
    let about = left(&mut world, ask(LeaseRequest::KeepAlive))?;
    assert!(about >= 999, "{about}");
    world.idle(100 * MILLI)?;
    for id in world.ids() {
        assert_eq!(
            noted(&world, id).map(|lease| lease.remaining),
            Some(0),
            "it is removed from the list"
        );
    }
    Ok(())
}

/// A leader that was paused during an election still believes that it leads. It must not
/// acknowledge keep-alives.
#[test]
fn a_resumed_leader_renews_no_lease_before_it_is_confirmed() -> TestResult {
    let mut world = World::at_latest_version(3, 24)?;
    let (old, others) = (NodeId(1), NodeId(2));
    while world.leader()? != old {
        let leader = world.leader()?;
        let ticket = world.order(leader, AdminRequest::Transfer { to: Some(old) })?;
        world.outcome(ticket)?;
    }
    let grant = write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 });
    world.ask(old, grant)?;
    let target = Target::Node(old);
    let pause = world.fault(SimFaultKind::Pause { target }, FOREVER)?;
    let partition = world.fault(SimFaultKind::Isolate { target }, FOREVER)?;
    world.idle(Duration::from_secs(1))?;
    world.send(old, keep_alive(7), TIMEOUT)?;
    world.end_fault(pause)?;
    assert_eq!(world.replica(old).and_then(|it| it.leader()), Some(old));
    assert_eq!(world.response, None, "nobody has confirmed it");
    world.idle(Duration::from_secs(1))?;
    let told = world.response.take();
    assert!(matches!(told, Some(Response::Refused { .. } | Response::Unknown(_))), "{told:?}");
    // The other nodes gave the lease its whole time again, and no client renewed it there.
    world.idle(Duration::from_secs(1))?;
    world.end_fault(partition)?;
    let leases = |world: &World| world.status(others).map(|status| status.leases);
    world.run_until(200, |world| leases(world) == Some(0))?;
    world.heal()
}
