//! Alerts in the cluster's history: when they fire and when they end.
//!
//! Prometheus does not push alerts here, so the supervisor polls it. Alerts that already fire at
//! the first request are not added to the history: an earlier supervisor has recorded them, or they
//! began while no supervisor was running.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize;

use super::probe;
use kvraft_control::FiringAlert;
use kvraft_text::units::parse_timestamp;
use kvraft_types::NodeId;

/// Maximum number of alerts that are tracked.
const MAX_ALERTS: usize = 100;

#[derive(Deserialize)]
struct AlertsResponse {
    data: AlertsData,
}

#[derive(Deserialize)]
struct AlertsData {
    alerts: Vec<Alert>,
}

/// Alert in the response of `/api/v1/alerts`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Alert {
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    state: String,
    #[serde(default, rename = "activeAt")]
    active_at: String,
}

impl Alert {
    pub(super) fn name(&self) -> &str {
        self.labels.get("alertname").map_or("an alert without a name", String::as_str)
    }

    /// Returns the affected node, if the alert concerns a single one.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.labels.get("node")?.parse().ok().map(NodeId)
    }

    pub(super) fn describe(&self) -> String {
        match self.annotations.get("summary") {
            Some(summary) => format!("{}: {summary}", self.name()),
            None => self.name().to_owned(),
        }
    }

    fn to_firing_alert(&self) -> FiringAlert {
        FiringAlert {
            name: self.name().to_owned(),
            node: self.node(),
            severity: self.labels.get("severity").cloned(),
            summary: self.annotations.get("summary").cloned(),
            runbook: self.annotations.get("runbook").cloned(),
            since_millis: parse_timestamp(&self.active_at),
        }
    }
}

/// Returns the firing alerts of the Prometheus at `at`.
pub(super) async fn firing_at(at: SocketAddr) -> Vec<FiringAlert> {
    let response = probe::get(at, "/api/v1/alerts").await;
    let firing = response.and_then(|response| firing(&response)).unwrap_or_default();
    let mut alerts: Vec<_> = firing.values().map(Alert::to_firing_alert).collect();
    alerts.sort_by(|a, b| (&a.name, a.node).cmp(&(&b.name, b.node)));
    alerts
}

/// Firing alerts by their complete set of labels.
pub(super) type Firing = BTreeMap<BTreeMap<String, String>, Alert>;

pub(super) fn firing(response: &[u8]) -> Option<Firing> {
    let response: AlertsResponse = serde_json::from_slice(response).ok()?;
    let fires = response.data.alerts.into_iter().filter(|alert| alert.state == "firing");
    Some(fires.take(MAX_ALERTS).map(|alert| (alert.labels.clone(), alert)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firing_alerts_are_distinguished_by_their_labels() {
        let response = br#"{"status": "success", "data": {"alerts": [
            {"labels": {"alertname": "Down", "node": "2"}, "state": "firing",
             "annotations": {"summary": "node 2 is down"}, "value": "1e+00",
             "activeAt": "1970-01-02T01:00:01.5+01:00"},
            {"labels": {"alertname": "Down", "node": "3"}, "state": "pending"},
            {"labels": {"alertname": "Slow"}, "annotations": {}, "state": "firing"}]}}"#;
        let firing = firing(response).unwrap();
        let told: Vec<_> = firing.values().map(|alert| (alert.node(), alert.describe())).collect();
        assert_eq!(
            told,
            [(Some(NodeId(2)), "Down: node 2 is down".to_owned()), (None, "Slow".to_owned())]
        );
        let since: Vec<_> =
            firing.values().map(|alert| alert.to_firing_alert().since_millis).collect();
        assert_eq!(since, [Some(86_401_500), None]);
        assert!(super::firing(b"<html>").is_none());
    }

    #[test]
    fn timestamps_are_parsed_only_if_valid_and_with_a_zone() {
        assert_eq!(parse_timestamp("2026-11-23T23:31:08.123456789Z"), Some(1_795_476_668_123));
        assert_eq!(parse_timestamp("2026-11-24T00:31:08.123+01:00"), Some(1_795_476_668_123));
        assert_eq!(parse_timestamp("2026-11-23T20:01:08.123-03:30"), Some(1_795_476_668_123));
        for wrong in
            ["", "T", "0001-01-01T00:00:00Z", "2026-11-23T23:31:08", "2026-13-01T00:00:00Z", "T+é"]
        {
            assert_eq!(parse_timestamp(wrong), None, "{wrong}");
        }
    }
}
