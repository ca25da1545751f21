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

use super::Global;
use super::bytes::{Encoding, JsonKey, show_lease};
use super::etcd::Etcd;
use super::failure::{Exit, Failure, Outcome};
use super::interrupt::Interrupt;
use super::output::{self, Format};
use crate::etcd_client::{Code, Error, Granted, KeepAlive, Kind, Lost};
use crate::types::{LeaseId, Revision};

/// Delay before the next attempt.
const PAUSE: Duration = Duration::from_millis(500);

/// Lease that is kept alive for a lock or a leadership.
pub struct Hold<'a> {
    etcd: &'a Etcd<'a>,
    lease: Granted,
    kept: KeepAlive,
}

/// JSON output for a lock or a leadership.
#[derive(Serialize)]
struct Printed<'a> {
    #[serde(flatten)]
    key: JsonKey<'a>,
    fencing_token: Revision,
    lease: String,
}

/// Acquires something under a new lease. `attempt` requests it and waits for its turn.
pub async fn take<'a, T>(
    etcd: &'a Etcd<'a>,
    ttl: Duration,
    interrupt: &mut Interrupt,
    attempt: impl AsyncFn(LeaseId) -> Result<T, Error>,
) -> Result<(Hold<'a>, T), Failure> {
    loop {
        let hold = Hold::begin(etcd, ttl).await?;
        let taken = tokio::select! {
            taken = attempt(hold.lease.id) => taken.map_err(Trouble::Call),
            lost = hold.kept.lost() => Err(Trouble::Lost(lost)),
            () = interrupt.signalled() => {
                hold.release().await;
                return Err(Failure::new(Exit::Interrupted, "interrupted while waiting"));
            }
        };
        let trouble = match taken {
            Ok(taken) => return Ok((hold, taken)),
            Err(trouble) => trouble,
        };
        hold.release().await;
        match trouble {
            Trouble::Call(error) if error.kind == Kind::Refused => {
                return Err(etcd.explain(error).await);
            }
            Trouble::Call(error) => output::warn(format!("{error}; rejoining the queue")),
            Trouble::Lost(lost) => output::warn(format!("{lost}; rejoining the queue")),
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            () = interrupt.signalled() => {
                return Err(Failure::new(Exit::Interrupted, "interrupted while waiting"));
            }
        }
    }
}

enum Trouble {
    Call(Error),
    Lost(Lost),
}

impl<'a> Hold<'a> {
    async fn begin(etcd: &'a Etcd<'a>, ttl: Duration) -> Result<Hold<'a>, Failure> {
        let lease = match etcd.client.lease_grant(ttl, LeaseId(0)).await {
            Ok(lease) => lease,
            Err(error) => return Err(etcd.explain(error).await),
        };
        Ok(Hold { etcd, lease, kept: etcd.client.lease_keep_alive(&lease) })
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
                let (key, lease) = (JsonKey(key), show_lease(self.lease.id));
                output::json_line(&Printed { key, fencing_token, lease })
            }
            Format::Name => output::line(shown),
            Format::Table => output::line(format!("{held} {shown}, fencing token {fencing_token}")),
        }
    }

    /// Waits for Ctrl-C. If the lease is lost first, returns a failure with the message `lost` and
    /// the reason.
    pub async fn until_interrupted(&self, interrupt: &mut Interrupt, lost: &str) -> Outcome {
        tokio::select! {
            () = interrupt.signalled() => Ok(0),
            why = self.lost() => Err(Failure::failed(format!("{lost}: {why}"))),
        }
    }

    /// Returns when the lease counts as lost, some seconds before another client can acquire what
    /// it holds.
    pub async fn lost(&self) -> Lost {
        self.kept.lost().await
    }

    /// Revokes the lease, so that the next client need not wait for it to expire.
    pub async fn release(self) {
        let Hold { etcd, lease, kept } = self;
        drop(kept);
        match etcd.client.lease_revoke(lease.id).await {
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
