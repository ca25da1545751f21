//! Watches the alerts of the cluster's Prometheus during a scenario.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::experiment::TimedMessage;
use kvraft_chaos::scenario::timeline::{AlertPeriod, Alerts};
use kvraft_config::Address;
use kvraft_control::{FiringAlert, MonitoringRequest, SidecarState, SupervisorClient};

/// Prometheus evaluates its rules once a second.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct AlertWatcher {
    seen: Rc<RefCell<Alerts>>,
    /// Number of periods that have had their message.
    reported: usize,
    task: JoinSet<()>,
}

impl AlertWatcher {
    pub fn start(&mut self, supervisor: Address, began: Instant) {
        let seen = Rc::clone(&self.seen);
        self.task.spawn_local(async move {
            loop {
                let firing = firing(&supervisor).await;
                record(&mut seen.borrow_mut(), began.elapsed(), firing);
                sleep(POLL_INTERVAL).await;
            }
        });
    }

    /// Returns a message for each alert that has begun to fire since the last call.
    pub fn take_messages(&mut self) -> Vec<TimedMessage> {
        let periods = &self.seen.borrow().periods;
        let new = &periods[std::mem::replace(&mut self.reported, periods.len())..];
        new.iter()
            .map(|alert| (alert.period.start, format!("alert {} fires", alert.name)))
            .collect()
    }

    pub fn stop(&mut self) -> Alerts {
        self.task.abort_all();
        self.seen.borrow().clone()
    }
}

/// Returns `None` if no Prometheus runs.
async fn firing(supervisor: &Address) -> Option<Vec<FiringAlert>> {
    let client = SupervisorClient::connect(supervisor).await.ok()?;
    let status = client.ops(&MonitoringRequest::Look).await.ok()?;
    let prometheus = status.side_cars.iter().find(|sidecar| sidecar.name == "prometheus")?;
    (prometheus.state == SidecarState::Running).then_some(status.alerts)
}

/// An alert that fires for several nodes has one period.
fn record(seen: &mut Alerts, now: Duration, firing: Option<Vec<FiringAlert>>) {
    let Some(firing) = firing else { return seen.unmonitored.push(now) };
    for alert in seen.periods.iter_mut().filter(|alert| alert.period.end > now) {
        if firing.iter().all(|other| other.name != alert.name) {
            alert.period.end = now;
        }
    }
    for FiringAlert { name, severity, .. } in firing {
        if !seen.periods.iter().any(|alert| alert.name == name && alert.period.end > now) {
            let pages = severity.as_deref() == Some("page");
            seen.periods.push(AlertPeriod { name, pages, period: now..Duration::MAX });
        }
    }
}
