//! The leases of a client, and the faults that end them.
//!
//! etcd guarantees the whole time of a lease, and a correct program may rely on that. For an
//! expiry, the relay therefore holds the renewals back until the node reports the lease as gone. A
//! revocation is a fault with a name of its own.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use http::HeaderValue;
use tokio::time::sleep;
use tonic::Status;

use crate::relay::faults::ActiveFault;
use crate::relay::own_calls::OwnCalls;
use crate::relay::upstream::{POLL_INTERVAL, Target};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::ClientFaultKind;
use kvraft_config::ClusterDirectory;
use kvraft_config::steady_clock::steady_millis;
use kvraft_host::process::Notifier;
use kvraft_schema::pb::etcdserverpb as pb;

/// Maximum number of leases that the relay remembers for one client.
const MAX_LEASES: usize = 10_000;

pub struct Leases {
    cluster: ClusterDirectory,
    /// Unix time until which each lease is certainly alive.
    known: RefCell<BTreeMap<i64, u64>>,
    /// Node and token of the last grant or renewal.
    access: RefCell<Option<(Target, Option<HeaderValue>)>>,
    blocked: RefCell<BTreeMap<FaultId, BTreeSet<i64>>>,
    changes: Notifier,
}

impl Leases {
    pub fn new(cluster: ClusterDirectory) -> Leases {
        Leases {
            cluster,
            known: RefCell::default(),
            access: RefCell::default(),
            blocked: RefCell::default(),
            changes: Notifier::default(),
        }
    }

    pub fn renewed(&self, lease: i64, ttl: i64, target: &Target, token: Option<HeaderValue>) {
        let Ok(ttl @ 1..) = u64::try_from(ttl) else { return };
        let (mut known, now) = (self.known.borrow_mut(), steady_millis());
        known.insert(lease, now.saturating_add(ttl.saturating_mul(1000)));
        if known.len() > MAX_LEASES {
            known.retain(|_, until| *until > now);
        }
        if known.len() > MAX_LEASES {
            known.pop_first();
        }
        self.access.replace(Some((target.clone(), token)));
        self.changes.notify();
    }

    /// Forgets a lease that the client revokes, which is no expiry.
    pub fn forget(&self, lease: i64) {
        self.known.borrow_mut().remove(&lease);
    }

    pub async fn until_renewable(&self, lease: i64) {
        self.changes
            .wait_for(|| self.blocked.borrow().values().all(|it| !it.contains(&lease)))
            .await;
    }

    fn alive(&self) -> BTreeSet<i64> {
        let now = steady_millis();
        self.known.borrow().iter().filter(|it| *it.1 > now).map(|it| *it.0).collect()
    }

    /// Removes each of `leases` when the node no longer has it.
    async fn until_gone(
        &self,
        leases: &mut BTreeSet<i64>,
        fault: &ActiveFault,
    ) -> Result<(), Status> {
        let Some((target, token)) = self.access.borrow().clone() else { return Ok(()) };
        let mut node = OwnCalls::connect(&self.cluster, &target, token).await?;
        while let Some(&id) = leases.first() {
            let request = pb::LeaseTimeToLiveRequest { id, keys: false };
            let lease: pb::LeaseTimeToLiveResponse =
                node.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
            if lease.granted_ttl == 0 {
                leases.remove(&id);
            } else if fault.kind() == ClientFaultKind::RevokeLeases {
                let request = pb::LeaseRevokeRequest { id };
                node.call::<()>("/etcdserverpb.Lease/LeaseRevoke", request).await?;
                leases.remove(&id);
            } else {
                fault.note.replace(Some(format!("lease {id:x} has {} s left", lease.ttl)));
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// Ends the client's current leases, or its next one if it has none.
pub async fn end(leases: Rc<Leases>, fault: Rc<ActiveFault>) {
    let run = async {
        loop {
            fault.note.replace(Some("the client has no lease".to_owned()));
            leases.changes.wait_for(|| !leases.alive().is_empty()).await;
            let all = leases.alive();
            let mut left = all.clone();
            leases.blocked.borrow_mut().insert(fault.fault.id, all.clone());
            while let Err(status) = leases.until_gone(&mut left, &fault).await {
                fault.note.replace(Some(format!("cannot ask the node: {}", status.message())));
                sleep(POLL_INTERVAL).await;
            }
            if all.iter().filter_map(|id| leases.known.borrow_mut().remove(id)).count() > 0 {
                return fault.fire();
            }
            leases.blocked.borrow_mut().remove(&fault.fault.id);
            leases.changes.notify();
        }
    };
    tokio::select! {
        () = run => {}
        () = fault.until_off() => {}
    }
    leases.blocked.borrow_mut().remove(&fault.fault.id);
    leases.changes.notify();
}
