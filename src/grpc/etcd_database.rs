//! Conversion of the state to a snapshot of etcd, for `etcdctl snapshot status` and `restore`.
//!
//! The snapshot is a database (`bolt`) followed by its SHA-256. etcd keeps one record for each
//! change of a key, by revision. This database contains only the last change of each key and is
//! marked as compacted at its revision. etcd therefore continues from the same revision and refuses
//! reads of earlier ones.
//!
//! Leases keep their IDs and the time left at their last checkpoint. Members and alarms are not
//! included: the new cluster has its own. Sessions have no counterpart in etcd.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};

use prost::Message;
use sha2::{Digest, Sha256};

use super::bolt::Database;
use super::convert::key_value;
use kvraft_consensus::types::Revision;
use kvraft_kv::{Query, RangeRequest, SortOrder, SortTarget, StateMachine};

/// Buckets that etcd expects, and fills itself.
const EMPTY_BUCKETS: [&str; 7] =
    ["alarm", "auth", "authRoles", "authUsers", "cluster", "members", "members_removed"];

/// Lease in etcd's storage format.
#[derive(Clone, PartialEq, Eq, Message)]
struct StoredLease {
    #[prost(int64, tag = "1")]
    id: i64,
    /// Granted duration in seconds.
    #[prost(int64, tag = "2")]
    ttl: i64,
    /// Seconds left at the last checkpoint, if there was one.
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

/// Writes the keys and leases of `machine` to the empty `file`. Returns the length of the file.
pub fn write(machine: &StateMachine, file: &mut File) -> io::Result<u64> {
    let mut database = Database::create(BufWriter::new(&mut *file))?;
    for name in EMPTY_BUCKETS {
        database.add_bucket(name, [])?;
    }
    let by_revision = RangeRequest {
        sort_target: SortTarget::Mod,
        sort_order: SortOrder::Ascend,
        ..RangeRequest::default()
    };
    let answer = machine.query_whole(&Query::Range(by_revision), &|| true);
    // A transaction can change several keys at one revision.
    let mut last = (Revision(0), 0);
    let records = answer.items.into_iter().map(|item| {
        last = (item.mod_revision, if item.mod_revision == last.0 { last.1 + 1 } else { 0 });
        (revision_key(last.0, last.1), key_value(item).encode_to_vec())
    });
    database.add_bucket("key", records)?;
    let leases = machine.all_leases().map(|lease| {
        let (id, ttl, remaining_ttl) = (lease.id.0, lease.granted, lease.remaining);
        let [id, ttl, remaining_ttl] = [id, ttl, remaining_ttl].map(|it| it as i64);
        (id.to_be_bytes().to_vec(), StoredLease { id, ttl, remaining_ttl }.encode_to_vec())
    });
    database.add_bucket("lease", leases)?;
    let compacted = revision_key(answer.revision, 0);
    let meta = ["finishedCompactRev", "scheduledCompactRev"];
    database.add_bucket("meta", meta.map(|key| (key.into(), compacted.clone())))?;
    database.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?;
    append_checksum(file)
}

/// Returns a key of etcd's bucket `key`: a revision, and the number of a change within it.
fn revision_key(revision: Revision, number: u64) -> Vec<u8> {
    [&revision.0.to_be_bytes()[..], b"_", &number.to_be_bytes()].concat()
}

/// Appends the SHA-256 of the file's contents. Returns the length of the file.
fn append_checksum(file: &mut File) -> io::Result<u64> {
    file.seek(SeekFrom::Start(0))?;
    let (mut sum, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            count => sum.update(&buffer[..count]),
        }
    }
    file.write_all(&sum.finalize())?;
    file.stream_position()
}
