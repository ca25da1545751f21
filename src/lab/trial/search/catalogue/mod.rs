//! All plans for a program: each kind of fault, for each client and phase.
//!
//! A plan exists only if the run without faults shows traffic that its fault would meet. Its
//! [round](crate::search::order) decides how soon it runs.
//!
//! A fault with a duration is tried both briefly and for longer than the leases. Errors come singly
//! and several in a row. A call of the client triggers most faults, so they do not depend on how
//! fast the program starts. Those of the connecting phase begin before the program, and end at a
//! fixed time.
//!
//! Two faults last until the end of a run: a watch's connection is half-open, or one node fails
//! every call. A client gets them only if it has used another node than the first.

mod controllers;
mod holding;
mod watches;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::search::order::Round;
use crate::search::phases::{CallGroup, ClientProfile, Hold, Keys, MAX_TTL, Phase};
use crate::search::plan::{BRIEF, Fault, Plan, PlannedFault, Start, StoreFault};
use crate::search::record::RunRecord;
use kvraft_chaos::NodeSelector;
use kvraft_chaos::client::{
    CallSelector, ClientFaultKind as Kind, ClientFaultSpec, Direction, Method, TransientError,
};
use kvraft_chaos::scenario::program::{ServiceFault, ServiceFaultKind};
use kvraft_types::{NodeId, Random};

/// Shortest duration of a long fault, which outlasts usual timeouts.
const MIN_LONG: Duration = Duration::from_secs(3);

/// Time that a run should still last after a fault.
const RECOVERY: Duration = Duration::from_secs(2);

/// Duration of a fault that is not meant to end, but needs one in a scenario.
const UNTIL_THE_END: Duration = Duration::from_secs(1800);

/// Time from a call until a fault that it triggers is in place, on a busy machine.
const TRIGGER_DELAY: Duration = Duration::from_millis(150);

/// Time for which a phase must go on after a call, so that a fault which it triggers meets it.
const MIN_TIME_TO_MEET: Duration = TRIGGER_DELAY.saturating_mul(2);

/// Shortest run of a native client that a fault can meet after a third of its time.
const MIN_NATIVE_RUN: Duration = MIN_TIME_TO_MEET.saturating_mul(3);

/// Delay in each direction, and bandwidth, of a link that is slow but lets calls succeed.
const SLOW_LINK_MILLIS: u64 = 300;
const SLOW_LINK_BYTES_PER_SECOND: u64 = 2048;

/// Time beyond the end of a lease, in which the store and the clients notice that end.
const EXPIRY_MARGIN: Duration = Duration::from_secs(1);

/// Time to live that stands in for that of a program without short leases.
const MIN_TTL: Duration = Duration::from_secs(1);

/// Number of errors in a row, which uses up the retries of many clients.
const ERRORS_IN_A_ROW: u64 = 3;

/// Number of groups of calls per client and phase that get faults.
const MAX_GROUPS: usize = 4;

/// Number of distinct writes in a group. Further ones probably differ only in a random name.
const MAX_SIMILAR_WRITES: usize = 6;

/// Number of a client's writes that lose their response in the first round.
const MAX_FIRST_WRITES: usize = 32;

/// Facts about the cluster and the program that the calls do not show.
pub struct Setting {
    pub nodes: u32,
    /// Time that outlasts an election. `None` if the store has no leader to select.
    pub election: Option<Duration>,
    pub services: Vec<String>,
    /// True for one test of a suite, which was not written for faults.
    pub is_of_suite: bool,
    /// Clients that have used another node than the first in some run, and so know several.
    pub with_failover: BTreeSet<String>,
}

/// Returns a duration that outlasts the program's leases, and the time that a client library may
/// need to notice that.
fn long_duration(reference: &RunRecord) -> Duration {
    let ttls = reference.calls.iter().map(|call| Duration::from_secs(call.ttl.unsigned_abs()));
    ttls.filter(|ttl| *ttl <= MAX_TTL).fold(MIN_TTL, Duration::max) * 2 + EXPIRY_MARGIN
}

pub fn plans(reference: &RunRecord, setting: &Setting, random: &mut Random) -> Vec<Plan> {
    if reference.kubernetes.is_some() {
        return controllers::plans(reference, &setting.services);
    }
    let mut profiles: Vec<_> =
        reference.clients.iter().map(|name| ClientProfile::new(reference, name)).collect();
    profiles.sort_by_key(|it| match &it.hold {
        Some(hold) => (!hold.is_lock, it.time_of(hold.call)),
        None => (true, Duration::MAX),
    });
    let long = long_duration(reference);
    let mut plans = Vec::new();
    for (index, profile) in profiles.iter().enumerate() {
        let earlier = &profiles[..index];
        let plans = &mut plans;
        let mut builder = Builder { reference, setting, profile, earlier, long, random, plans };
        builder.add_each_write();
        builder.add_connecting();
        builder.add_failing_node();
        builder.add_expired_token();
        builder.add_groups();
        if let Some(hold) = &profile.hold {
            // A later holder often only waits for an earlier one, or only registers beside it.
            let is_ahead = |other: &Hold| other.is_lock || other.keys == hold.keys;
            let is_behind = earlier.iter().filter_map(|it| it.hold.as_ref()).any(is_ahead);
            builder.add_holding(hold, is_behind);
        }
    }
    plans
}

