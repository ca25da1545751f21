//! Plans for controllers of Kubernetes.
//!
//! Each fault hits one controller, and never the test. The controllers are the services. Without
//! services, they must be inside the command.
//!
//! Most faults are in place from the start, and find their moment by counting the events or
//! requests of one resource. So they do not depend on how fast a controller starts.
//!
//! A controller waits twice as long after each error, and adds jitter. An outage is therefore only
//! so long that a correct one is back within the 20 s for which a test should wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{BRIEF, ERRORS_IN_A_ROW, MIN_LONG, TRIGGER_DELAY, UNTIL_THE_END};
use crate::program_link::is_successful;
use crate::search::kubernetes::locks::{Lock, locks};
use crate::search::kubernetes::request::{begins_watch, has_verb, is_beside, key, resource};
use crate::search::order::Round::{self, First, Second, Third};
use crate::search::phases::{Phase, condition_for};
use crate::search::plan::{Fault, Plan, PlannedFault, Start};
use crate::search::record::RunRecord;
use kvraft_chaos::client::TransientError::{
    self, LeaderChanged, Timeout, TooManyRequests, Unavailable,
};
use kvraft_chaos::client::{CallSelector, ClientFaultKind as Kind, ClientFaultSpec, Method, Verb};
use kvraft_chaos::scenario::program::{ServiceFault, ServiceFaultKind};
use kvraft_control::call_record::{CallRecord, ObjectChange};
use kvraft_supervisor::kube_apiserver::TOKEN_OVERLAP;

/// Lag of every event. It outlasts a reconciliation, but adds little to a test's time.
const SHORT_LAG: Duration = Duration::from_secs(1);

/// Lag of one event that outlasts the five seconds for which controllers commonly wait for their
/// own write.
const LONG_LAG: Duration = Duration::from_secs(6);

/// Time for which the server is down. The watches then fail once more, with 410.
const RESTART_TIME: Duration = Duration::from_secs(1);

/// Time for which a leader cannot renew. It outlasts the short leases of tests.
const LEADER_OUTAGE: Duration = Duration::from_secs(7);

/// Statuses 429, 503, 504 and 500.
const ERRORS: [TransientError; 4] = [TooManyRequests, Unavailable, Timeout, LeaderChanged];

/// Number of events, and of writes, that get faults of their own in each resource.
const MAX_AIMED: usize = 8;

/// Resources that a test writes before its controller can work.
const SET_UP: [&str; 4] = [
    "customresourcedefinitions",
    "mutatingwebhookconfigurations",
    "validatingwebhookconfigurations",
    "namespaces",
];

pub fn plans(reference: &RunRecord, services: &[String]) -> Vec<Plan> {
    let locks = locks(reference);
    let mut builder = Builder { reference, services, locks: &locks, plans: Vec::new() };
    let mut events = BTreeMap::<_, Vec<_>>::new();
    for call in reference.calls.iter().filter(|call| builder.is_controller(&call.client)) {
        if call.method == Method::WatchEvents && resource(call).is_some() {
            events.entry((&call.client, resource(call))).or_default().push(call);
        }
    }
    for events in events.values() {
        builder.add_event_faults(events);
        builder.add_failing_reads(events[0]);
    }
    for client in &reference.clients {
        if builder.is_controller(client) {
            builder.add_outages(client);
        }
    }
    locks.iter().for_each(|lock| builder.add_renewal_faults(lock));
    builder.add_write_faults();
    builder.plans
}

struct Builder<'a> {
    reference: &'a RunRecord,
    services: &'a [String],
    locks: &'a [Lock<'a>],
    plans: Vec<Plan>,
}

/// Write that has succeeded in the run without faults.
struct Write<'a> {
    call: &'a CallRecord,
    /// Number of its client's earlier attempts to write this resource.
    earlier: usize,
}

impl<'a> Builder<'a> {
    fn is_controller(&self, client: &str) -> bool {
        self.services.is_empty() || self.is_service(client)
    }

    fn is_service(&self, client: &str) -> bool {
        self.services.iter().any(|service| service == client)
    }

    fn is_of_lock(&self, call: &CallRecord) -> bool {
        self.locks.iter().any(|lock| lock.key == key(call))
    }

