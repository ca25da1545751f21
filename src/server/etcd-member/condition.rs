//! Alarms and state of the member, which only etcd's gRPC calls show.
//!
//! These calls wait while etcd's database is locked, so they run apart from the status.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::http::fetch;
use kvraft_etcd_client::condition::{alarms_in, idle_position, idle_state};
use kvraft_etcd_client::{Client, Kind, Options};
use kvraft_health::Condition;

const TIMEOUT: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum time between two hashes of the database.
const HASH_INTERVAL: Duration = Duration::from_secs(1);

/// Latest alarms and state. `None` until etcd was first asked for them.
pub type SharedCondition = Rc<RefCell<Option<Condition>>>;

/// Starts to poll the etcd at `address`.
pub fn start(address: SocketAddr) -> Result<SharedCondition> {
    let options = Options::default().with_timeout(TIMEOUT).with_attempt_timeout(TIMEOUT);
    let client = Client::new([address.to_string()], options).map_err(|why| anyhow!(why))?;
    let shared = SharedCondition::default();
    let mut poller = Poller { address, client, condition: Condition::default(), hashed: None };
    let published = shared.clone();
    tokio::task::spawn_local(async move {
        loop {
            if poller.poll().await {
                published.replace(Some(poller.condition.clone()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    Ok(shared)
}

struct Poller {
    address: SocketAddr,
    client: Client,
    condition: Condition,
    hashed: Option<Instant>,
}

impl Poller {
    /// Returns false if etcd does not answer.
    async fn poll(&mut self) -> bool {
        let status = match self.client.status().await {
            Ok(status) => status,
            Err(error) if error.kind == Kind::Refused => {
                self.poll_without_login().await;
                return true;
            }
            Err(_) => return false,
        };
        self.condition.alarms = alarms_in(&status.errors.concat());
        // The last state stays while the member is busy, so that a difference stays visible.
        let known = self.condition.state.as_ref().map(|state| (state.index, state.revision));
        let has_changed = idle_position(&status).is_some_and(|now| Some(now) != known);
        if has_changed && self.hashed.is_none_or(|it| it.elapsed() >= HASH_INTERVAL) {
            // A member under load is idle only for moments, and should not spend time on hashes.
            tokio::time::sleep(POLL_INTERVAL / 5).await;
            let again = self.client.status().await.ok();
            if again.as_ref().and_then(idle_position) == idle_position(&status) {
                self.hashed = Some(Instant::now());
                let state = idle_state(&self.client, &status).await;
                self.condition.state = state.or(self.condition.state.take());
            }
        }
        true
    }

    /// With authentication, newer versions give their status only to root. Their health page names
    /// an alarm to everyone.
    async fn poll_without_login(&mut self) {
        self.condition.state = None;
        if let Ok(page) = fetch(self.address, "/health?serializable=true", None, TIMEOUT).await {
            self.condition.alarms = alarms_in(&String::from_utf8_lossy(&page));
        }
    }
}
