//! Comparisons of the real cluster with the model. Each must come to hold after every step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::Value;

use super::client::{Client, Consistency, Writer};
use super::features::TlsMode;
use super::model::{Model, Phase, Process};
use super::network::Service;
use super::processes::{self, Running};
use super::step::{DELAY_MILLIS, Fault, LinkFault, Node, Nodes, Step};
use super::system::{GUEST_CERTIFICATE, ROOT_CERTIFICATE, System};
use crate::support::Kind;
use crate::support::wait::wait_at_most;

/// Time in which a put would succeed if the cluster had a quorum. It spans several heartbeats.
const REFUSED_PUT_TIMEOUT: Duration = Duration::from_millis(120);

/// Time in which a learner gets a put, in one attempt of a check.
const LEARNER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The command ends in time, and succeeds or is refused as predicted.
    Command,
    /// `/proc` shows each node in the predicted state, and nothing of a cluster that is down.
    Processes,
    /// Deleted files come back, stray segments are set aside, and the nodes answer again.
    Files,
    /// A harmless step restarts no node.
    Restarts,
    /// A connected quorum accepts a put, and each of its nodes gets it. Other nodes accept none.
    Service,
    /// No acknowledged write is lost.
    Durability,
    /// No message crosses a cut link, and delayed links are slow.
    Traffic,
    /// Each node accepts plain text and certificates as the mode and the revocations say.
    Tls,
    /// Each serving voter lets alice and anonymous clients write only if they have the right.
    Rights,
    /// The named client reaches each serving voter, unless it has a fault.
    NamedClient,
    /// A fork has the acknowledged writes and no faults, and keeps its own writes to itself.
    Fork,
    /// `chaos status` lists the predicted faults, with their links and nodes.
    Faults,
    /// The status shows the predicted members, and its health agrees with a put and a get.
    Status,
    /// The diagnosis predicts writes and names the faults. Its last remedy repairs the cluster.
    Diagnosis,
}

impl Check {
    /// The checks after a command. Those that use kvctl come last, because it repairs things.
    pub const ALL: [Check; 13] = [
        Check::Files,
        Check::Processes,
        Check::Service,
        Check::Durability,
        Check::Traffic,
        Check::Tls,
        Check::Rights,
        Check::NamedClient,
        Check::Restarts,
        Check::Fork,
        Check::Faults,
        Check::Status,
        Check::Diagnosis,
    ];

    /// True if a failure means that the model no longer describes the cluster.
    pub fn ends_the_run(self) -> bool {
        matches!(self, Check::Command | Check::Processes | Check::Service | Check::Durability)
    }
}

pub struct Checks<'a> {
    pub system: &'a System,
    pub model: &'a Model,
    pub writer: &'a Writer,
    pub step: &'a Step,
    pub baseline: Baseline,
}

/// Facts from just before a step.
pub struct Baseline {
    processes: Vec<Running>,
    acknowledged: BTreeSet<String>,
}

impl Baseline {
    pub fn take(system: &System, writer: &Writer) -> Baseline {
        Baseline { processes: processes::below(system.home()), acknowledged: writer.acknowledged() }
    }
}

/// Counters of one direction of a link.
#[derive(Clone, Copy, Default)]
struct Traffic {
    received: f64,
    deliveries: f64,
    delivery_seconds: f64,
}

pub fn ensure(condition: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(problem()) }
}

