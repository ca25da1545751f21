//! Condition of this node, for the [judgement of health](kvraft_health).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::hosting::ReadinessCheck;
use super::node_parts::NodeParts;
use super::{health_metrics, timeout_metrics};
use crate::peer::WireFormat;
use kvraft_control::health::log_progress;
use kvraft_control::own_view::OwnView;
use kvraft_control::service_monitor::ServiceMonitor;
use kvraft_control::{NodeStatus, ServedRequests};
use kvraft_core_api::speed::{Impairment, Speed};
use kvraft_health::timeouts::{TimeoutChanges, election_timeout};
use kvraft_health::{
    Alarm, Condition, DatabaseSize, ElectionTimeout, Failure, RarePaths, Stall, StallDetector,
    StateSummary, describe_handover,
};
use kvraft_host::observe::{Registry, report};
use kvraft_kv::{AlarmKind, StateMachine};
use kvraft_storage::Disk;
use kvraft_types::NodeId;

/// Interval at which the node looks for stalls, so that it knows one at the first request.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct ConditionMonitor<C: WireFormat, D: Disk> {
    node: Rc<NodeParts<C, D>>,
    has_started_damaged: bool,
    pub readiness: ReadinessCheck,
    stalls: RefCell<StallDetector>,
    pub service: Rc<ServiceMonitor>,
}

impl<C: WireFormat, D: Disk> ConditionMonitor<C, D> {
    pub fn new(node: Rc<NodeParts<C, D>>, readiness: ReadinessCheck) -> Self {
        let election_timeout = Duration::from_millis(node.config.election_timeout_min_millis);
        let stalls = RefCell::new(StallDetector::new(election_timeout));
        let service = Rc::new(ServiceMonitor::new(election_timeout));
        let has_started_damaged = node.view.replica.borrow().is_repairing();
        ConditionMonitor { node, has_started_damaged, readiness, stalls, service }
    }

    /// Looks for stalls, and logs handovers and the changes of the election timeout. Runs forever.
    pub async fn run(self: Rc<Self>) {
        let mut changes = TimeoutChanges::default();
        let mut logged = None;
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            self.stalled(&self.node.view.node_status(Vec::new(), ServedRequests::default()));
            if let Some(handover) =
                self.speed().handover.filter(|it| logged.replace(*it) != Some(*it))
            {
                tracing::warn!("this node {}", describe_handover(handover));
            }
            let grown = self.election_timeout().filter(ElectionTimeout::has_grown);
            if let Some(change) = changes.observe(grown) {
                tracing::info!("{change}");
            }
        }
    }

    /// Returns the condition that belongs to the current `status`.
    pub fn condition(&self, status: &NodeStatus) -> Condition {
        let speed = self.speed();
        let replica = self.node.view.status();
        self.service.complete(Condition {
            not_ready: (self.readiness)().err(),
            is_repairing: replica.repair.is_some(),
            log_end: Some(replica.recoverable_end),
            alarms: self.alarms(),
            stalled: self.stalled(status),
            state: self.node.view.replica.borrow().with_state(summary).flatten(),
            election_timeout_max_millis: Some(self.node.config.election_timeout_max_millis),
            election_timeout: self.election_timeout(),
            link_latency_millis: self.link_latencies(),
            disk_latency_millis: self.node.faults.disk_delay_millis(),
            stored: self.stored(),
            lacks_memory: self.node.view.replica.borrow().memory_shortage().is_some(),
            impairment: speed.impairment,
            handover: speed.handover,
            rare_paths: self.rare_paths(),
            ..Condition::default()
        })
    }

    /// Returns the reason why clients would be better off at another node. A cluster that is full
    /// or overloaded as a whole must stay reachable, for what it still serves and for its repair.
    pub fn obstacle(&self) -> Option<String> {
        let speed = self.speed();
        if speed.impairment == Some(Impairment::FullDisk) && speed.can_others_commit {
            return Some("its disk is full".to_owned());
        }
        self.service.failure().filter(Failure::is_isolation).map(|failure| failure.to_string())
    }

    fn rare_paths(&self) -> RarePaths {
        let counters = self.node.view.status().counters;
        let (segment_changes, segment_deletions) =
            self.node.view.replica.borrow().segment_turnover();
        RarePaths {
            truncations: counters.removals,
            segment_changes,
            segment_deletions,
            watch_overflows: self.node.reader.hub.overflows(),
            lease_expiries: counters.leases_expired,
            repairs: self.has_started_damaged.into(),
            rejected_messages: counters.peers_rejected,
        }
    }

    fn stored(&self) -> Option<DatabaseSize> {
        let bytes = self.node.view.replica.borrow().with_state(StateMachine::size)?;
        Some(DatabaseSize { bytes, quota_bytes: self.node.config.quota.bytes()? })
    }

    fn speed(&self) -> Speed {
        self.node.view.replica.borrow().speed().unwrap_or_default()
    }

    fn configured_timeout(&self) -> Duration {
        Duration::from_millis(self.node.config.election_timeout_min_millis)
    }

    fn election_timeout(&self) -> Option<ElectionTimeout> {
        let timeouts = self.node.view.timeouts()?;
        Some(election_timeout(self.node.config.node, self.configured_timeout(), &timeouts))
    }

    fn link_latencies(&self) -> BTreeMap<NodeId, u64> {
        let peers = self.node.peers.borrow();
        let latencies = peers.latencies(self.node.view.clock.true_now());
        let millis = latencies.map(|(peer, latency)| (peer, latency.as_millis() as u64));
        millis.filter(|(_, millis)| *millis > 0).collect()
    }

    pub fn report_metrics(&self, registry: &Registry) {
        timeout_metrics::report(
            registry,
            self.configured_timeout(),
            self.node.view.timeouts().as_ref(),
        );
        let status = self.node.view.node_status(Vec::new(), ServedRequests::default());
        let condition = self.condition(&status);
        let view = OwnView::of(C::FAULT_MODEL, &status, &condition);
        let missed = self.node.view.replica.borrow().missed_turns();
        health_metrics::report(registry, status.node, &view, &missed);
        for alarm in Alarm::ALL {
            let is_raised = condition.alarms.contains(&alarm);
            report! { registry;
                Gauge "kvraft_alarm_raised" {alarm: alarm.as_str()} = is_raised,
                    "1 while an alarm of this kind is raised, and writes are refused.";
            }
        }
    }

    fn alarms(&self) -> BTreeSet<Alarm> {
        let raised = |machine: &StateMachine| {
            let kinds = machine.cluster_info().alarms().map(|alarm| match alarm.kind {
                AlarmKind::NoSpace => Alarm::NoSpace,
                AlarmKind::Corrupt => Alarm::Corrupt,
            });
            kinds.collect()
        };
        self.node.view.replica.borrow().with_state(raised).unwrap_or_default()
    }

    fn stalled(&self, status: &NodeStatus) -> BTreeMap<NodeId, Stall> {
        let mut log = log_progress(status);
        if !C::FAULT_MODEL.capabilities().stable_leader {
            // Without a leader, no node acknowledges entries to another.
            log.peers.clear();
            log.awaits_block = self.node.view.status().consensus.uncommitted_bytes > 0;
        }
        self.stalls.borrow_mut().observe(self.node.view.clock.uptime(), &log)
    }
}

/// Returns `None` during a large deletion, when the hash does not describe the applied entries.
fn summary(machine: &StateMachine) -> Option<StateSummary> {
    machine.is_finished().then(|| StateSummary {
        index: machine.applied_index(),
        revision: machine.revision(),
        hash: Some(format!("{:032x}", machine.state_hash())),
        hash_basis: String::new(),
    })
}
