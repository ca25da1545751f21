//! Metrics of the supervisor.
//!
//! Every series exists from the start. Those of a node exist as soon as the supervisor knows the
//! node.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use kvraft_chaos::catalog::Layer;
use kvraft_chaos::client::{self, ClientFault};
use kvraft_chaos::{Fault, FaultKind};
use kvraft_control::{ClusterStatus, EventKind, State, VerdictReport};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_observe::{MetricError, Registry};
use kvraft_process::lifecycle::StartReason;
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
    restarts: IntCounterVec,
    events: IntCounterVec,
    leader_changes: IntCounter,
    node_state: IntGaugeVec,
    convicted: IntGaugeVec,
    nodes: IntGauge,
    ready: IntGauge,
    health: IntGaugeVec,
    problems: IntGaugeVec,
    injections: IntCounterVec,
    faults: IntGaugeVec,
    fault_active: IntGaugeVec,
    fired: IntCounterVec,
    trials: IntCounterVec,
    violations: IntCounterVec,
}

impl Metrics {
    /// Registers all metrics.
    pub fn new(registry: &Registry) -> Result<Metrics, MetricError> {
        let metrics = Metrics {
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
            node_state: registry.gauges(
                "kvraft_supervisor_node_state",
                "1 for the state that the node is in, 0 for the others.",
                &["node", "state"],
            )?,
            convicted: registry.gauges(
                "kvraft_supervisor_node_convicted",
                "1 if the supervisor holds evidence that the node has lied.",
                &["node"],
            )?,
            nodes: registry.gauge("kvraft_supervisor_nodes", "Nodes of the cluster.")?,
            ready: registry.gauge(
                "kvraft_supervisor_cluster_ready",
                "1 if the cluster accepts writes, and every node that should run is ready.",
            )?,
            health: registry.gauges(
                "kvraft_supervisor_cluster_health",
                "1 for the health that `kvctl cluster status` shows, 0 for the others.",
                &["health"],
            )?,
            problems: registry.gauges(
                "kvraft_supervisor_cluster_problems",
                "Problems that keep the cluster from being ready, by kind.",
                &["kind"],
            )?,
            injections: registry.counters(
                "kvraft_chaos_injections_total",
                "Injected faults, by kind. A fault of two kinds counts as both.",
                &["kind"],
            )?,
            faults: registry.gauges(
                "kvraft_chaos_faults",
                "Active injected faults, by kind.",
                &["kind"],
            )?,
            fault_active: registry.gauges(
                "kvraft_chaos_fault_active",
                "1 while a fault of this kind is active on a node, a client or a link FROM:TO.",
                &["kind", "target"],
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

    /// Adds the faults of clients to the gauges, after [`refresh`](Self::refresh).
    pub(crate) fn refresh_clients<'f>(&self, active: impl Iterator<Item = &'f ClientFault>) {
        for fault in client::ALL {
            self.faults.with_label_values(&[client_label(fault.name)]).set(0);
        }
        for fault in active {
            let kind = client_label(fault.spec.kind.name());
            self.faults.with_label_values(&[&kind]).inc();
            self.fault_active.with_label_values(&[&kind, &fault.spec.client]).set(1);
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
            self.health.with_label_values(&[word]).set((word == report.health.as_str()).into());
        }
        for kind in ProblemKind::ALL {
            let count = report.problems.iter().filter(|problem| problem.kind == *kind).count();
            self.problems.with_label_values(&[kind.as_str()]).set(count as i64);
        }
    }

    /// Updates the gauges. `faults` are the active faults, with drills in their hidden form.
    pub fn refresh(&self, status: &ClusterStatus, faults: &[Fault]) {
        // Series of removed nodes must disappear.
        self.node_state.reset();
        self.nodes.set(status.nodes.len() as i64);
        self.ready.set(i64::from(status.ready));
        self.convicted.reset();
        let convicted = status.convicted();
        for node in &status.nodes {
            let id = node.node.to_string();
            self.convicted.with_label_values(&[&id]).set(convicted.contains(&node.node).into());
            for state in State::ALL {
                let gauge = self.node_state.with_label_values(&[id.as_str(), state.as_str()]);
                gauge.set(i64::from(node.state == *state));
            }
            for reason in [StartReason::Asked, StartReason::Killed, StartReason::Died] {
                self.restarts.with_label_values(&[id.as_str(), reason.as_str()]);
            }
        }
        self.refresh_faults(status, faults);
    }

    fn refresh_faults(&self, status: &ClusterStatus, faults: &[Fault]) {
        self.fault_active.reset();
        let ids: Vec<String> = status.nodes.iter().map(|node| node.node.to_string()).collect();
        let links: Vec<String> = ids
            .iter()
            .flat_map(|from| ids.iter().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .map(|(from, to)| format!("{from}:{to}"))
            .collect();
        for kind in FaultKind::ALL {
            let of_kind = faults.iter().filter(|fault| fault.spec.kinds().contains(kind)).count();
            self.faults.with_label_values(&[kind.name()]).set(of_kind as i64);
            let Some(description) = kind.description() else { continue };
            let targets = if description.layer == Layer::Links { &links } else { &ids };
            for target in targets {
                self.fault_active.with_label_values(&[kind.name(), target]).set(0);
            }
        }
        for fault in faults {
            let targets = fault.targets();
            for kind in fault.spec.kinds() {
                for target in &targets {
                    self.fault_active.with_label_values(&[kind.name(), target]).set(1);
                }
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
