//! Generates correct histories of any size from a seed, to test the checker.
//!
//! Clients send their requests to a single copy of the data. Each operation takes effect at one
//! moment between its call and its return, both drawn at random, so the history is linearizable by
//! construction. Some outcomes stay unknown. These operations take effect like others, much later
//! or never, and their client continues as a new process.

mod reference_store;

use std::collections::BTreeMap;

use serde_json::json;

use self::reference_store::ReferenceStore;
use super::history::{Event, Type};
use kvraft_types::Random;

/// Options of the generator.
#[derive(Clone, Debug)]
pub struct GeneratorOptions {
    pub seed: u64,
    pub operations: u64,
    pub clients: u64,
    pub keys: u64,
    /// Percentage of operations with an unknown outcome.
    pub unknown_percent: u64,
    /// Percentage of appends. Half of the other operations are reads.
    pub append_percent: u64,
    /// Adds the store's revision to the responses.
    pub revisions: bool,
    /// Includes transactions, leases, locks and watches.
    pub everything: bool,
}

impl Default for GeneratorOptions {
    fn default() -> GeneratorOptions {
        GeneratorOptions {
            seed: 0,
            operations: 1_000,
            clients: 10,
            keys: 1,
            unknown_percent: 5,
            append_percent: 5,
            revisions: false,
            everything: false,
        }
    }
}

/// Maximum delay in nanoseconds with which the store ends a lease.
const MAX_EXPIRY_DELAY: u64 = 1_000_000;

/// Next event of a client or of the store.
enum GeneratorEvent {
    Begin(usize),
    Effect { event: Event, ends: Option<(u64, usize)> },
    End { event: Event, client: usize },
}

struct HistoryGenerator {
    plan: GeneratorOptions,
    /// Approximate duration of each step in nanoseconds. It is longer with leases, which live for
    /// milliseconds.
    unit: u64,
    random: Random,
    /// Future events, ordered by time and then by the order in which they were planned.
    queue: BTreeMap<(u64, u64), GeneratorEvent>,
    planned: u64,
    begun: u64,
    /// Process number of each client.
    processes: Vec<u64>,
    store: ReferenceStore,
    /// Number of leases that each client has requested.
    leases: Vec<u64>,
    events: Vec<Event>,
}

/// Generates a history.
pub fn generate(plan: &GeneratorOptions) -> Vec<Event> {
    let mut generator = HistoryGenerator {
        unit: if plan.everything { 1_000_000 } else { 1_000 },
        random: Random::from_seed(plan.seed),
        queue: BTreeMap::new(),
        planned: 0,
        begun: 0,
        processes: (0..plan.clients).collect(),
        store: ReferenceStore::new(),
        leases: vec![0; plan.clients as usize],
        events: Vec::new(),
        plan: plan.clone(),
    };
    for client in 0..generator.processes.len() {
        let at = generator.random.below(generator.unit);
        generator.schedule(at, GeneratorEvent::Begin(client));
    }
    while let Some(((now, _), next)) = generator.queue.pop_first() {
        match next {
            GeneratorEvent::Begin(client) => generator.begin(now, client),
            GeneratorEvent::Effect { mut event, ends } => {
                generator.effect(now, &mut event);
                if let Some((at, client)) = ends {
                    generator.schedule(at, GeneratorEvent::End { event, client });
                }
            }
            GeneratorEvent::End { event, client } => generator.end(now, event, client),
        }
    }
    generator.events
}

impl HistoryGenerator {
    fn schedule(&mut self, at: u64, next: GeneratorEvent) {
        self.queue.insert((at, self.planned), next);
        self.planned += 1;
    }

    fn begin(&mut self, now: u64, client: usize) {
        if self.begun == self.plan.operations {
            return;
        }
        self.begun += 1;
        let event = self.draw(now, client);
        self.events.push(event.clone());
        let effect = now + 1 + self.random.below(self.unit);
        let end = effect + 1 + self.random.below(self.unit);
        if self.random.below(100) >= self.plan.unknown_percent {
            return self
                .schedule(effect, GeneratorEvent::Effect { event, ends: Some((end, client)) });
        }
        let info = Event { kind: Type::Info, ..event.clone() };
        self.schedule(end, GeneratorEvent::End { event: info, client });
        match self.random.below(3) {
            0 => self.schedule(effect, GeneratorEvent::Effect { event, ends: None }),
            1 => {
                let late = end + self.random.below(100 * self.unit);
                self.schedule(late, GeneratorEvent::Effect { event, ends: None });
            }
            _ => {}
        }
    }

