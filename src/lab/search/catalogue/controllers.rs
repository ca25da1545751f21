//! Plans for controllers of Kubernetes.
//!
//! Each fault selects one resource, so the API server's housekeeping continues. A watch gets faults
//! if a controller has cached its resource, and a write if a controller has made it. The
//! controllers are the services. Without services, they must be inside the command.
//!
//! Faults of watches and calls are in place from the start, and find their moment by counting. So
//! they do not depend on how fast a controller starts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{BRIEF, MIN_LONG, TRIGGER_DELAY, UNTIL_THE_END};
use crate::kubernetes::record::KubernetesRecord;
use crate::kubernetes::resource::Resource;
use crate::phases::Phase;
use crate::plan::{Fault, Form, Plan, PlannedFault, Start, Variant};
use crate::record::RunRecord;
use kvraft_chaos::client::{ClientFaultKind as Kind, ClientFaultSpec, Method, TransientError};
use kvraft_control::call_record::CallRecord;
use kvraft_kube_apiserver::CLIENT;
use kvraft_kube_apiserver::audit::Verb;
use kvraft_scenario::program::{CallCondition, ServiceFault, ServiceFaultKind};

/// The API server makes every write with this method.
const WRITE: Method = Method::Txn;

/// Lag of every event. It outlasts a reconciliation, but adds little to a test's time.
const SHORT_LAG: Duration = Duration::from_secs(1);

/// Lag of one event that outlasts the five seconds for which controllers commonly wait for their
/// own write.
const LONG_LAG: Duration = Duration::from_secs(6);

/// Number of events, and of writes, that get faults of their own in each resource.
const MAX_AIMED: usize = 8;

pub fn plans(reference: &RunRecord, seen: &KubernetesRecord, services: &[String]) -> Vec<Plan> {
    let mut builder = Builder { reference, seen, services, plans: Vec::new() };
    let changed = reference.changes.iter().filter_map(|change| Resource::of_key(&change.key));
    for resource in BTreeSet::from_iter(changed) {
        let mut readers =
            seen.requests.iter().filter(|it| it.uses_cache && resource.is(&it.target));
        if let Some(reader) = readers.find(|request| builder.is_controller(&request.user)) {
            builder.add_watch_faults(&reader.user, &resource);
        }
    }
    builder.add_write_faults();
    builder.plans
}

struct Builder<'a> {
    reference: &'a RunRecord,
    seen: &'a KubernetesRecord,
    services: &'a [String],
    plans: Vec<Plan>,
}

/// Write that has changed an object in the run without faults.
struct Write<'a> {
    call: &'a CallRecord,
    resource: Resource,
    user: &'a str,
    verb: &'a Verb,
    /// Number of earlier attempts to write this resource, and of those to write any.
    earlier_in_resource: usize,
    earlier: usize,
}

impl<'a> Builder<'a> {
    fn is_controller(&self, user: &str) -> bool {
        self.services.is_empty() || self.is_service(user)
    }

    fn is_service(&self, user: &str) -> bool {
        self.services.iter().any(|service| service == user)
    }

    fn add_watch_faults(&mut self, user: &str, resource: &Resource) {
        let calls = self.reference.calls.iter();
        let events =
            calls.filter(|call| call.method == Method::WatchEvents && resource.concerns(call));
        let revisions = BTreeSet::from_iter(events.map(|call| call.revision));
        if revisions.is_empty() {
            return;
        }
        let mut add = |variant: Variant, spec: ClientFaultSpec| {
            let lasts = spec.count.is_none().then_some(UNTIL_THE_END);
            let fault = PlannedFault { lasts, ..from_the_start(spec) };
            self.plans.push(plan(user, Phase::Watching, resource, variant, vec![fault]));
        };
        let lag = |time: Duration| Kind::LagWatch { millis: time.as_millis() as u64 };
        // A steady lag opens every window between a write and its event in a single run.
        for time in [SHORT_LAG, MIN_LONG] {
            let mut spec = selecting(lag(time), resource, 0);
            spec.count = None;
            add(Form::Endless.deferred_if(time != SHORT_LAG), spec);
        }
        // An update that is missed comes again with the next list, but a deletion leaves no trace.
        let deletions = self.reference.changes.iter().filter(|change| change.is_delete);
        let deletions = deletions.filter(|change| revisions.contains(&change.revision)).count();
        for skip in 0..deletions.min(MAX_AIMED) {
            let mut spec = selecting(Kind::CompactWatch, resource, skip);
            spec.only_deletions = true;
            add(Form::Deletion.deferred_if(skip > 0), spec);
        }
        for skip in 0..revisions.len().min(MAX_AIMED) {
            add(Form::Long.first(), selecting(lag(MIN_LONG), resource, skip));
            add(Form::Long.deferred_if(true), selecting(lag(LONG_LAG), resource, skip));
            add(Form::Once.first(), selecting(Kind::CompactWatch, resource, skip));
        }
    }

