//! Metrics of the supervisor.
//!
//! Every series exists from the start. Those of a node exist as soon as the supervisor knows the
//! node. The exceptions end in `_info`: their labels hold the words that the dashboards show.

use std::collections::BTreeMap;
use std::fmt::Display;

use prometheus::{IntCounter, IntCounterVec};

use crate::diagnosis::remedy::Store;
use crate::diagnosis::{Access, Diagnosis};
use kvraft_chaos::catalog::Layer;
use kvraft_chaos::client::{self, ClientFault};
use kvraft_chaos::{Fault, FaultId, FaultKind};
use kvraft_control::{ClusterStatus, EventKind, State, VerdictReport};
use kvraft_health::{HealthReport, ProblemKind, Trouble};
use kvraft_host::observe::{MetricError, Registry, report};
use kvraft_host::process::lifecycle::StartReason;
use kvraft_text::advice::{Advice, Command, Kvctl};
use kvraft_types::NodeId;

/// Possible verdicts of a trial.
pub(super) const VERDICTS: [&str; 3] = ["valid", "violation", "unknown"];

/// Names of the checker's properties. With this copy, an edit of the checker rebuilds less.
const PROPERTIES: [&str; 7] =
    ["linearizability", "durability", "revisions", "transactions", "leases", "locks", "watches"];

/// Label of violations that are not properties of a history, such as differing replicas.
const EXPECTATION: &str = "expectation";

/// Metrics of the supervisor.
pub struct Metrics {
    registry: Registry,
    restarts: IntCounterVec,
    events: IntCounterVec,
    leader_changes: IntCounter,
    injections: IntCounterVec,
    fired: IntCounterVec,
    trials: IntCounterVec,
    violations: IntCounterVec,
}

impl Metrics {
    /// Registers all metrics.
    pub fn new(registry: &Registry) -> Result<Metrics, MetricError> {
        let metrics = Metrics {
            registry: registry.clone(),
            restarts: registry.counters(
                "kvraft_supervisor_restarts_total",
                "Node restarts by reason: on request, after a requested kill, or after a crash.",
                &["node", "reason"],
            )?,
            events: registry.counters(
                "kvraft_supervisor_events_total",
                "Events written into the cluster's history.",
                &["kind"],
            )?,
            leader_changes: registry.counter(
                "kvraft_supervisor_leader_changes_total",
                "Leader changes that the supervisor observed.",
            )?,
            injections: registry.counters(
                "kvraft_chaos_injections_total",
                "Injected faults, by kind. A fault of two kinds counts as both.",
                &["kind"],
            )?,
            fired: registry.counters(
                "kvraft_chaos_fired_total",
                "Calls, watches and connections of named clients that a fault affected.",
                &["kind"],
            )?,
            trials: registry.counters(
                "kvraft_verify_trials_total",
                "Trials of this cluster by `kvctl verify`, by verdict.",
                &["verdict"],
            )?,
            violations: registry.counters(
                "kvraft_verify_violations_total",
                "Keys, locks and expectations for which trials found a violation, by property.",
                &["property"],
            )?,
        };
        metrics.initialise_series();
        Ok(metrics)
    }

    fn initialise_series(&self) {
        for kind in EventKind::known() {
            self.events.with_label_values(&[kind.to_string()]);
        }
        for kind in client::ALL.map(|fault| client_label(fault.name)) {
            self.injections.with_label_values(&[&kind]);
            self.fired.with_label_values(&[&kind]);
        }
        VERDICTS.iter().for_each(|verdict| drop(self.trials.with_label_values(&[verdict])));
        for property in PROPERTIES.into_iter().chain([EXPECTATION]) {
            self.violations.with_label_values(&[property]);
        }
        for kind in FaultKind::ALL {
            self.injections.with_label_values(&[kind.name()]);
        }
    }

    /// Counts the start of a node.
    pub fn started(&self, node: NodeId, reason: StartReason) {
        if reason != StartReason::Up {
            self.restarts.with_label_values(&[node.to_string().as_str(), reason.as_str()]).inc();
        }
    }

    /// Counts an event in the history.
    pub fn event(&self, kind: &str) {
        self.events.with_label_values(&[kind]).inc();
    }

    /// Counts a change of leader.
    pub fn leader_changed(&self) {
        self.leader_changes.inc();
    }

    /// Counts an injected fault. A drill must be passed in its hidden form.
    pub fn injected(&self, fault: &Fault) {
        for kind in fault.spec.kinds() {
            self.injections.with_label_values(&[kind.name()]).inc();
        }
    }

    pub(crate) fn client_fault_injected(&self, fault: &ClientFault) {
        self.injections.with_label_values(&[client_label(fault.spec.kind.name())]).inc();
    }

    pub(crate) fn client_fault_fired(&self, fault: &ClientFault, times: u64) {
        self.fired.with_label_values(&[client_label(fault.spec.kind.name())]).inc_by(times);
    }

