//! Probes for the end of a lease.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::{POLL_INTERVAL, Probes};
use kvraft_client::prefix_end;
use kvraft_etcd_client::{Client, Error, Reason, pb};
use kvraft_types::LeaseId;

/// etcd's minimum with its default timings.
const SHORT_TTL: Duration = Duration::from_secs(2);
const LONG_TTL: Duration = Duration::from_secs(4);

async fn has_keys(client: &Client, name: &str, lease: LeaseId) -> Result<bool, Error> {
    let key = Bytes::from(format!("{name}/"));
    let request = pb::RangeRequest { range_end: prefix_end(&key), key, ..Default::default() };
    Ok(client.range(request).await?.kvs.iter().any(|item| item.lease == lease.0.cast_signed()))
}

async fn attach(client: &Client, key: String, lease: LeaseId) -> Result<(), Error> {
    let value = lease.to_string().into();
    let lease = lease.0.cast_signed();
    client
        .put(pb::PutRequest { key: key.into(), value, lease, ..Default::default() })
        .await
        .map(drop)
}

/// Lets one lease expire and revokes another. Asks about them in every way, also after their end.
pub async fn ask_until_the_end(probes: &Probes, client: &Client, name: &str) -> Result<(), Error> {
    let revoked = probes.grant(client, LONG_TTL).await?;
    let abandoned = probes.grant(client, SHORT_TTL).await?;
    for (key, lease) in [("a", revoked), ("b", revoked), ("c", abandoned), ("d", abandoned)] {
        attach(client, format!("{name}/{key}"), lease).await?;
    }
    // The end of the lease must not delete this key again.
    let key = format!("{name}/deleted");
    attach(client, key.clone(), revoked).await?;
    client.delete_range(pb::DeleteRangeRequest { key: key.into(), ..Default::default() }).await?;
    while has_keys(client, name, abandoned).await? {
        client.lease_ttl(abandoned, true).await?;
        sleep(POLL_INTERVAL).await;
    }
    // The other lease is old enough by now that every member must list it.
    client.leases().await?;
    client.lease_revoke(revoked).await?;
    for lease in [revoked, abandoned] {
        client.lease_ttl(lease, true).await?;
        client.lease_keep_alive_once(lease).await?;
        // The store must refuse both.
        let _ = attach(client, format!("{name}/late"), lease).await;
        let _ = client.lease_revoke(lease).await;
    }
    Ok(())
}

/// Holds a lock until the lease of a waiting client has expired. That client must not get the lock
/// (etcd-io/etcd#11456).
pub async fn expire_while_waiting(
    probes: &Probes,
    client: &Client,
    name: &str,
) -> Result<(), Error> {
    let holder = probes.grant(client, LONG_TTL).await?;
    let key = client.lock(name.to_owned().into(), holder).await?;
    let waiter = probes.grant(client, SHORT_TTL).await?;
    let wait = async {
        match client.lock(name.to_owned().into(), waiter).await {
            Err(error) if !Reason::SessionExpired.caused(&error) => Err(error),
            _ => Ok(()),
        }
    };
    let hold = async {
        let mut has_waited = false;
        while client.lease_keep_alive_once(holder).await?.is_some() {
            let is_waiting = has_keys(client, name, waiter).await?;
            if has_waited && !is_waiting {
                return client.unlock(key).await.map(|()| true);
            }
            has_waited = is_waiting;
            sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    };
    let ((), has_expired) = tokio::try_join!(wait, hold)?;
    probes.expired_waiters.update(|count| count + u64::from(has_expired));
    client.lease_revoke(holder).await
}