    fn writes(&self) -> Vec<Write<'a>> {
        let mut attempts: BTreeMap<Resource, usize> = BTreeMap::new();
        let mut writes = Vec::new();
        let calls = self.reference.calls.iter().filter(|call| call.method == WRITE);
        for (earlier, call) in calls.enumerate() {
            let Some(resource) = call.keys.first().and_then(|key| Resource::of_key(key)) else {
                continue;
            };
            let count = attempts.entry(resource.clone()).or_default();
            let earlier_in_resource = *count;
            *count += 1;
            if call.is_applied
                && earlier_in_resource < MAX_AIMED
                && let Some(request) = self.seen.request_of(call)
            {
                let user = request.user.as_str();
                let verb = &request.verb;
                writes.push(Write { call, resource, user, verb, earlier_in_resource, earlier });
            }
        }
        writes
    }

    fn add_write_faults(&mut self) {
        let writes = self.writes();
        let mut kinds_seen = BTreeSet::new();
        for (index, write) in writes.iter().enumerate() {
            let previous = index.checked_sub(1).map(|it| &writes[it]);
            if !self.is_controller(write.user) {
                previous.iter().for_each(|previous| self.add_downtime(previous, write));
                continue;
            }
            // A later write of the same kind probably comes from the same code.
            let is_first = kinds_seen.insert((write.user, write.verb, &write.resource));
            let variant = |form: Form| form.deferred_if(!is_first);
            let of_lost_response =
                if *write.verb == Verb::Create { Form::Creation } else { Form::Reset };
            let late_millis = BRIEF.as_millis() as u64;
            for (kind, form) in [
                (Kind::LoseResponse { reset: true }, of_lost_response),
                (Kind::Error { error: TransientError::LeaderChanged }, Form::Once),
                (Kind::HoldWrite { late_millis }, Form::Unanswered),
            ] {
                self.add_for(write, variant(form), vec![aimed_at(kind, write)]);
            }
            if let Some(previous) = previous.filter(|it| it.user == write.user) {
                self.add_crash(previous, write, variant(Form::Brief));
            }
        }
    }

    /// Adds a crash of a service between two of its writes.
    fn add_crash(&mut self, first: &Write<'_>, second: &Write<'_>, variant: Variant) {
        if !self.is_service(second.user) {
            return;
        }
        let mut faults = vec![kill_after(first, second.user, BRIEF)];
        // The second write would be done before the signal arrives, so it must wait for it.
        let gap = second.call.began_micros.saturating_sub(first.call.ended_micros);
        if Duration::from_micros(gap) < TRIGGER_DELAY {
            faults.insert(0, aimed_at(Kind::LoseRequest { reset: false }, second));
        }
        self.add_for(second, variant, faults);
    }

    /// Adds plans in which a service is down while the command makes a write.
    fn add_downtime(&mut self, previous: &Write<'_>, write: &Write<'_>) {
        let variant = Form::Long.deferred_if(*write.verb != Verb::Delete);
        for service in self.services {
            let faults = vec![kill_after(previous, service, MIN_LONG)];
            self.plans.push(plan(service, Phase::Watching, &write.resource, variant, faults));
        }
    }

    fn add_for(&mut self, write: &Write<'_>, variant: Variant, faults: Vec<PlannedFault>) {
        self.plans.push(plan(write.user, Phase::Writing, &write.resource, variant, faults));
    }
}

fn plan(
    user: &str,
    phase: Phase,
    resource: &Resource,
    variant: Variant,
    faults: Vec<PlannedFault>,
) -> Plan {
    Plan { client: user.to_owned(), phase, resource: Some(resource.to_string()), variant, faults }
}

fn selecting(kind: Kind, resource: &Resource, skip: usize) -> ClientFaultSpec {
    let mut spec = ClientFaultSpec::new(CLIENT, kind);
    spec.prefix = Some(resource.prefix.clone());
    spec.skip = skip as u64;
    spec
}

fn from_the_start(spec: ClientFaultSpec) -> PlannedFault {
    PlannedFault { start: Start::default(), fault: Fault::Client(spec), lasts: None }
}

fn aimed_at(kind: Kind, write: &Write<'_>) -> PlannedFault {
    let mut spec = selecting(kind, &write.resource, write.earlier_in_resource);
    spec.method = Some(WRITE.to_string());
    from_the_start(spec)
}

fn kill_after(write: &Write<'_>, service: &str, lasts: Duration) -> PlannedFault {
    let count = write.earlier as u64 + 1;
    let calls = CallCondition { count, method: Some(WRITE), client: CLIENT.to_owned() };
    let fault = ServiceFault { kind: ServiceFaultKind::Kill, service: service.to_owned() };
    let start = Start { calls: Some(calls), ..Start::default() };
    PlannedFault { start, fault: Fault::Service(fault), lasts: Some(lasts) }
}
