//! Changes of the cluster's health and of its timeouts, and handovers, as events in its history.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::daemon::Supervisor;
use crate::diagnosis::Diagnosis;
use kvraft_control::EventKind;
use kvraft_health::timeouts::TimeoutChanges;
use kvraft_health::{Health, HealthReport, ProblemKind, describe_handover};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Time in which a cluster that is still starting causes no event.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// Part of a report whose change is an event. The nodes' own events show the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Headline {
    health: &'static str,
    causes: BTreeSet<ProblemKind>,
}

impl Headline {
    fn of(report: &HealthReport) -> Headline {
        let kinds = report.problems.iter().map(|problem| problem.kind);
        let causes = kinds.filter(|kind| kind.label().is_some()).collect();
        Headline { health: report.health.as_str(), causes }
    }
}

/// Records each change that lasts for two samples, so that an ordinary election causes no event.
/// Runs forever.
pub(super) async fn record_changes(supervisor: Rc<Supervisor>) {
    let cluster = &supervisor.cluster;
    let has_started = || supervisor.status().health.has_started;
    cluster.updates.wait_until(STARTUP_GRACE, has_started).await;
    let mut recorded = Headline { health: Health::Ready.as_str(), causes: BTreeSet::new() };
    let mut previous = recorded.clone();
    let mut timeouts = TimeoutChanges::default();
    // An earlier supervisor has recorded these.
    let mut handovers = BTreeMap::from_iter(supervisor.nodes.handovers());
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        for (node, handover) in supervisor.nodes.handovers() {
            if handovers.insert(node, handover) != Some(handover) {
                cluster.record(Some(node), EventKind::LeaderHandover, describe_handover(handover));
            }
        }
        let status = supervisor.status();
        let current = Headline::of(&status.health);
        if current == previous && current != recorded && cluster.check_up().is_ok() {
            let diagnosis = Diagnosis::of(&status).without_causes();
            let mut detail = status.health.health.to_string();
            if !diagnosis.is_healthy() {
                detail += &format!("; {diagnosis}");
            }
            cluster.record(None, EventKind::HealthChanged, detail);
            recorded = current.clone();
        }
        previous = current;
        if let Some(change) = timeouts.observe(status.health.grown_timeouts.first().copied())
            && cluster.check_up().is_ok()
        {
            cluster.record(None, EventKind::TimeoutsChanged, change);
        }
    }
}
