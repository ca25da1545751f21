//! Snapshots of etcd, as `etcdctl snapshot save` writes them and `restore` reads them.
//!
//! The snapshot is a database (`bolt`) followed by its SHA-256. etcd keeps one record for each
//! change of a key, by revision. [`write()`] stores only the last change of each key, and marks the
//! database as compacted at its revision. etcd therefore continues from the same revision and
//! refuses reads of earlier ones.
//!
//! Leases keep their IDs and the time left at their last checkpoint. Members and alarms are not
//! included: the new cluster has its own. Sessions have no counterpart in etcd.

mod bolt;
mod read;
pub mod wal;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};

use prost::Message;
use sha2::{Digest, Sha256};

use bolt::Database;
use bolt::reader::{Reader, damaged};
pub use bolt::reader::{declared_length, has_magic};
use kvraft_kv::protocol::etcd::key_value;
use kvraft_kv::{Query, RangeRequest, SortOrder, SortTarget, StateMachine};
use kvraft_types::Revision;
pub use read::{EtcdFacts, applied_index, read};

pub const CHECKSUM_BYTES: usize = 32;

/// Keys of the bucket `meta` that hold the revision of a compaction, in ascending order.
const COMPACTION_MARKS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];

/// Key of the bucket `meta` by which etcd 3.6 and later recognise the format of a database.
const STORAGE_VERSION: &str = "storageVersion";

/// Buckets that etcd expects, and that a new cluster fills itself.
const CLUSTER_BUCKETS: [&str; 4] = ["alarm", "cluster", "members", "members_removed"];
const AUTH_BUCKETS: [&str; 3] = ["auth", "authRoles", "authUsers"];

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
    for name in CLUSTER_BUCKETS.into_iter().chain(AUTH_BUCKETS) {
        database.add_bucket(name, [])?;
    }
    let by_revision = RangeRequest {
        sort_target: SortTarget::Mod,
        sort_order: SortOrder::Ascend,
        ..RangeRequest::default()
    };
    let answer = machine.query_whole(&Query::Range(by_revision), &|| true);
    // etcd's tools take the revision from the last record. If the last change has left none, a
    // record without a key stands in, as after `etcdutl snapshot restore --bump-revision`.
    let newest = answer.items.last().map_or(Revision(1), |item| item.mod_revision);
    let end = (newest < answer.revision).then(|| (revision_key(answer.revision, 0), Vec::new()));
    // A transaction can change several keys at one revision.
    let mut last = (Revision(0), 0);
    let records = answer.items.into_iter().map(|item| {
        last = (item.mod_revision, if item.mod_revision == last.0 { last.1 + 1 } else { 0 });
        (revision_key(last.0, last.1), key_value(item).encode_to_vec())
    });
    database.add_bucket("key", records.chain(end))?;
    let leases = machine.all_leases().map(|lease| {
        let (id, ttl, remaining_ttl) = (lease.id.0, lease.granted, lease.remaining);
        let [id, ttl, remaining_ttl] = [id, ttl, remaining_ttl].map(|it| it as i64);
        (id.to_be_bytes().to_vec(), StoredLease { id, ttl, remaining_ttl }.encode_to_vec())
    });
    database.add_bucket("lease", leases)?;
    database.add_bucket("meta", compaction_marks(answer.revision))?;
    database.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?;
    append_checksum(file)
}