    /// Returns the first write after the set-up of a test that contains its controller. It creates
    /// the object on which the controller is to work.
    fn fixture(&self) -> Option<&'a CallRecord> {
        let is_set_up = |name: &str| SET_UP.iter().any(|it| name.split('.').next() == Some(it));
        let mut writes =
            self.reference.calls.iter().filter(|it| it.is_applied && !self.is_of_lock(it));
        writes
            .find(|it| resource(it).is_some_and(|name| !is_set_up(name)))
            .filter(|_| self.services.is_empty())
    }

    /// Adds a plan for the client and the resource of `call`.
    fn add(&mut self, call: &CallRecord, phase: Phase, round: Round, faults: Vec<PlannedFault>) {
        let client = call.client.clone();
        let resource = resource(call).map(str::to_owned);
        self.plans.push(Plan { client, phase, resource, round, faults });
    }

    /// Returns the moment after `call`.
    fn after(&self, call: &CallRecord) -> Start {
        let own = self.reference.calls.iter().filter(|it| it.client == call.client);
        let earlier = own.filter(|it| is_successful(it) && it.ended_micros <= call.ended_micros);
        Start { calls: Some(condition_for(call, &Vec::from_iter(earlier))), ..Start::default() }
    }

    /// Adds the faults of one client's events of one resource.
    fn add_event_faults(&mut self, events: &[&CallRecord]) {
        let first = events[0];
        let own_writes = || {
            self.reference.calls.iter().filter(|call| {
                call.is_applied && call.client == first.client && !self.is_of_lock(call)
            })
        };
        // A cache that lacks the controller's own creation makes it create the object again.
        let creations = Vec::from_iter(
            own_writes().filter(|call| has_verb(call, Verb::Create) && resource(call).is_some()),
        );
        let is_second_choice =
            !creations.is_empty() && !creations.iter().any(|it| is_beside(it, first));
        // Only a service can be observed for long enough to tell whether it notices.
        let can_be_silent = self.is_service(&first.client);
        // The same library serves all watches of a client.
        let is_first_watch = self.plans.iter().all(|plan| plan.client != first.client);

        let mut add = |round: Round, spec: ClientFaultSpec| {
            let lasts = spec.count.is_none().then_some(UNTIL_THE_END);
            let fault = PlannedFault { lasts, ..PlannedFault::from_the_start(spec) };
            self.add(first, Phase::Watching, round, vec![fault]);
        };
        let lag = |time: Duration| Kind::LagWatch { millis: time.as_millis() as u64 };
        // A steady lag opens every window between a write and its event in a single run.
        for time in [SHORT_LAG, MIN_LONG] {
            let mut spec = selecting(lag(time), first, 0);
            spec.count = None;
            add(First.deferred_if(time != SHORT_LAG || is_second_choice), spec);
        }
        // An update that is missed comes again with the next list, but a deletion leaves no trace.
        let deletions = events.iter().filter(|it| it.change == Some(ObjectChange::Deleted)).count();
        for skip in 0..deletions.min(MAX_AIMED) {
            let mut spec = selecting(Kind::CompactWatch, first, skip);
            spec.only_deletions = true;
            add(First.deferred_if(skip > 0), spec);
        }
        for skip in 0..events.len().min(MAX_AIMED) {
            add(Second, selecting(lag(MIN_LONG), first, skip));
            add(Third, selecting(lag(LONG_LAG), first, skip));
            let round = First.deferred_if(skip > 0 || deletions > 0);
            add(round, selecting(Kind::CompactWatch, first, skip));
        }
        if can_be_silent {
            add(First.deferred_if(!is_first_watch), selecting(Kind::HalfOpen, first, 0));
        }
    }

    /// Adds errors for the list and the watch that have led to `event`, and a gap between them.
    fn add_failing_reads(&mut self, event: &CallRecord) {
        let reads = self.reference.calls.iter().filter(|call| {
            is_beside(call, event) && Verb::of(&call.method).is_some_and(|verb| !verb.is_write())
        });
        let mut has_listed = false;
        for (skip, read) in
            reads.enumerate().take(MAX_AIMED).filter(|(_, it)| !has_verb(it, Verb::Get))
        {
            for error in ERRORS {
                let mut spec = selecting(Kind::Error { error }, read, skip);
                spec.method = Some(CallSelector::Reads);
                let round = Second.deferred_if(error != TooManyRequests);
                self.add(read, Phase::Watching, round, vec![PlannedFault::from_the_start(spec)]);
            }
            if begins_watch(read) {
                if has_listed && !read.has_start_revision {
                    let delay = Kind::DelayWatch { millis: SHORT_LAG.as_millis() as u64 };
                    let fault = PlannedFault::from_the_start(selecting(delay, read, 0));
                    self.add(read, Phase::Watching, Second, vec![fault]);
                }
                break;
            }
            has_listed = true;
        }
    }

    /// Adds the faults of all connections and requests of a client, once it is at work.
    fn add_outages(&mut self, client: &str) {
        let own =
            || self.reference.calls.iter().filter(|it| it.client == client && is_successful(it));
        let event = own().find(|call| call.method == Method::WatchEvents);
        let write = self.fixture().or_else(|| own().find(|call| call.is_write));
        let Some(first) = event.or(write) else { return };
        let phase = if event.is_some() { Phase::Watching } else { Phase::Writing };
        let start = self.after(first);
        let mut add = |round: Round, fault: PlannedFault| {
            let client = client.to_owned();
            self.plans.push(Plan { client, phase, resource: None, round, faults: vec![fault] });
        };
        for (kind, lasts) in [
            (Kind::Reset, BRIEF),
            (Kind::RestartServer, RESTART_TIME),
            (Kind::Refuse, MIN_LONG),
            (Kind::Cut, MIN_LONG),
        ] {
            add(Second, for_a_while(ClientFaultSpec::new(client, kind), &start, lasts));
        }
        for error in ERRORS {
            let fault =
                for_a_while(ClientFaultSpec::new(client, Kind::Error { error }), &start, MIN_LONG);
            add(Second.deferred_if(error != Unavailable), fault);
        }
        if self.reference.lasted > TOKEN_OVERLAP {
            add(
                Second,
                PlannedFault::from_the_start(ClientFaultSpec::new(client, Kind::ExpireToken)),
            );
        }
    }

    /// Adds plans in which a leader's renewal hangs, or fails until a rival can take over.
    fn add_renewal_faults(&mut self, lock: &Lock<'_>) {
        let acquisition = lock.writes[0];
        let renewals = lock.writes[1..].iter().filter(|it| it.client == lock.leader).count();
        if renewals == 0 {
            return;
        }
        let of_lock = |kind| {
            let mut spec = ClientFaultSpec::new(lock.leader, kind);
            spec.key = Some(lock.key.to_owned());
            spec
        };
        let hang = of_lock(Kind::LoseRequest { reset: false });
        let failing = of_lock(Kind::Error { error: LeaderChanged });
        let cut = ClientFaultSpec::new(lock.leader, Kind::Cut);

        let mut moments = Vec::new();
        // A rival starts after the acquisition, and may need longer for that than a fault lasts.
        if let Some(poll) = lock.first_poll {
            let start = self.after(poll);
            moments.push((
                start.clone(),
                PlannedFault { start, ..PlannedFault::from_the_start(hang.clone()) },
            ));
        }
        // A short test can end before any rival is up, so each fault also has an early plan.
        let mut early_hang = hang;
        // The first renewal may still belong to the acquisition.
        early_hang.skip = renewals.min(2) as u64;
        moments.push((self.after(acquisition), PlannedFault::from_the_start(early_hang)));

        for (index, (start, hang)) in moments.into_iter().enumerate() {
            let mut add = |round: Round, fault| {
                self.add(acquisition, Phase::Holding, round.deferred_if(index > 0), vec![fault]);
            };
            add(First, hang);
            add(Second, for_a_while(failing.clone(), &start, LEADER_OUTAGE));
            if lock.has_rivals {
                add(First, for_a_while(cut.clone(), &start, LEADER_OUTAGE));
            }
        }
    }

    fn writes(&self) -> Vec<Write<'a>> {
        let mut attempts: BTreeMap<_, usize> = BTreeMap::new();
        let mut writes = Vec::new();
        for call in self.reference.calls.iter().filter(|it| it.is_write && resource(it).is_some()) {
            let count = attempts.entry((&call.client, resource(call))).or_default();
            if call.is_applied && *count < MAX_AIMED {
                writes.push(Write { call, earlier: *count });
            }
            *count += 1;
        }
        writes
    }

    fn add_write_faults(&mut self) {
        let mut kinds_seen = BTreeSet::new();
        let mut previous: Option<&CallRecord> = None;
        let set_up_end = self.fixture().map_or(0, |call| call.ended_micros);
        for write @ Write { call, .. } in &self.writes() {
            if call.ended_micros <= set_up_end {
                self.add_failing_write(write, Phase::Connecting, true);
                continue;
            }
            // A later write of the same kind probably comes from the same code.
            let is_first = kinds_seen.insert((&call.client, &call.method, resource(call)));
            if self.is_of_lock(call) {
                if is_first {
                    self.add_failing_write(write, Phase::Acquiring, true);
                }
                continue;
            }
            if self.is_controller(&call.client) {
                self.add_failing_write(write, Phase::Writing, !is_first);
            }
            match previous.replace(call) {
                Some(previous) if !self.is_controller(&call.client) => {
                    self.add_downtime(previous, call)
                }
                Some(previous)
                    if previous.client == call.client && self.is_service(&call.client) =>
                {
                    self.add_crash(previous, write, Second.deferred_if(!is_first));
                }
                _ => {}
            }
        }
    }

    fn add_failing_write(&mut self, write: &Write<'_>, phase: Phase, is_deferred: bool) {
        let mut add = |kind: Kind, round: Round| {
            // A test only stops if its own set-up fails.
            let round = if phase == Phase::Connecting { Third } else { round };
            self.add(write.call, phase, round, vec![aimed_at(kind, write)]);
        };
        add(Kind::LoseResponse { reset: true }, First.deferred_if(is_deferred));
        let late_millis = BRIEF.as_millis() as u64;
        add(Kind::HoldWrite { late_millis }, Second.deferred_if(is_deferred));
        add(Kind::Error { error: LeaderChanged }, Second.deferred_if(is_deferred));
        // These differ in how the library reads them, which is the same for each write.
        for error in [TooManyRequests, Unavailable, Timeout].into_iter().filter(|_| !is_deferred) {
            add(Kind::Error { error }, Second.deferred_if(error != Timeout));
        }
        let mut in_a_row = writes_from(Kind::Error { error: LeaderChanged }, write);
        in_a_row.count = Some(ERRORS_IN_A_ROW);
        self.add(
            write.call,
            phase,
            Second.deferred_if(is_deferred),
            vec![PlannedFault::from_the_start(in_a_row)],
        );
    }

    /// Adds a crash of a service between two of its writes.
    fn add_crash(&mut self, first: &CallRecord, second: &Write<'_>, round: Round) {
        let mut faults = vec![kill(&first.client, self.after(first), BRIEF)];
        // The second write would be done before the signal arrives, so it must wait for it.
        let gap = second.call.began_micros.saturating_sub(first.ended_micros);
        if Duration::from_micros(gap) < TRIGGER_DELAY {
            faults.insert(0, aimed_at(Kind::LoseRequest { reset: false }, second));
        }
        self.add(second.call, Phase::Writing, round, faults);
    }

    /// Adds plans in which a service is down while the command makes a write.
    fn add_downtime(&mut self, previous: &CallRecord, write: &CallRecord) {
        for service in self.services {
            self.plans.push(Plan {
                client: service.clone(),
                phase: Phase::Watching,
                resource: resource(write).map(str::to_owned),
                round: Second.deferred_if(!has_verb(write, Verb::Delete)),
                faults: vec![kill(service, self.after(previous), MIN_LONG)],
            });
        }
    }
}

