//! Snapshots for etcd's clients: the node's own file in the form that `etcdctl snapshot save`
//! accepts.
//!
//! # The problem
//! `etcdctl` writes the bytes that it receives to a file. It checks only that the length modulo 512
//! is 32, as for a database of whole pages followed by its SHA-256. A kvraft snapshot can have any
//! length, and `kvctl` must find its end to restore it.
//!
//! # The rule
//! ```text
//! the snapshot's file · zeros · "kvraftsn" · its length u64 │ SHA-256 of all before
//!                              a multiple of 512 bytes      │ 32 bytes, a message of its own
//! ```
//! The length is little-endian. `kvctl snapshot restore` accepts such a file and verifies the
//! checksum ([`unwrap`]).
//!
//! # Caveats
//! `etcdutl snapshot status` and `restore` cannot read the file, because it is not an etcd
//! database. `kvctl snapshot convert` creates one from it
//! (`kvraft-etcd-snapshot`).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tonic::Status;

use super::backend::{Backend, SnapshotBytes};
use super::call::{Replies, reply};
use kvraft_schema::pb::etcdserverpb::SnapshotResponse;

/// Payload of a message in bytes. Same as in etcd.
const BLOB_BYTES: u64 = 32 << 10;

/// Divisor of the file's length without the checksum.
pub(crate) const PAGE_BYTES: u64 = 512;

pub(crate) const MAGIC: [u8; 8] = *b"kvraftsn";

/// Length of the magic number and the length field.
pub(crate) const TRAILER_BYTES: u64 = 16;

/// Length of the checksum.
const CHECKSUM_BYTES: u64 = 32;

/// Version of the cluster and of its data: the program's version with a zero as its last number.
pub const CLUSTER_VERSION: &str = "3.6.0";

/// Sends the newest snapshot. Reads the file on another thread, because a slow disk must not block
/// the node.
pub async fn send(
    backend: &dyn Backend,
    replies: &Replies<SnapshotResponse>,
) -> Result<(), Status> {
    let failed = |why: String| Status::unavailable(format!("etcdserver: {why}"));
    let snapshot = backend.open_snapshot().map_err(failed)?;
    let (total, mut sent, mut sum) = (snapshot.padded(), 0, Sha256::new());
    while sent < total {
        let (from, length, it) = (sent, BLOB_BYTES.min(total - sent), snapshot.clone());
        let read = tokio::task::spawn_blocking(move || it.read(from, length)).await;
        let blob = read.map_err(|error| failed(error.to_string()))?;
        let blob = blob.map_err(|error| failed(format!("cannot read the snapshot: {error}")))?;
        sum.update(&blob);
        sent += length;
        let (remaining_bytes, blob) = (total - sent, Bytes::from(blob));
        if reply(replies, message(remaining_bytes, blob)).await.is_err() {
            return Ok(());
        }
    }
    let blob = Bytes::from(sum.finalize().to_vec());
    let _ = reply(replies, message(0, blob)).await;
    Ok(())
}

fn message(remaining_bytes: u64, blob: Bytes) -> SnapshotResponse {
    SnapshotResponse { header: None, remaining_bytes, blob, version: CLUSTER_VERSION.to_owned() }
}

/// Error in a file that `etcdctl snapshot save` wrote.
#[derive(Debug, thiserror::Error)]
pub enum UnwrapError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("its SHA-256 checksum does not match its contents")]
    WrongSum,
    #[error("its trailer declares a snapshot of {said} bytes, but it contains {has} bytes")]
    WrongLength { said: u64, has: u64 },
}

