//! Locks and leaderships held under a lease of this process.
//!
//! # Failure modes
//!
//! - *This process dies.* Nothing renews the lease, and what it holds becomes free when it expires.
//! - *The contacted node dies while this process waits for its turn.* The node may have acquired
//!   the lock, and may still release it once it recovers. The lease is therefore revoked, with
//!   everything attached to it, and a new one starts at the end of the queue.

use std::time::Duration;

use serde::Serialize;
use tokio::time::sleep;

use crate::Global;
use crate::common::interrupt::Interrupt;
use crate::failure::{CommandResult, Exit, Failure};
use crate::keys::key_encoding::{Encoding, JsonKey, format_lease};
use crate::output::{self, Format};
use kvraft_etcd_client::Client;
use kvraft_etcd_client::{Code, Error, GrantedLease, KeepAlive, Kind, LeaseLost};
use kvraft_types::{LeaseId, Revision};

/// Delay before the next attempt.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Lease that is kept alive for a lock or a leadership.
pub struct HeldLease<'a> {
    etcd: &'a Client,
    lease: GrantedLease,
    keep_alive: KeepAlive,
}

/// JSON output for a lock or a leadership.
#[derive(Serialize)]
struct HeldLeaseOutput<'a> {
    #[serde(flatten)]
    key: JsonKey<'a>,
    fencing_token: Revision,
    lease: String,
}

/// Acquires something under a new lease. `attempt` requests it and waits for its turn.
pub async fn acquire<'a, T>(
    etcd: &'a Client,
    ttl: Duration,
    interrupt: &mut Interrupt,
    attempt: impl AsyncFn(LeaseId) -> Result<T, Error>,
) -> Result<(HeldLease<'a>, T), Failure> {
    let interrupted = || Failure::new(Exit::Interrupted, "interrupted while waiting");
    loop {
        let held_lease = HeldLease::grant(etcd, ttl).await?;
        let reason_to_retry = tokio::select! {
            acquired = attempt(held_lease.lease.id) => match acquired {
                Ok(acquired) => return Ok((held_lease, acquired)),
                Err(error) if error.kind == Kind::Refused => Err(error.into()),
                Err(error) => Ok(error.to_string()),
            },
            lost = held_lease.lost() => Ok(lost.to_string()),
            () = interrupt.signalled() => Err(interrupted()),
        };
        held_lease.release().await;
        output::warn(format!("{}; rejoining the queue", reason_to_retry?));
        tokio::select! {
            () = sleep(RETRY_DELAY) => {}
            () = interrupt.signalled() => return Err(interrupted()),
        }
    }
}

impl<'a> HeldLease<'a> {
    async fn grant(etcd: &'a Client, ttl: Duration) -> Result<HeldLease<'a>, Failure> {
        let lease = etcd.lease_grant(ttl, LeaseId(0)).await?;
        Ok(HeldLease { etcd, lease, keep_alive: etcd.lease_keep_alive(&lease) })
    }

    /// Prints the key that represents the lock or leadership. Text output starts with `held`, as in
    /// `locked as …`.
    pub fn print(
        &self,
        global: &Global,
        encoding: Encoding,
        held: &str,
        key: &[u8],
        fencing_token: Revision,
    ) -> Result<(), Failure> {
        let shown = encoding.show(key);
        match global.output {
            Format::Json => {
                let (key, lease) = (JsonKey(key), format_lease(self.lease.id));
                output::json_line(&HeldLeaseOutput { key, fencing_token, lease })
            }
            Format::Name => output::verbatim(shown),
            Format::Table => output::line(format!("{held} {shown}, fencing token {fencing_token}")),
        }
    }

    /// Waits for Ctrl-C. If the lease is lost first, returns a failure with the message `lost` and
    /// the reason.
    pub async fn until_interrupted(&self, interrupt: &mut Interrupt, lost: &str) -> CommandResult {
        tokio::select! {
            () = interrupt.signalled() => Ok(0),
            why = self.lost() => Err(Failure::failed(format!("{lost}: {why}"))),
        }
    }

    /// Returns when the lease counts as lost, some seconds before another client can acquire what
    /// it holds.
    pub async fn lost(&self) -> LeaseLost {
        self.keep_alive.lost().await
    }

    /// Revokes the lease, so that the next client need not wait for it to expire.
    pub async fn release(self) {
        let HeldLease { etcd, lease, keep_alive } = self;
        drop(keep_alive);
        match etcd.lease_revoke(lease.id).await {
            Ok(()) => {}
            // The lease has already expired.
            Err(error) if error.code == Code::NotFound => {}
            Err(error) => output::warn(format!(
                "cannot revoke the lease: {error}; it expires within {} s",
                lease.ttl.as_secs()
            )),
        }
    }
}