fn new_key() -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    format!("check/{}/", NUMBER.fetch_add(1, Ordering::Relaxed))
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Checks<'_> {
    pub fn attempt(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Processes if self.model.phase != Phase::Up => self.nothing_is_left(),
            _ if self.model.phase != Phase::Up => Ok(()),
            // kvctl would start a supervisor, which is the next step's job.
            Check::Faults | Check::Status | Check::Diagnosis if !self.model.has_supervisor => {
                Ok(())
            }
            Check::Command => Ok(()),
            Check::Processes => self.processes(),
            Check::Files => self.files(),
            Check::Service => self.service(),
            Check::Durability => self.durability(),
            Check::Traffic => self.traffic(),
            Check::Restarts => self.restarts(),
            Check::Tls => self.tls(),
            Check::Rights => self.rights(),
            Check::NamedClient => self.named_client(),
            Check::Fork => self.fork(),
            Check::Faults => self.faults(),
            Check::Status => self.status(),
            Check::Diagnosis => super::diagnosis::compare(self.system, self.model),
        }
    }

    fn nothing_is_left(&self) -> Result<(), String> {
        if self.model.phase == Phase::Missing {
            self.system.shell("kvctl down");
        }
        if let Some(left) = processes::below(self.system.home()).first() {
            return Err(format!("a process is left: {}", left.arguments.join(" ")));
        }
        let sockets = self.system.shell("find \"$KVRAFT_HOME\" -type s").out;
        ensure(sockets.is_empty(), || format!("sockets are left: {sockets}"))
    }

    fn processes(&self) -> Result<(), String> {
        let all = processes::below(self.system.home());
        let members = self.model.members();
        let pids = Vec::from_iter(members.iter().map(|it| processes::pid_of(&all, *it)));
        let states = processes::observe(&pids);
        for ((node, pid), state) in members.into_iter().zip(pids).zip(states) {
            let expected = self.model.process(node);
            if expected == Process::Unsteady {
                continue;
            }
            ensure(state == expected, || format!("node {node} is {state:?}, not {expected:?}"))?;
            let Some(pid) = pid else { continue };
            let limit = processes::memory_limit(pid);
            let expected = self.model.memory_limit(node);
            ensure(limit == expected, || format!("node {node} may use {limit:?} bytes"))?;
        }
        Ok(())
    }

    fn files(&self) -> Result<(), String> {
        let patterns = self.step.deleted_files(&self.model.setup);
        if patterns.is_empty() && !matches!(self.step, Step::DisturbFiles(..)) {
            return Ok(());
        }
        let listed = self.system.shell(&format!("cd \"$cluster\" && ls -d {}", patterns.join(" ")));
        ensure(listed.code == 0, || listed.err)?;
        let all = processes::below(self.system.home());
        for node in self.model.running() {
            let stray = self.system.home().join(format!("default/nodes/{node}/log/stray.seg"));
            ensure(!stray.exists(), || format!("node {node} keeps a stray segment"))?;
            let is_stale =
                processes::pid_of(&all, node).is_some_and(processes::holds_replaced_segment);
            ensure(!is_stale, || format!("node {node} still uses a replaced segment"))?;
            let answer = self.system.root.get(self.system.addresses[&node].metrics, "/metrics");
            answer.map_err(|error| format!("node {node} does not answer: {error}"))?;
        }
        Ok(())
    }

    fn restarts(&self) -> Result<(), String> {
        if !self.step.is_harmless() {
            return Ok(());
        }
        let all = processes::below(self.system.home());
        for node in self.model.running() {
            let before = processes::pid_of(&self.baseline.processes, node);
            ensure(processes::pid_of(&all, node) == before, || format!("node {node} restarted"))?;
        }
        Ok(())
    }

    /// Returns the voters that are certain to serve clients.
    fn serving_voters(&self) -> Nodes {
        match self.model.service() {
            Service::Whole(nodes) => self.model.voters_in(&nodes),
            _ => Nodes::new(),
        }
    }

    fn service(&self) -> Result<(), String> {
        let root = &self.system.root;
        let address = |node: &Node| self.system.addresses[node].client;
        let running = self.model.running();
        let serving = match self.model.service() {
            Service::Unknown => return Ok(()),
            Service::Partial => {
                let accepts = |node| root.put(address(node), &new_key()).is_ok();
                return ensure(running.iter().any(accepts), || "no node accepts a put".to_owned());
            }
            Service::Whole(nodes) => nodes,
            Service::None => Nodes::new(),
        };
        let key = new_key();
        for node in &self.model.voters_in(&serving) {
            let problem = |error| format!("node {node} of the quorum {serving:?} fails: {error}");
            root.put(address(node), &key).map_err(problem)?;
            // This read waits until the node has applied the put.
            let found = root.keys(address(node), &key, Consistency::Linearizable);
            ensure(!found.map_err(problem)?.is_empty(), || format!("node {node} lacks a put"))?;
        }
        for node in serving.intersection(&self.model.learners) {
            wait_at_most(LEARNER_TIMEOUT, || {
                let found = root.keys(address(node), &key, Consistency::Local);
                let has_put = found.as_ref().is_ok_and(|keys| !keys.is_empty());
                ensure(has_put, || format!("the learner {node} lacks a put: {found:?}"))
            })?;
        }
        for node in running.difference(&serving) {
            let put = root.put_within(address(node), &new_key(), REFUSED_PUT_TIMEOUT);
            ensure(put.is_err(), || format!("node {node} accepts a put without a quorum"))?;
            let found = root.keys(address(node), &key, Consistency::Local).unwrap_or_default();
            ensure(found.is_empty(), || format!("node {node} gets writes across a cut"))?;
        }
        Ok(())
    }

    fn durability(&self) -> Result<(), String> {
        let acknowledged = self.writer.acknowledged();
        for address in self.system.client_addresses(&self.serving_voters()) {
            let stored = self.system.root.keys(address, Writer::PREFIX, Consistency::Linearizable);
            let stored = stored.map_err(|error| format!("cannot read the keys: {error}"))?;
            let lost = acknowledged.difference(&stored).count();
            ensure(lost == 0, || format!("{lost} of {} writes are lost", acknowledged.len()))?;
        }
        Ok(())
    }

    /// Reads the counters of the links between running nodes.
    fn measure(&self) -> Result<BTreeMap<(Node, Node), Traffic>, String> {
        let running = self.model.running();
        let mut links = BTreeMap::<_, Traffic>::new();
        for node in &running {
            let text = self.system.root.get(self.system.addresses[node].metrics, "/metrics");
            let text = text.map_err(|error| format!("node {node} has no metrics: {error}"))?;
            for peer in &running {
                let counter = |name: &str| {
                    let series = format!("kvraft_peer_{name}{{peer=\"{peer}\"}} ");
                    let value = text.lines().find_map(|line| line.strip_prefix(&series));
                    value.map_or(0.0, |value| value.parse().unwrap())
                };
                links.entry((*peer, *node)).or_default().received =
                    counter("received_messages_total");
                let outgoing = links.entry((*node, *peer)).or_default();
                outgoing.deliveries = counter("delivery_duration_seconds_count");
                outgoing.delivery_seconds = counter("delivery_duration_seconds_sum");
            }
        }
        Ok(links)
    }

    fn traffic(&self) -> Result<(), String> {
        let has_link_faults = self.model.faults.iter().any(|it| matches!(it, Fault::Links(_)));
        // etcd has other counters. The check of the service shows whether its links are cut.
        if !has_link_faults || self.model.setup.kind == Kind::Etcd {
            return Ok(());
        }
        let before = self.measure()?;
        for address in self.system.client_addresses(&self.model.running()) {
            let _ = self.system.root.put_within(address, &new_key(), REFUSED_PUT_TIMEOUT);
        }
        let delays = self.model.faults.iter().filter(|it| **it == Fault::Links(LinkFault::Delay));
        let delay_seconds = (delays.count() as u64 * DELAY_MILLIS) as f64 / 1000.0;
        for ((from, to), after) in self.measure()? {
            let before = before[&(from, to)];
            let received = after.received - before.received;
            ensure(received == 0.0 || !self.model.is_cut(from, to), || {
                format!("{received} messages crossed the cut link from {from} to {to}")
            })?;
            let deliveries = after.deliveries - before.deliveries;
            let seconds = after.delivery_seconds - before.delivery_seconds;
            ensure(seconds >= 0.9 * deliveries * delay_seconds, || {
                format!("{deliveries} messages from {from} to {to} took only {seconds} s in all")
            })?;
        }
        Ok(())
    }

    fn tls(&self) -> Result<(), String> {
        let features = self.model.features;
        if features.tls == TlsMode::Off {
            return Ok(());
        }
        let mut clients = vec![
            ("plain text", Client::default(), features.tls != TlsMode::Require),
            ("root", self.system.client_with_certificate(ROOT_CERTIFICATE), true),
        ];
        if let Some(is_trusted) = features.is_guest_trusted {
            let guest = self.system.client_with_certificate(GUEST_CERTIFICATE);
            clients.push(("the guest", guest, is_trusted));
        }
        for (name, client, is_accepted) in clients {
            for node in self.model.running() {
                let answer = client.get(self.system.addresses[&node].client, "/version");
                ensure(answer.is_ok() == is_accepted, || {
                    format!("node {node} answers {name} with {answer:?}")
                })?;
            }
        }
        Ok(())
    }

    fn rights(&self) -> Result<(), String> {
        let features = self.model.features;
        // Otherwise, the other checks are anonymous themselves.
        if !features.needs_login {
            return Ok(());
        }
        for node in self.serving_voters() {
            let expect = |client: &Client, expected: &str| {
                let put = client.put(self.system.addresses[&node].client, &new_key());
                let answer = put.map_or_else(|error| error.to_string(), |()| "success".to_owned());
                ensure(answer.contains(expected), || {
                    format!("node {node} gives {:?} `{answer}`, not `{expected}`", client.user)
                })
            };
            let to_alice = if features.alice_has_role { "success" } else { "permission denied" };
            expect(&self.system.alice, to_alice)?;
            if features.tls != TlsMode::Require {
                expect(&Client::default(), "user name is empty")?;
            }
        }
        Ok(())
    }

    fn named_client(&self) -> Result<(), String> {
        if !self.model.features.has_named_client {
            return Ok(());
        }
        for node in self.serving_voters() {
            let relay = self.system.relays[&node];
            if self.model.features.has_client_fault {
                let put = self.system.root.put_within(relay, &new_key(), REFUSED_PUT_TIMEOUT);
                ensure(put.is_err(), || format!("a put reaches node {node} despite the fault"))?;
            } else {
                let put = self.system.root.put(relay, &new_key());
                put.map_err(|error| format!("the relay to node {node} fails: {error}"))?;
            }
        }
        Ok(())
    }

    fn fork(&self) -> Result<(), String> {
        if !self.model.features.has_fork {
            return Ok(());
        }
        let key = new_key();
        let twin = "kvctl --name twin";
        let used = self.system.shell(&format!("{twin} put {key} value && {twin} scan -o name"));
        ensure(used.code == 0, || used.err)?;
        let stored = used.out.lines().map(str::to_owned).collect();
        let lost = self.baseline.acknowledged.difference(&stored).count();
        ensure(lost == 0, || format!("the fork lacks {lost} writes"))?;
        let faults = self.system.shell(&format!("{twin} chaos status -o name"));
        ensure(faults.code == 0 && faults.out.is_empty(), || format!("its faults: {faults:?}"))?;
        for address in self.system.client_addresses(&self.serving_voters()) {
            let found = self.system.root.keys(address, &key, Consistency::Linearizable);
            let found = found.map_err(|error| format!("cannot read the keys: {error}"))?;
            ensure(found.is_empty(), || "the original has a write of the fork".to_owned())?;
        }
        Ok(())
    }

    fn faults(&self) -> Result<(), String> {
        let status = self.system.json("chaos status")?;
        let of_client = items(&status["client_faults"]).filter(|it| it["ended_millis"].is_null());
        ensure(of_client.count() == usize::from(self.model.features.has_client_fault), || {
            format!("the named client has the faults {}", status["client_faults"])
        })?;
        let listed: Vec<_> = items(&status["faults"]).collect();
        let expected = &self.model.faults;
        ensure(listed.len() == expected.len(), || {
            format!("{} faults are listed, but these are active: {expected:?}", listed.len())
        })?;
        let members = self.model.members();
        let pairs = members.iter().flat_map(|from| members.iter().map(move |to| (*from, *to)));
        for (listed, fault) in listed.into_iter().zip(expected) {
            let is_everywhere = matches!(fault, Fault::Links(LinkFault::Delay | LinkFault::Loss));
            let is_affected = |(from, to): &(Node, Node)| {
                from != to && (is_everywhere || self.model.cuts(fault, *from, *to))
            };
            let links: BTreeSet<_> = serde_json::from_value(listed["links"].clone()).unwrap();
            ensure(links == pairs.clone().filter(is_affected).collect(), || {
                format!("`{fault}` is listed with the links {links:?}")
            })?;
            let nodes: Nodes = items(&listed["nodes"]).filter_map(Value::as_u64).collect();
            ensure(!matches!(fault, Fault::Nodes(_, expected) if *expected != nodes), || {
                format!("`{fault}` is listed with the nodes {nodes:?}")
            })?;
        }
        Ok(())
    }

    fn status(&self) -> Result<(), String> {
        let status = self.system.json("status")?;
        let state = |node: &Value| (node["node"].as_u64().unwrap(), node["state"].clone());
        let states: BTreeMap<Node, Value> = items(&status["nodes"]).map(state).collect();
        ensure(states.keys().eq(&self.model.members()), || format!("the nodes are {states:?}"))?;
        for (node, state) in states {
            let expected = match self.model.process(node) {
                Process::Running | Process::Slowed => "running",
                Process::Paused => "paused",
                Process::Absent => "stopped",
                Process::Unsteady => continue,
            };
            ensure(state == expected, || format!("node {node} is shown as {state}"))?;
        }
        let health = status["health"].as_str().unwrap_or_default();
        let problem = || format!("the health is `{health}`: {}", status["problems"]);
        match self.model.service() {
            Service::Unknown => return Ok(()),
            Service::None => return ensure(health == "not-ready", problem),
            Service::Whole(_) if self.model.is_healthy() => ensure(health == "ready", problem)?,
            Service::Whole(_) | Service::Partial => ensure(health != "not-ready", problem)?,
        }
        if !self.model.learners.is_empty() || matches!(self.step, Step::Promote(_)) {
            let list = self.system.json("member list")?;
            let learners = items(&list["members"]).filter(|it| it["role"] == "learner");
            let learners: Nodes = learners.filter_map(|it| it["node"].as_u64()).collect();
            ensure(learners == self.model.learners, || format!("the learners are {learners:?}"))?;
        }
        let key = new_key();
        let used = self.system.shell(&format!("kvctl put {key} value && kvctl get {key}"));
        ensure(used.out.trim_end().ends_with("value"), || format!("{}; {}", problem(), used.err))
    }
}
