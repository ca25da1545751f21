//! Startup phase of a node, in which its cluster may not support all features yet.
//!
//! # The problem
//! A new cluster begins with the oldest version of the state machine. It raises the version within
//! a second, when its members have heard of each other. A client that calls earlier would get "not
//! capable" for features that work a moment later.
//!
//! # The rule
//! In the startup phase, a call waits until the state machine has all features that this program
//! knows. After that phase no call waits: some member runs an older program. No call waits for a
//! version without new features, which a Byzantine-fault-tolerant cluster never reaches.
//!
//! Right after the version is raised, the members publish their names. Requests for the list of
//! members wait for these too.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::backend::Backend;
use kvraft_kv::version::ALL_FEATURES_VERSION;

const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Startup phase of a node, shared by all its connections. See the [module](self).
pub struct StartupGrace {
    started_at: Instant,
    is_over: Cell<bool>,
}

impl StartupGrace {
    pub fn start() -> StartupGrace {
        StartupGrace { started_at: Instant::now(), is_over: Cell::new(false) }
    }

    /// Waits until the startup phase is over.
    pub async fn wait_for_version(&self, backend: &dyn Backend) {
        while !self.is_over.get() {
            // A node that repairs its log cannot answer soon, so there is no point in waiting.
            let Some(state) = backend.state() else { return };
            if state.version() >= ALL_FEATURES_VERSION || self.started_at.elapsed() >= GRACE_PERIOD
            {
                self.is_over.set(true);
            } else {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Waits during the startup phase until all members have published their names. Only requests
    /// for the list of members wait for this, because a member that was added but never started has
    /// no name.
    pub async fn wait_for_member_names(&self, backend: &dyn Backend) {
        while self.started_at.elapsed() < GRACE_PERIOD {
            let Some(state) = backend.state() else { return };
            let members = backend.status().consensus.configuration.members();
            if members.iter().all(|id| state.cluster_info().member(*id).is_some()) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