    /// Reports the `active` faults of clients.
    pub(crate) fn refresh_clients<'f>(&self, active: impl Iterator<Item = &'f ClientFault>) {
        let active = Vec::from_iter(active);
        active.iter().for_each(|fault| self.describe_fault(fault.id, &fault.spec));
        for name in client::ALL.map(|fault| fault.name) {
            let faults = active.iter().filter(|fault| fault.spec.kind.name() == name);
            let targets = faults.clone().map(|fault| (fault.spec.client.clone(), true));
            self.report_faults(&client_label(name), faults.count(), &targets.collect());
        }
    }

    /// Counts a trial and its violations. Unknown names count as expectations.
    pub fn record_verdict(&self, report: &VerdictReport) {
        self.trials.with_label_values(&[report.verdict.as_str()]).inc();
        for (name, count) in &report.violations {
            let name = PROPERTIES.into_iter().find(|it| it == name).unwrap_or(EXPECTATION);
            self.violations.with_label_values(&[name]).inc_by(*count);
        }
    }

    pub(crate) fn refresh_health(&self, report: &HealthReport) {
        for word in ["ready", "degraded", "not-ready"] {
            let is_current = word == report.health.as_str();
            report! { self.registry;
                Gauge "kvraft_supervisor_cluster_health" {health: word} = is_current,
                    "1 for the health that `kvctl cluster status` shows, 0 for the others.";
            }
        }
        for kind in ProblemKind::ALL {
            let count = report.problems.iter().filter(|problem| problem.kind == *kind).count();
            report! { self.registry;
                Gauge "kvraft_supervisor_cluster_problems" {kind: kind.as_str()} = count,
                    "Problems that keep the cluster from being ready, by kind.";
            }
        }
    }

    /// Reports the words of `kvctl cluster status`. Its details are left out, because their figures
    /// would start a new series with each scrape.
    pub(crate) fn refresh_diagnosis(&self, status: &ClusterStatus, store: Store<'_>) {
        let diagnosis = Diagnosis::of(status);
        let convicted = status.convicted();
        for (node, trouble) in diagnosis.headline.troubles() {
            let has_lied = convicted.contains(node);
            let health = if has_lied { "has-lied" } else { Trouble::label(*trouble) };
            report! { self.registry;
                Gauge "kvraft_supervisor_node_health_info" {health: health, node: node} = true,
                    "Always 1; the label names the node's problem, or is `healthy`.";
            }
        }
        let liars = convicted.iter().map(|node| format!("node {node} has lied; "));
        let summary = format!("{}{}", String::from_iter(liars), diagnosis.headline);
        // The shell of the dashboard's reader may have selected another cluster.
        let mut remedy = diagnosis.remedy(&Kvctl::named(&status.name), store, Access::Supervisor);
        if remedy.is_none() && !convicted.is_empty() {
            remedy = Some(Advice::run("check the evidence", Command::runbook("liar")));
        }
        let remedy = remedy.map(String::from).unwrap_or_default();
        report! { self.registry;
            Gauge "kvraft_supervisor_diagnosis_info" {remedy: remedy, summary: summary} = true,
                "Always 1; the labels hold the first line of the diagnosis, and the next step.";
        }
    }

    /// Reports the nodes and the active `faults`, with drills in their hidden form.
    pub fn refresh(&self, status: &ClusterStatus, faults: &[Fault]) {
        report! { self.registry;
            Gauge "kvraft_supervisor_nodes" = status.nodes.len(), "Nodes of the cluster.";
            Gauge "kvraft_supervisor_cluster_ready" = status.ready,
                "1 if the cluster accepts writes, and every node that should run is ready.";
        }
        let convicted = status.convicted();
        for node in &status.nodes {
            let id = node.node.to_string();
            let is_convicted = convicted.contains(&node.node);
            report! { self.registry;
                Gauge "kvraft_supervisor_node_convicted" {node: id} = is_convicted,
                    "1 if the supervisor holds evidence that the node has lied.";
            }
            for state in State::ALL {
                report! { self.registry;
                    Gauge "kvraft_supervisor_node_state" {node: id, state: state.as_str()}
                        = node.state == *state,
                        "1 for the state that the node is in, 0 for the others.";
                }
            }
            for reason in [StartReason::Asked, StartReason::Killed, StartReason::Died] {
                self.restarts.with_label_values(&[id.as_str(), reason.as_str()]);
            }
        }
        self.refresh_faults(status, faults);
    }

    fn refresh_faults(&self, status: &ClusterStatus, faults: &[Fault]) {
        faults.iter().for_each(|fault| self.describe_fault(fault.id, fault));
        let ids: Vec<String> = status.nodes.iter().map(|node| node.node.to_string()).collect();
        let links: Vec<String> = ids
            .iter()
            .flat_map(|from| ids.iter().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .map(|(from, to)| format!("{from}:{to}"))
            .collect();
        for kind in FaultKind::ALL {
            let possible = match kind.description() {
                Some(description) if description.layer == Layer::Links => &links[..],
                Some(_) => &ids,
                None => &[],
            };
            let mut targets =
                BTreeMap::from_iter(possible.iter().map(|name| (name.clone(), false)));
            let faults = faults.iter().filter(|fault| fault.spec.kinds().contains(kind));
            targets.extend(faults.clone().flat_map(Fault::targets).map(|name| (name, true)));
            self.report_faults(kind.name(), faults.count(), &targets);
        }
    }

    fn describe_fault(&self, id: FaultId, fault: &impl Display) {
        report! { self.registry;
            Gauge "kvraft_chaos_fault_info" {fault: fault, id: id} = true,
                "1 for each active fault; the label describes it as `kvctl chaos` does.";
        }
    }

    /// Reports the `count` of the faults of one kind, and whether they affect each of `targets`.
    fn report_faults(&self, kind: &str, count: usize, targets: &BTreeMap<String, bool>) {
        report! { self.registry;
            Gauge "kvraft_chaos_faults" {kind: kind} = count, "Active injected faults, by kind.";
        }
        for (target, &is_active) in targets {
            report! { self.registry;
                Gauge "kvraft_chaos_fault_active" {kind: kind, target: target} = is_active,
                    "1 while a fault of this kind is active on a node, a client or a link FROM:TO.";
            }
        }
    }
}

fn client_label(kind: &str) -> String {
    format!("client-{kind}")
}

#[cfg(test)]
mod tests {
    use kvraft_checker::judge::Property;

    #[test]
    fn the_labels_are_the_properties_of_the_checker() {
        assert_eq!(super::PROPERTIES, Property::ALL.map(Property::name));
    }
}
