//! Startup phase of a node, in which its cluster may not support all features yet.
//!
//! # The problem
//! A node that starts without a snapshot has the oldest version of the state machine, until a
//! leader says that the raises at the beginning of its log are committed. A client that calls
//! earlier would get "not capable" for features that work a moment later.
//!
//! # The rule
//! In the startup phase, a call waits until the state machine has the features that it needs. It
//! waits for no later version, because the cluster may not reach one: during an upgrade, each
//! restarted node would report that it is ready, and answer nothing for the whole phase. After the
//! phase no call waits.
//!
//! Right after the version is raised, the members publish their names. Requests for the list of
//! members wait for these too.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::backend::Backend;
use kvraft_kv::version::{AUTH_VERSION, CLUSTER_INFO_VERSION, MEMBER_URLS_VERSION};

const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the version of the state machine that a call needs, if any.
fn required_version(call: (&str, &str)) -> Option<u16> {
    match call {
        ("etcdserverpb.Maintenance" | "grpc.health.v1.Health", _) => None,
        ("etcdserverpb.Auth", _) => Some(AUTH_VERSION),
        ("etcdserverpb.Cluster", "MemberAdd" | "MemberUpdate") => Some(MEMBER_URLS_VERSION),
        _ => Some(CLUSTER_INFO_VERSION),
    }
}

/// Startup phase of a node, shared by all its connections. See the [module](self).
#[derive(Clone)]
pub struct StartupGrace {
    started_at: Instant,
    /// Last version that a call saw. It spares later calls a copy of the state.
    seen_version: Cell<u16>,
}

impl StartupGrace {
    pub fn start() -> StartupGrace {
        StartupGrace { started_at: Instant::now(), seen_version: Cell::new(0) }
    }

    /// Waits during the startup phase until `active_version` suffices for the call, which is given
    /// as its service and method.
    pub async fn wait_for_version(
        &self,
        call: (&str, &str),
        active_version: impl Fn() -> Option<u16>,
    ) {
        let Some(required) = required_version(call) else { return };
        while self.seen_version.get() < required {
            // A node that repairs its log cannot answer soon, so there is no point in waiting.
            let Some(version) = active_version() else { return };
            self.seen_version.set(version);
            if version >= required || self.started_at.elapsed() >= GRACE_PERIOD {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits during the startup phase until the members of a new cluster have published their
    /// names. A member that was added later is a learner at first, and may never start.
    pub async fn wait_for_member_names(&self, backend: &dyn Backend) {
        while self.started_at.elapsed() < GRACE_PERIOD {
            let Some(state) = backend.state() else { return };
            let voters = backend.status().await.consensus.configuration.voters;
            let mut awaited = voters.into_iter().chain([backend.identity().node]);
            if awaited.all(|id| state.cluster_info().member(id).is_some()) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATUS: (&str, &str) = ("etcdserverpb.Maintenance", "Status");
    const PUT: (&str, &str) = ("etcdserverpb.KV", "Put");
    const WATCH: (&str, &str) = ("etcdserverpb.Watch", "Watch");
    const MEMBER_LIST: (&str, &str) = ("etcdserverpb.Cluster", "MemberList");
    const MEMBER_ADD: (&str, &str) = ("etcdserverpb.Cluster", "MemberAdd");
    const USER_ADD: (&str, &str) = ("etcdserverpb.Auth", "UserAdd");

    #[tokio::test(start_paused = true)]
    async fn a_cluster_of_the_first_release_delays_only_calls_that_it_cannot_serve() {
        let grace = StartupGrace::start();
        for call in [PUT, WATCH, MEMBER_LIST] {
            grace.wait_for_version(call, || Some(4)).await;
            assert_eq!(grace.started_at.elapsed(), Duration::ZERO, "{call:?}");
        }
        grace.wait_for_version(USER_ADD, || Some(4)).await;
        assert_eq!(grace.started_at.elapsed(), GRACE_PERIOD);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_waits_until_a_new_cluster_has_its_features() {
        let grace = StartupGrace::start();
        let rising = || Some(1 + grace.started_at.elapsed().as_millis() as u16 / 100);
        for (call, version) in [(STATUS, 1), (PUT, 4), (MEMBER_ADD, 5), (USER_ADD, 6)] {
            grace.wait_for_version(call, rising).await;
            assert_eq!(rising(), Some(version), "{call:?}");
        }
    }
}
