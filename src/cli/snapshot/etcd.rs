//! etcd's snapshots: a bbolt database, followed by its SHA-256.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::failure::{Exit, Failure};
use crate::output::Progress;
use kvraft_etcd_client::Client;

const CHECKSUM_BYTES: usize = 32;
/// Magic number of bbolt, which follows the header of the first page.
const MAGIC: u32 = 0xED0C_DAED;
const MAGIC_OFFSET: u64 = 16;

pub fn is_snapshot(path: &Path) -> bool {
    let mut magic = [0; 4];
    // Opening a pipe would wait for a writer.
    path.is_file()
        && File::open(path).and_then(|it| it.read_exact_at(&mut magic, MAGIC_OFFSET)).is_ok()
        && magic == MAGIC.to_le_bytes()
}

/// Copies a member's snapshot, verifies it and returns its size. Each piece has the time `limit`.
pub async fn copy(client: &Client, mut file: &File, limit: Duration) -> Result<u64, Failure> {
    let broken = |exit, why: &str| {
        Failure::new(exit, format!("cannot copy the snapshot of {}: {why}", client.endpoint()))
    };
    let (mut stream, progress) = (client.snapshot().await?, Progress::bytes("copying", None));
    let (mut hash, mut tail, mut bytes) = (Sha256::new(), Vec::new(), 0);
    loop {
        let piece = match timeout(limit, stream.message()).await {
            Ok(Ok(Some(piece))) => piece.blob,
            Ok(Ok(None)) if hash.finalize_reset()[..] == tail[..] => return Ok(bytes),
            Ok(Ok(None)) => return Err(broken(Exit::Failed, "its checksum is wrong")),
            Ok(Err(status)) => return Err(broken(Exit::Failed, status.message())),
            Err(_) => return Err(broken(Exit::NoQuorum, "the member has stopped sending")),
        };
        file.write_all(&piece).map_err(|error| broken(Exit::Failed, &error.to_string()))?;
        tail.extend_from_slice(&piece);
        hash.update(tail.drain(..tail.len().saturating_sub(CHECKSUM_BYTES)));
        bytes += piece.len() as u64;
        progress.position(bytes);
    }
}