/// Copies etcd's snapshot to the empty `file`, without its members and alarms. With `skip_to`, etcd
/// continues at that later revision, and refuses earlier ones. Returns the length of the file.
pub fn copy(from: impl Read + Seek, skip_to: Option<Revision>, file: &mut File) -> io::Result<u64> {
    let (mut source, _) = open(from)?;
    let mut database = Database::create(BufWriter::new(&mut *file))?;
    for name in CLUSTER_BUCKETS {
        database.add_bucket(name, [])?;
    }
    for name in AUTH_BUCKETS.into_iter().chain(["key", "lease"]) {
        let mut result = Ok(());
        let pairs = source.bucket(name)?.map_while(|it| it.map_err(|why| result = Err(why)).ok());
        let pairs = pairs.map(|(key, value)| (key.to_vec(), value.to_vec()));
        // As in `write`, a record without a key shows the revision to etcd's tools.
        let end = skip_to.filter(|_| name == "key").map(|to| (revision_key(to, 0), Vec::new()));
        database.add_bucket(name, pairs.chain(end))?;
        result?;
    }
    let mut meta = BTreeMap::new();
    for pair in source.bucket("meta")? {
        let (key, value) = pair?;
        // The rest of `meta` describes the log of the old cluster.
        if COMPACTION_MARKS.into_iter().chain([STORAGE_VERSION]).any(|kept| key == kept) {
            meta.insert(key.to_vec(), value.to_vec());
        }
    }
    meta.extend(skip_to.into_iter().flat_map(compaction_marks));
    database.add_bucket("meta", meta)?;
    database.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?;
    append_checksum(file)
}

/// Opens a snapshot and verifies its checksum. Also returns whether it has one.
fn open<F: Read + Seek>(mut file: F) -> io::Result<(Reader<F>, bool)> {
    let mut length = file.seek(SeekFrom::End(0))?;
    // etcd's own rule: every page size is a multiple of 512.
    let has_checksum = length % 512 == CHECKSUM_BYTES as u64;
    if has_checksum {
        length -= CHECKSUM_BYTES as u64;
        file.rewind()?;
        let (computed, mut stored) = (checksum((&mut file).take(length))?, [0; CHECKSUM_BYTES]);
        file.read_exact(&mut stored)?;
        if computed != stored {
            return Err(damaged("its SHA-256 does not match"));
        }
    }
    Ok((Reader::open(file, length)?, has_checksum))
}

fn compaction_marks(revision: Revision) -> [(Vec<u8>, Vec<u8>); 2] {
    COMPACTION_MARKS.map(|key| (key.into(), revision_key(revision, 0)))
}

/// Returns a key of etcd's bucket `key`: a revision, and the number of a change within it.
fn revision_key(revision: Revision, number: u64) -> Vec<u8> {
    [&revision.0.to_be_bytes()[..], b"_", &number.to_be_bytes()].concat()
}

/// Appends the SHA-256 of the file's contents. Returns the length of the file.
fn append_checksum(file: &mut File) -> io::Result<u64> {
    file.rewind()?;
    let sum = checksum(&mut *file)?;
    file.write_all(&sum)?;
    file.stream_position()
}

fn checksum(mut input: impl Read) -> io::Result<[u8; CHECKSUM_BYTES]> {
    let (mut sum, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    loop {
        match input.read(&mut buffer)? {
            0 => return Ok(sum.finalize().into()),
            count => sum.update(&buffer[..count]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// Returns an empty database as etcd 3.6 writes it.
    fn database_of_3_6() -> Cursor<Vec<u8>> {
        let mut database = Database::create(Cursor::new(Vec::new())).unwrap();
        for name in CLUSTER_BUCKETS.into_iter().chain(AUTH_BUCKETS).chain(["key", "lease"]) {
            database.add_bucket(name, []).unwrap();
        }
        database.add_bucket("meta", [(STORAGE_VERSION.into(), "3.6.0".into())]).unwrap();
        database.finish().unwrap()
    }

    #[test]
    fn a_copy_keeps_the_storage_version() {
        for skip_to in [None, Some(Revision(100))] {
            let mut file = tempfile::tempfile().unwrap();
            copy(database_of_3_6(), skip_to, &mut file).unwrap();
            let (machine, facts) = read(file).unwrap();
            assert_eq!(facts.storage_version.as_deref(), Some("3.6.0"));
            assert_eq!(machine.revision(), skip_to.unwrap_or(Revision(1)));
        }
    }
}