/// Returns the length of the snapshot in `file` if `etcdctl snapshot save` wrote the file, or
/// `None` if it is a plain snapshot. Reads the whole file to verify the checksum.
pub fn unwrap(file: &File) -> Result<Option<u64>, UnwrapError> {
    let whole = file.metadata()?.len();
    let Some(body) = whole
        .checked_sub(CHECKSUM_BYTES)
        .filter(|body| body.is_multiple_of(PAGE_BYTES) && *body >= PAGE_BYTES)
    else {
        return Ok(None);
    };
    let mut trailer = [0; TRAILER_BYTES as usize];
    file.read_exact_at(&mut trailer, body - TRAILER_BYTES)?;
    let (magic, length) = trailer.split_at(MAGIC.len());
    if magic != MAGIC {
        return Ok(None);
    }
    let said = length.try_into().map(u64::from_le_bytes).unwrap_or_default();
    if (said.saturating_add(TRAILER_BYTES)).checked_next_multiple_of(PAGE_BYTES) != Some(body) {
        return Err(UnwrapError::WrongLength { said, has: body });
    }
    let mut expected = [0; CHECKSUM_BYTES as usize];
    file.read_exact_at(&mut expected, body)?;
    let (mut sum, mut at, mut buffer) = (Sha256::new(), 0, vec![0; 1 << 20]);
    while at < body {
        let length = (body - at).min(buffer.len() as u64);
        let part = &mut buffer[..length as usize];
        file.read_exact_at(part, at)?;
        sum.update(&*part);
        at += length;
    }
    if sum.finalize()[..] != expected {
        return Err(UnwrapError::WrongSum);
    }
    Ok(Some(said))
}

impl SnapshotBytes {
    pub fn new(file: Arc<File>, bytes: u64) -> SnapshotBytes {
        SnapshotBytes { file, bytes }
    }

    /// Returns the length of the file including padding and trailer.
    fn padded(&self) -> u64 {
        (self.bytes + TRAILER_BYTES).next_multiple_of(PAGE_BYTES)
    }

    /// Reads `length` bytes from `offset` on, of the file including padding and trailer.
    fn read(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut blob = vec![0; length as usize];
        let of_file = self.bytes.saturating_sub(offset).min(length) as usize;
        self.file.read_exact_at(&mut blob[..of_file], offset)?;
        let trailer = [MAGIC, self.bytes.to_le_bytes()].concat();
        let at = self.padded() - TRAILER_BYTES;
        for (position, byte) in (at..).zip(trailer) {
            if let Some(slot) =
                position.checked_sub(offset).and_then(|it| blob.get_mut(it as usize))
            {
                *slot = byte;
            }
        }
        Ok(blob)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Returns the file that a client writes when it receives blobs of the given length.
    fn wrapped(content: &[u8], blob: u64) -> Vec<u8> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        let snapshot = SnapshotBytes::new(Arc::new(file), content.len() as u64);
        let (total, mut all) = (snapshot.padded(), Vec::new());
        while (all.len() as u64) < total {
            let at = all.len() as u64;
            all.extend(snapshot.read(at, blob.min(total - at)).unwrap());
        }
        let sum = Sha256::digest(&all);
        all.extend_from_slice(&sum);
        all
    }

    fn of(bytes: &[u8]) -> Result<Option<u64>, UnwrapError> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        unwrap(&file)
    }

    #[test]
    fn snapshots_of_any_length_round_trip() {
        for length in [0, 1, 495, 496, 497, 512, 1000, 1008, 1009, 5000] {
            let content: Vec<u8> = (0..length).map(|at| (at % 251) as u8 + 1).collect();
            let all = wrapped(&content, 700);
            assert_eq!(all.len() % 512, 32, "etcdctl requires this length");
            assert_eq!(all, wrapped(&content, 3), "the chunk size must not matter");
            assert_eq!(all[..content.len()], content);
            assert_eq!(of(&all).unwrap(), Some(length));
        }
    }

    #[test]
    fn damage_is_reported_and_other_files_are_ignored() {
        let all = wrapped(&[7; 1000], 512);
        for at in [0, 999, 1001, all.len() - 1] {
            let mut damaged = all.clone();
            damaged[at] ^= 1;
            assert!(matches!(of(&damaged), Err(UnwrapError::WrongSum)), "{at}");
        }
        let mut damaged = all.clone();
        let length_at = all.len() - 32 - 8;
        damaged[length_at + 2] ^= 1;
        assert!(matches!(of(&damaged), Err(UnwrapError::WrongLength { .. })));
        assert_eq!(of(&[7; 1000]).unwrap(), None);
        assert_eq!(of(&[7; 1024 + 32]).unwrap(), None);
        assert_eq!(of(&[]).unwrap(), None);
    }
}
