//! Comparisons of the real cluster with the model. Each must come to hold after every step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::Value;

use super::client::{self, Consistency, Writer};
use super::model::{Model, Phase, Process};
use super::network::Service;
use super::processes;
use super::step::{DELAY_MILLIS, Fault, LinkFault, Node, Nodes, Step};
use super::system::System;
use crate::support::Kind;

/// Time in which a put would succeed if the cluster had a quorum. It spans several heartbeats.
const REFUSED_PUT_TIMEOUT: Duration = Duration::from_millis(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The command ends in time, and succeeds or is refused as predicted.
    Command,
    /// `/proc` shows each node in the predicted state, and nothing of a cluster that is down.
    Processes,
    /// Deleted files come back, and the nodes answer again.
    Files,
    /// A connected quorum accepts a put, and each of its nodes gets it. Other nodes accept none.
    Service,
    /// No acknowledged write is lost.
    Durability,
    /// No message crosses a cut link, and delayed links are slow.
    Traffic,
    /// `chaos status` lists the predicted faults, with their links and nodes.
    Faults,
    /// The status shows the predicted nodes, and its health agrees with a put and a get.
    Status,
}

impl Check {
    /// The checks after a command. Those that use kvctl come last, because it repairs things.
    pub const ALL: [Check; 7] = [
        Check::Files,
        Check::Processes,
        Check::Service,
        Check::Durability,
        Check::Traffic,
        Check::Faults,
        Check::Status,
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
}

/// Counters of one direction of a link.
#[derive(Clone, Copy, Default)]
struct Traffic {
    received: f64,
    deliveries: f64,
    delivery_seconds: f64,
}

fn ensure(condition: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(problem()) }
}

fn new_key() -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    format!("check/{}/", NUMBER.fetch_add(1, Ordering::Relaxed))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Checks<'_> {
    pub fn attempt(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Processes if self.model.phase != Phase::Up => self.nothing_is_left(),
            _ if self.model.phase != Phase::Up => Ok(()),
            // kvctl would start a supervisor, which is the next step's job.
            Check::Faults | Check::Status if !self.model.has_supervisor => Ok(()),
            Check::Command => Ok(()),
            Check::Processes => self.processes(),
            Check::Files => self.files(),
            Check::Service => self.service(),
            Check::Durability => self.durability(),
            Check::Traffic => self.traffic(),
            Check::Faults => self.faults(),
            Check::Status => self.status(),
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
        if patterns.is_empty() {
            return Ok(());
        }
        let listed = self.system.shell(&format!("cd \"$cluster\" && ls -d {}", patterns.join(" ")));
        ensure(listed.code == 0, || listed.err)?;
        for node in self.model.running() {
            let answer = client::metrics(self.system.addresses[&node].metrics);
            answer.map_err(|error| format!("node {node} does not answer: {error}"))?;
        }
        Ok(())
    }

    fn service(&self) -> Result<(), String> {
        let address = |node: &Node| self.system.addresses[node].client;
        let running = self.model.running();
        let serving = match self.model.service() {
            Service::Unknown => return Ok(()),
            Service::Partial => {
                let accepts = |node| client::put(address(node), &new_key()).is_ok();
                return ensure(running.iter().any(accepts), || "no node accepts a put".to_owned());
            }
            Service::Whole(nodes) => nodes,
            Service::None => Nodes::new(),
        };
        let key = new_key();
        for node in &serving {
            let problem = |error| format!("node {node} of the quorum {serving:?} fails: {error}");
            client::put(address(node), &key).map_err(problem)?;
            // This read waits until the node has applied the put.
            let found = client::keys(address(node), &key, Consistency::Linearizable);
            ensure(!found.map_err(problem)?.is_empty(), || format!("node {node} lacks a put"))?;
        }
        for node in running.difference(&serving) {
            let put = client::put_within(address(node), &new_key(), REFUSED_PUT_TIMEOUT);
            ensure(put.is_err(), || format!("node {node} accepts a put without a quorum"))?;
            let found = client::keys(address(node), &key, Consistency::Local).unwrap_or_default();
            ensure(found.is_empty(), || format!("node {node} gets writes across a cut"))?;
        }
        Ok(())
    }

    fn durability(&self) -> Result<(), String> {
        let Service::Whole(serving) = self.model.service() else { return Ok(()) };
        let acknowledged = self.writer.acknowledged();
        for address in self.system.client_addresses(&serving) {
            let stored = client::keys(address, Writer::PREFIX, Consistency::Linearizable);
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
            let text = client::metrics(self.system.addresses[node].metrics);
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
            let _ = client::put_within(address, &new_key(), REFUSED_PUT_TIMEOUT);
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

    fn faults(&self) -> Result<(), String> {
        let status = self.system.json("chaos status")?;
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
        let key = new_key();
        let used = self.system.shell(&format!("kvctl put {key} value && kvctl get {key}"));
        ensure(used.out.trim_end().ends_with("value"), || format!("{}; {}", problem(), used.err))
    }
}