/// Adds the plans for one client.
struct Builder<'a> {
    reference: &'a RunRecord,
    setting: &'a Setting,
    profile: &'a ClientProfile<'a>,
    /// Clients whose plans have already been added.
    earlier: &'a [ClientProfile<'a>],
    long: Duration,
    random: &'a mut Random,
    plans: &'a mut Vec<Plan>,
}

impl Builder<'_> {
    fn spec(&self, kind: Kind) -> ClientFaultSpec {
        ClientFaultSpec::new(self.profile.name, kind)
    }

    fn add(&mut self, phase: Phase, mut round: Round, planned: PlannedFault) {
        if matches!(planned.fault, Fault::Store(..)) {
            round = round.max(Round::Nodes);
        }
        let faults = vec![planned];
        if self.plans.iter().all(|plan| plan.faults != faults) {
            let client = self.profile.name.to_owned();
            self.plans.push(Plan { client, phase, resource: None, round, faults });
        }
    }

    /// Adds a fault that is in place from the start, and selects its call by counting.
    fn add_counted(&mut self, phase: Phase, round: Round, spec: ClientFaultSpec) {
        self.add(phase, round, PlannedFault::from_the_start(spec));
    }

    /// Returns the round for a fault of call `index`, which is `usual` unless that only cleans up.
    fn round_at(&self, index: usize, usual: Round) -> Round {
        if index < self.profile.teardown { usual } else { Round::Teardown }
    }

    /// Returns true if an earlier client makes the same calls, and so probably runs the same code.
    fn is_of_earlier_client(&self, group: &CallGroup) -> bool {
        self.earlier.iter().flat_map(|profile| &profile.groups).any(|other| other.is_like(group))
    }

    /// Returns the faults of whole connections.
    fn connection_faults(&self) -> Vec<Fault> {
        let mut one_way = self.spec(Kind::Cut);
        one_way.direction = Direction::Responses;
        let kinds = [
            Kind::Cut,
            Kind::Reset,
            Kind::Refuse,
            Kind::Delay { millis: SLOW_LINK_MILLIS },
            Kind::Rate { bytes_per_second: SLOW_LINK_BYTES_PER_SECOND },
        ];
        kinds.map(|kind| self.spec(kind)).into_iter().chain([one_way]).map(Fault::Client).collect()
    }

    /// Returns the faults of the leader, of the followers and of the quorum.
    fn store_faults(&self) -> Vec<Fault> {
        use NodeSelector::{All, Leader, Majority, Minority};
        use StoreFault::{Isolate, Kill, Pause};
        let faults: &[_] = match (self.setting.election, self.setting.nodes) {
            (None, _) => &[(Kill, All), (Pause, All)],
            (_, 1) => &[(Kill, Leader), (Pause, Leader)],
            (_, 2) => &[(Kill, Leader), (Pause, Leader), (Isolate, Leader)],
            _ => &[
                (Kill, Leader),
                (Pause, Leader),
                (Isolate, Leader),
                (Kill, Minority),
                (Isolate, Minority),
                (Kill, Majority),
            ],
        };
        faults.iter().map(|(fault, nodes)| Fault::Store(*fault, *nodes)).collect()
    }

    fn service_faults(&self) -> Vec<Fault> {
        use ServiceFaultKind::{Kill, Pause, Terminate};
        let service = self.profile.name.to_owned();
        let kinds: &[_] = if self.setting.services.contains(&service) {
            &[Pause, Kill, Terminate]
        } else if self.reference.with_own_process.contains(&service) {
            // Nobody would start that process again.
            &[Pause]
        } else {
            &[]
        };
        let fault = |kind| Fault::Service(ServiceFault { kind, service: service.clone() });
        kinds.iter().copied().map(fault).collect()
    }

    /// Returns the shortest duration after which the leases have certainly ended.
    fn beyond_leases(&self) -> Duration {
        (self.long / 2 + EXPIRY_MARGIN).max(MIN_LONG)
    }

    /// Returns the brief and the long duration of a fault that begins at `start`. If the leases
    /// allow it, the long one leaves the program time to recover before its run ends.
    fn durations(&self, fault: &Fault, start: Duration) -> [Duration; 2] {
        let election = self.setting.election.filter(|_| matches!(fault, Fault::Store(..)));
        let available = self.reference.lasted.saturating_sub(start + RECOVERY);
        let long = self.long.min(available.max(self.beyond_leases()));
        [BRIEF, long].map(|time| time.max(election.unwrap_or_default()))
    }

    /// Adds faults that are in place before the first call, which nothing can trigger.
    fn add_connecting(&mut self) {
        let is_native = self.profile.calls.is_empty();
        let until_connected =
            if is_native { self.reference.lasted / 2 } else { self.profile.time_of(0) };
        let mut faults = self.connection_faults();
        faults.extend(self.store_faults());
        for fault in faults {
            for time in self.durations(&fault, until_connected) {
                let lasts = Some(until_connected + time);
                let planned = PlannedFault { start: Start::default(), fault: fault.clone(), lasts };
                self.add(Phase::Connecting, Round::Third, planned.clone());
                if is_native && self.reference.lasted > MIN_NATIVE_RUN {
                    let start = Start { calls: None, wait: self.reference.lasted / 3 };
                    let planned = PlannedFault { start, lasts: Some(time), ..planned };
                    self.add(Phase::Running, Round::Second, planned);
                }
            }
        }
    }

    /// Adds a node that fails every call until the end, for a client that could use another.
    fn add_failing_node(&mut self) {
        let Some(call) = self.profile.calls.first() else { return };
        if !self.setting.with_failover.contains(self.profile.name) {
            return;
        }
        let mut spec = self.spec(Kind::Error { error: TransientError::Timeout });
        spec.nodes = vec![NodeSelector::Node(NodeId(call.node))];
        spec.count = None;
        let fault = Fault::Client(spec);
        let Some(start) = self.start_after(0, &fault, self.long) else { return };
        let planned = PlannedFault { start, fault, lasts: Some(UNTIL_THE_END) };
        self.add(Phase::Connecting, Round::Second, planned);
    }

    /// Adds the end of the client's token, after the first call that has used it.
    fn add_expired_token(&mut self) {
        let calls = &self.profile.calls;
        let Some(login) = calls.iter().position(|it| it.method == Method::Authenticate) else {
            return;
        };
        let fault = Fault::Client(self.spec(Kind::ExpireToken));
        let mut starts = (login..=login + 1).rev().filter(|index| *index < calls.len());
        if let Some(start) = starts.find_map(|index| self.start_after(index, &fault, MAX_TTL)) {
            let planned = PlannedFault { start, fault, lasts: None };
            self.add(Phase::Connecting, Round::First, planned);
        }
    }

    /// Returns the start at the end of call `index`.
    fn start_at(&self, index: usize) -> Start {
        Start { calls: Some(self.profile.condition_after(index)), wait: Duration::ZERO }
    }

    /// Returns the start after call `index` at which a fault of this duration meets the client.
    fn start_after(&self, index: usize, fault: &Fault, lasts: Duration) -> Option<Start> {
        let profile = self.profile;
        let time = profile.time_of(index);
        let later =
            (index + 1..profile.calls.len()).map(|it| profile.time_of(it).saturating_sub(time));
        let next = later.into_iter().find(|gap| *gap > TRIGGER_DELAY);
        let needs_traffic = matches!(fault, Fault::Client(spec) if spec.kind != Kind::Refuse);
        let wait = match next {
            Some(gap) if gap + TRIGGER_DELAY > lasts => gap.saturating_sub(lasts / 2),
            Some(_) => Duration::ZERO,
            None if needs_traffic || time + MIN_TIME_TO_MEET > self.reference.lasted => {
                return None;
            }
            None => Duration::ZERO,
        };
        Some(Start { wait, ..self.start_at(index) })
    }

    /// Adds each fault with a duration, briefly and for long, after call `index`.
    fn add_timed(&mut self, phase: Phase, index: usize, is_deferred: bool) {
        let mut faults = self.connection_faults();
        faults.extend(self.store_faults());
        faults.extend(self.service_faults());
        for fault in faults {
            for lasts in self.durations(&fault, self.profile.time_of(index)) {
                let Some(start) = self.start_after(index, &fault, lasts) else { continue };
                let is_one_way =
                    matches!(&fault, Fault::Client(spec) if spec.direction != Direction::Both);
                let round = Round::Second.deferred_if(is_deferred || is_one_way);
                let planned = PlannedFault { start, fault: fault.clone(), lasts: Some(lasts) };
                self.add(phase, self.round_at(index, round), planned);
            }
        }
    }

    /// Adds the loss of the response to each distinct write, and an error before it.
    fn add_each_write(&mut self) {
        let profile = self.profile;
        let mut writes = Vec::new();
        for group in profile.groups.iter().filter(|group| group.has_writes()) {
            let mut shapes = BTreeSet::new();
            let distinct =
                group.calls.iter().filter(|index| shapes.insert(profile.calls[**index].shape));
            writes.extend(distinct.take(MAX_SIMILAR_WRITES).map(|index| (group, *index)));
        }
        // The first writes are often those of a set-up, and a second put rarely does harm.
        writes.sort_by_key(|(group, index)| (group.method == Method::Put, Reverse(*index)));
        for (number, (group, index)) in writes.into_iter().enumerate() {
            // Many clients repeat the grant and the revocation of a lease by themselves.
            let is_of_lease = !profile.calls[index].is_write;
            let is_deferred =
                is_of_lease || number >= MAX_FIRST_WRITES || self.is_of_earlier_client(group);
            for (kind, round) in [
                (Kind::LoseResponse { reset: true }, Round::First),
                (Kind::Error { error: TransientError::NoLeader }, Round::WriteErrors),
            ] {
                let round = self.round_at(index, round.deferred_if(is_deferred));
                self.add_counted(group.phase, round, self.aimed_at(kind, group, index));
            }
        }
    }

    /// Returns a fault for call `index`, which belongs to `group`.
    fn aimed_at(&self, kind: Kind, group: &CallGroup, index: usize) -> ClientFaultSpec {
        let earlier = self.profile.calls[..index].iter();
        let alike = earlier.filter(|call| call.method == group.method && group.keys.selects(call));
        let skip = alike.count();
        let mut spec = self.selecting(kind, &group.keys, skip);
        spec.method = Some(CallSelector::Method(group.method.clone()));
        spec
    }

    fn add_groups(&mut self) {
        let groups = &self.profile.groups;
        for (position, group) in groups.iter().enumerate() {
            let is_alike = |other: &&CallGroup| {
                other.phase == group.phase
                    && (other.method == Method::Watch) == (group.method == Method::Watch)
            };
            let larger = groups[..position].iter().filter(is_alike).count();
            if larger >= MAX_GROUPS {
                continue;
            }
            // An early call leaves time for the consequences, and also occurs in a shorter run.
            let choice = self.random.below(group.calls.len().div_ceil(2) as u64) as usize;
            let index = group.calls[choice];
            let is_repetition = self.is_of_earlier_client(group);
            let is_deferred = larger > 0 || is_repetition;
            match (group.phase, &group.method) {
                (Phase::Watching, Method::WatchEvents) => {
                    self.add_watch_events(group, choice, is_repetition)
                }
                (Phase::Watching, _) if larger == 0 => {
                    self.add_timed(Phase::Watching, index, is_deferred);
                    self.add_late_watch(group, is_deferred);
                }
                (Phase::Watching, _) => {}
                _ => self.add_call_faults(group, index, is_deferred),
            }
            if larger == 0 && !matches!(group.phase, Phase::Watching | Phase::Holding) {
                self.add_timed(group.phase, index, false);
            }
        }
    }

    fn selecting(&self, kind: Kind, keys: &Keys, skip: usize) -> ClientFaultSpec {
        let mut spec = self.spec(kind);
        match keys {
            Keys::Any => {}
            Keys::Key(key) => spec.key = Some(key.clone()),
            Keys::Prefix(prefix) => spec.prefix = Some(prefix.clone()),
        }
        spec.skip = skip as u64;
        spec
    }

    /// Adds the faults of the single call `index`.
    fn add_call_faults(&mut self, group: &CallGroup, index: usize, is_deferred: bool) {
        use TransientError::{LeaderChanged, NoLeader, Timeout};
        if !group.method.is_selectable() {
            return;
        }
        let mut kinds = vec![Kind::LoseRequest { reset: false }, Kind::LoseRequest { reset: true }];
        if group.has_writes() {
            let late = |time: Duration| Kind::HoldWrite { late_millis: time.as_millis() as u64 };
            kinds.extend([Kind::LoseResponse { reset: false }, late(BRIEF), late(self.long)]);
        }
        let round = self.round_at(index, Round::Second.deferred_if(is_deferred));
        for kind in kinds {
            self.add_counted(group.phase, round, self.aimed_at(kind, group, index));
        }
        let errors: &[_] = match group.method {
            _ if self.profile.calls[index].is_local => return,
            // A node passes these on to the next leader.
            Method::LeaseKeepAlive | Method::LeaseTimeToLive => &[NoLeader, Timeout],
            _ => &[NoLeader, LeaderChanged, Timeout],
        };
        let mut in_a_row = self.aimed_at(Kind::Error { error: NoLeader }, group, index);
        in_a_row.count = Some(ERRORS_IN_A_ROW);
        self.add_counted(group.phase, round, in_a_row);
        for &error in errors {
            let spec = self.aimed_at(Kind::Error { error }, group, index);
            self.add_counted(group.phase, round.deferred_if(true), spec);
        }
    }
}