/// Returns a fault for the client and the resource of `call`.
fn selecting(kind: Kind, call: &CallRecord, skip: usize) -> ClientFaultSpec {
    let mut spec = ClientFaultSpec::new(&call.client, kind);
    spec.prefix = resource(call).map(|resource| format!("{resource}/"));
    spec.skip = skip as u64;
    spec
}

fn for_a_while(mut spec: ClientFaultSpec, start: &Start, lasts: Duration) -> PlannedFault {
    spec.count = None;
    PlannedFault { start: start.clone(), fault: Fault::Client(spec), lasts: Some(lasts) }
}

fn aimed_at(kind: Kind, write: &Write<'_>) -> PlannedFault {
    PlannedFault::from_the_start(writes_from(kind, write))
}

fn writes_from(kind: Kind, write: &Write<'_>) -> ClientFaultSpec {
    let mut spec = selecting(kind, write.call, write.earlier);
    // The other faults select writes by default.
    if matches!(kind, Kind::Error { .. }) {
        spec.method = Some(CallSelector::Writes);
    }
    spec
}

fn kill(service: &str, start: Start, lasts: Duration) -> PlannedFault {
    let fault = ServiceFault { kind: ServiceFaultKind::Kill, service: service.to_owned() };
    PlannedFault { start, fault: Fault::Service(fault), lasts: Some(lasts) }
}