    /// Draws a client's next operation.
    fn draw(&mut self, now: u64, client: usize) -> Event {
        let key = format!("k{}", self.random.below(self.plan.keys));
        let fresh = format!("v{};", self.begun);
        let mut event = Event {
            process: self.processes[client],
            kind: Type::Invoke,
            f: String::new(),
            key: Some(key.clone()),
            value: None,
            lease: None,
            time: Some(now),
            node: Some(1 + client as u64 % 5),
            rev: None,
            error: None,
        };
        if self.plan.everything && self.random.below(2) == 0 {
            self.draw_more(&mut event, client);
            return event;
        }
        let (f, value) = match self.random.below(100) {
            x if x < self.plan.append_percent => ("append", Some(json!(fresh))),
            _ => match self.random.below(20) {
                0..10 => ("read", None),
                10..16 => ("write", Some(json!(fresh))),
                16..19 => ("cas", Some(json!([self.store.value(&key), fresh]))),
                _ => ("delete", None),
            },
        };
        (event.f, event.value) = (f.to_owned(), value);
        event
    }

    /// Draws an operation with a transaction, a lease, a lock or a watch.
    fn draw_more(&mut self, event: &mut Event, client: usize) {
        let key = event.key.clone().unwrap_or_default();
        let other = format!("k{}", self.random.below(self.plan.keys));
        let fresh = format!("v{};", self.begun);
        // Each client has one lease at a time, and sometimes requests a new one.
        let draw = self.random.below(12);
        self.leases[client] += u64::from(draw < 2);
        let lease = format!("l{client}-{}", self.leases[client]);
        let (f, about, value) = match draw {
            0 | 1 => ("lease", lease, json!(["grant", 1 + self.random.below(20)])),
            2 => ("lease", lease, json!(["keep-alive"])),
            3 => ("lease", lease, json!(["revoke"])),
            4 => {
                event.lease = Some(lease);
                ("write", key, json!(fresh))
            }
            5 => {
                event.lease = Some(lease.clone());
                ("lock", "door".to_owned(), json!(["acquire", lease]))
            }
            6 => ("lock", "door".to_owned(), json!(["release", lease])),
            7 | 8 => {
                let from = 2 + self.random.below(self.store.revision());
                let prefix = self.random.below(2) == 0;
                let about = if prefix { "k".to_owned() } else { key };
                ("watch", about, json!({ "from": from, "prefix": prefix }))
            }
            _ => {
                let mut steps = vec![json!(["read", other]), json!(["write", key, fresh])];
                match self.random.below(3) {
                    0 => steps.insert(0, json!(["check", key, self.store.value(&key)])),
                    1 => steps.push(json!(["append", other, fresh])),
                    _ => steps.push(json!(["delete", other])),
                }
                (event.key, event.f, event.value) = (None, "txn".to_owned(), Some(steps.into()));
                return;
            }
        };
        (event.key, event.f, event.value) = (Some(about), f.to_owned(), Some(value));
    }

    /// Performs the operation on the store and turns its event into the response.
    fn effect(&mut self, now: u64, event: &mut Event) {
        if self.plan.everything {
            // Real stores end leases a little late, too.
            self.store.expire(now.saturating_sub(self.random.below(MAX_EXPIRY_DELAY)));
        }
        self.store.apply(now, event);
        if self.plan.revisions && event.kind == Type::Ok {
            event.rev = Some(self.store.revision());
        }
    }

    fn end(&mut self, now: u64, event: Event, client: usize) {
        if event.kind == Type::Info {
            self.processes[client] = self.planned + self.plan.clients;
        }
        self.events.push(Event { time: Some(now), ..event });
        let pause = self.random.below(self.unit / 2);
        self.schedule(now + 1 + pause, GeneratorEvent::Begin(client));
    }
}
