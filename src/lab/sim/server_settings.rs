//! The settings of a node that a user can change, besides those of its log.
//!
//! Code that only another value reaches hides from every run with the defaults. So most runs draw
//! these too. A test compares them with the catalog of settings.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::serde_time::{millis, millis_range};
use kvraft_config::retention::Retention;
use kvraft_core_api::Config;
use kvraft_types::limits::{LARGEST_REQUEST_BYTES, Limits};
use kvraft_types::{NodeId, Random};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServerSettings {
    /// Client threads of each node.
    pub threads: u8,
    pub max_txn_ops: usize,
    pub max_request_bytes: usize,
    pub history: Retention,
    pub quota_bytes: Option<u64>,
    pub keep_bytes: u64,
    #[serde(rename = "watch_progress_millis", with = "millis")]
    pub watch_progress: Duration,
    #[serde(rename = "election_timeout_millis", with = "millis_range")]
    pub election_timeout: Range<Duration>,
    #[serde(rename = "heartbeat_millis", with = "millis")]
    pub heartbeat: Duration,
    pub fixed_timeouts: bool,
}

impl Default for ServerSettings {
    /// Returns a node's defaults, except where a short run would never reach them.
    fn default() -> ServerSettings {
        let Config { election_timeout, heartbeat_interval, .. } = Config::new(NodeId(1), 0);
        ServerSettings {
            threads: 0,
            max_txn_ops: Limits::DEFAULT.max_txn_ops,
            max_request_bytes: Limits::DEFAULT.max_request_bytes,
            history: Retention::Revisions(50),
            quota_bytes: None,
            keep_bytes: 64 << 20,
            watch_progress: Duration::from_secs(1),
            election_timeout,
            heartbeat: heartbeat_interval,
            fixed_timeouts: false,
        }
    }
}

impl ServerSettings {
    /// Only the clients of a run with users can go on after a quota has raised its alarm.
    pub(crate) fn draw(random: &mut Random, value_bytes: usize, has_users: bool) -> ServerSettings {
        let ms = Duration::from_millis;
        // The largest request of a native client has four values, and must fit.
        let request_bytes = [4 * value_bytes + (1 << 10), LARGEST_REQUEST_BYTES];
        let usual = ServerSettings::default();
        let histories = [
            Retention::All,
            Retention::Revisions(5),
            Retention::Time(ms(2_000)),
            Retention::RevisionsAndTime(20, ms(1_000)),
        ];
        let elections = [ms(150)..ms(220), ms(200)..ms(400)];
        ServerSettings {
            threads: random.below(4) as u8,
            max_txn_ops: vary(random, usual.max_txn_ops, &[32, 129, 200]),
            max_request_bytes: vary(random, usual.max_request_bytes, &request_bytes),
            history: vary(random, usual.history, &histories),
            quota_bytes: if has_users { vary(random, None, &[Some(3_000)]) } else { None },
            keep_bytes: vary(random, usual.keep_bytes, &[0, 4_000]),
            watch_progress: vary(random, usual.watch_progress, &[ms(300), ms(600_000)]),
            election_timeout: vary(random, usual.election_timeout, &elections),
            heartbeat: vary(random, usual.heartbeat, &[ms(40), ms(70)]),
            fixed_timeouts: random.chance(0.1),
        }
    }

    /// Checks the values of a file.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let least = Duration::from_millis(1);
        let Range { start, end } = self.election_timeout;
        if self.heartbeat < least || self.heartbeat >= start || start >= end {
            return Err("the heartbeat and both election timeouts must ascend from 1 ms".to_owned());
        }
        if self.watch_progress < least || !(1..=1_000).contains(&self.max_txn_ops) {
            return Err("watch_progress_millis or max_txn_ops is out of range".to_owned());
        }
        Ok(())
    }
}

/// Keeps the usual value in half of the runs.
fn vary<T: Clone>(random: &mut Random, usual: T, others: &[T]) -> T {
    if random.chance(0.5) {
        usual
    } else {
        others[random.below(others.len() as u64) as usize].clone()
    }
}

#[cfg(test)]
mod tests {
    use kvraft_config::settings::SETTINGS;

    /// Beginnings of the settings that runs vary, here or in `RunSettings` and `Limits`.
    const VARIED: [&str; 13] = [
        "nodes",
        "consensus",
        "durability",
        "timeouts",
        "lowered_limits",
        "timings.election_timeout_",
        "timings.heartbeat_millis",
        "timings.lease_clock_error_millis",
        "timings.slow",
        "storage.",
        "clients.threads",
        "clients.watch_progress_millis",
        "requests.",
    ];

    /// Beginnings of the others, each with the reason.
    const NOT_SIMULATED: [(&[&str], &str); 4] = [
        (
            &["name", "id", "protected", "regions", "round_trips", "supervisor."],
            "only a supervisor reads them",
        ),
        (&["record", "log_format", "clients.audit."], "they only write files"),
        (
            &[
                "transport",
                "tls.",
                "clients.max_connections",
                "clients.allowed_",
                "clients.gateway_errors",
                "clients.metrics_token_file",
            ],
            "they act on sockets and HTTP",
        ),
        (&["clients.tokens.", "clients.limits."], "they read the machine's clock"),
    ];

    #[test]
    fn each_setting_is_varied_or_has_a_reason() {
        let excused = NOT_SIMULATED.iter().flat_map(|(beginnings, _)| *beginnings);
        let mut keys = Vec::from_iter(SETTINGS.iter().map(|setting| setting.key));
        for beginning in VARIED.iter().chain(excused) {
            let before = keys.len();
            keys.retain(|key| !key.starts_with(beginning));
            assert!(keys.len() < before, "no setting begins with {beginning}");
        }
        assert_eq!(keys, [""; 0]);
    }
}
