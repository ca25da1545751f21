//! A quota that the history of one key has used up.

use bytes::Bytes;

use super::KEY;
use super::members::{Members, failed};
use kvraft_config::etcd::EtcdSettings;
use kvraft_control::ClusterStatus;
use kvraft_etcd_client::{Kind, Reason, pb};
use kvraft_kv::protocol::KeyValueClient;
use kvraft_supervisor::failure::Failure;
use kvraft_text::units::short_size;

/// Largest quota that a drill fills. Each member writes twice as much to its disk.
const MAX_QUOTA: u64 = 256 << 20;

/// Number of writes that fill the quota, unless their values would exceed [`MAX_VALUE_BYTES`].
const WRITES: u64 = 32;

/// Largest value, which stays below etcd's default limit for a request.
const MAX_VALUE_BYTES: u64 = 1 << 20;

/// Number of writes after which a cluster that still accepts them is given up.
const MAX_WRITES: u64 = 4 * MAX_QUOTA / MAX_VALUE_BYTES;

pub struct FullQuota {
    value: Bytes,
    writes: u64,
}

/// Returns the size of the values that fill the cluster's quota. Fails if that is too large.
pub fn value_bytes(status: &ClusterStatus) -> Result<u64, Failure> {
    let settings = EtcdSettings::read(&status.directory);
    let settings = settings.map_err(|error| Failure::failed(error.to_string()))?;
    let quotas = status.nodes.iter().filter_map(|node| settings.of_member(node.node).quota());
    match quotas.min() {
        Some(quota @ ..=MAX_QUOTA) => Ok((quota / WRITES).min(MAX_VALUE_BYTES)),
        _ => Err(Failure::failed(format!(
            "this drill fills a quota of at most {}; set one with `cluster upgrade \
             --etcd-flag=--quota-backend-bytes=33554432`",
            short_size(MAX_QUOTA)
        ))),
    }
}

impl FullQuota {
    /// Overwrites one key until etcd refuses that.
    pub async fn cause(members: &Members) -> Result<FullQuota, Failure> {
        let status = members.status().await?;
        let value = Bytes::from(vec![b'x'; value_bytes(&status)? as usize]);
        let client = members.client(&status)?;
        for writes in 0..MAX_WRITES {
            match client.put_value(KEY, value.clone()).await {
                Err(error) if Reason::NoSpace.caused(&error) => {
                    return Ok(FullQuota { value, writes });
                }
                Err(error) if error.kind != Kind::Unknown => return Err(failed(error)),
                _ => {}
            }
        }
        Err(Failure::failed(format!("etcd still accepts writes after {MAX_WRITES} to {KEY}")))
    }

    pub fn value(&self) -> Bytes {
        self.value.clone()
    }

    pub fn describe(&self) -> String {
        format!("{} writes of {} to {KEY}", self.writes, short_size(self.value.len() as u64))
    }
}

/// Frees the space as an operator would.
pub async fn undo(members: &Members) -> Result<(), Failure> {
    let client = members.client(&members.status().await?)?;
    let deletion = pb::DeleteRangeRequest { key: KEY.into(), ..Default::default() };
    let revision = client.delete_range(deletion).await.map_err(failed)?.header;
    let revision = revision.unwrap_or_default().revision;
    for member in client.each() {
        // Each member answers only after it has compacted its own database, even if another one
        // has begun the compaction.
        match member.compact(pb::CompactionRequest { revision, physical: true }).await {
            Err(error) if !Reason::Compacted.caused(&error) => {
                return Err(failed(error));
            }
            _ => member.defragment().await.map_err(failed)?,
        }
    }
    for alarm in client.alarms().await.map_err(failed)? {
        if alarm.alarm() == pb::AlarmType::Nospace {
            client.disarm(&alarm).await.map_err(failed)?;
        }
    }
    Ok(())
}
