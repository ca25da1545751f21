//! Connection between the steps of a scenario and the program under test.
//!
//! The steps wait for the program's calls and writes, and inject faults into its services.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use tokio::time::Instant;

use kvraft_chaos::client::Method;
use kvraft_chaos::scenario::program::{CallCondition, ServiceFault, ServiceFaultKind};
use kvraft_chaos::scenario::{Diagnostic, Scenario};
use kvraft_control::call_record::CallRecord;
use kvraft_host::process::Notifier;

/// Fault of a service, and its end.
pub type ActiveServiceFault = (ServiceFaultKind, Instant);

pub struct ProgramLink {
    calls: RefCell<CallCounts>,
    /// Number of revisions that any client has written.
    pub revisions: Cell<u64>,
    services: RefCell<BTreeMap<String, Option<ActiveServiceFault>>>,
    /// Signals that the fault of a service has begun or was healed, or that a service has exited.
    pub changes: Notifier,
}

/// Reader of the relay's recording, while that grows.
struct CallCounts {
    path: PathBuf,
    file: Option<BufReader<File>>,
    /// Beginning of a line whose end has not been written yet.
    line: Vec<u8>,
    is_relevant: fn(&CallRecord) -> bool,
    /// Successful calls by client and method.
    counts: BTreeMap<(String, Method), u64>,
    writers: BTreeSet<String>,
}

impl CallCounts {
    fn update(&mut self) {
        if self.file.is_none() {
            self.file = File::open(&self.path).ok().map(BufReader::new);
        }
        let Some(file) = &mut self.file else { return };
        while file.read_until(b'\n', &mut self.line).is_ok() && self.line.ends_with(b"\n") {
            if let Ok(call) = serde_json::from_slice::<CallRecord>(&self.line)
                && is_successful(&call)
                && (self.is_relevant)(&call)
            {
                self.writers.extend(call.is_write.then(|| call.client.clone()));
                *self.counts.entry((call.client, call.method)).or_default() += 1;
            }
            self.line.clear();
        }
    }
}

/// Returns true if the client has received a result.
pub fn is_successful(call: &CallRecord) -> bool {
    call.error.is_none() && !call.is_lost
}

impl ProgramLink {
    /// `calls_file` is the relay's recording, of which only the relevant calls count.
    pub fn new(
        calls_file: PathBuf,
        is_relevant: fn(&CallRecord) -> bool,
        services: impl Iterator<Item = String>,
    ) -> ProgramLink {
        let counts = CallCounts {
            path: calls_file,
            file: None,
            line: Vec::new(),
            is_relevant,
            counts: BTreeMap::new(),
            writers: BTreeSet::new(),
        };
        ProgramLink {
            calls: RefCell::new(counts),
            revisions: Cell::new(0),
            services: RefCell::new(services.map(|name| (name, None)).collect()),
            changes: Notifier::default(),
        }
    }

    /// Returns the number of calls so far that count for `condition`.
    pub fn count(&self, condition: &CallCondition) -> u64 {
        let mut calls = self.calls.borrow_mut();
        calls.update();
        let is_counted = |(client, method): &(String, Method)| {
            *client == condition.client
                && condition.method.as_ref().is_none_or(|it| it.is_synonym_of(method))
        };
        calls.counts.iter().filter(|(key, _)| is_counted(key)).map(|(_, count)| count).sum()
    }

    /// Returns true if `client` has made a successful write.
    pub fn has_written(&self, client: &str) -> bool {
        let mut calls = self.calls.borrow_mut();
        calls.update();
        calls.writers.contains(client)
    }

    /// Begins a fault. Returns false if the service has another one, or does not exist.
    pub fn inject(&self, fault: &ServiceFault, until: Instant) -> bool {
        if self.fault_of(&fault.service).is_some() {
            return false;
        }
        let mut services = self.services.borrow_mut();
        let Some(slot) = services.get_mut(&fault.service) else { return false };
        *slot = Some((fault.kind, until));
        self.changes.notify();
        true
    }

    pub fn heal(&self) {
        self.services.borrow_mut().values_mut().for_each(|fault| *fault = None);
        self.changes.notify();
    }

    pub fn fault_of(&self, service: &str) -> Option<ActiveServiceFault> {
        let fault = self.services.borrow().get(service).copied().flatten();
        fault.filter(|(_, until)| *until > Instant::now())
    }
}

/// Returns an error for each step that needs a program, for an experiment that has none.
pub fn check_without_program(scenario: &Scenario) -> Vec<Diagnostic> {
    let refusal = |at| {
        Diagnostic::new(at, "this step refers to the calls or services of your own program")
            .help("run it with that program: kvctl chaos test --scenario FILE -- COMMAND")
    };
    let steps = scenario.steps.iter().filter(|step| step.needs_program());
    steps.map(|step| refusal(step.at.clone())).collect()
}
