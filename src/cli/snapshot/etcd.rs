//! Download of etcd's snapshot: a bbolt database, followed by its SHA-256.

use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::failure::{Exit, Failure};
use crate::output::Progress;
use kvraft_backup_cipher::Sink;
use kvraft_etcd_client::Client;
use kvraft_etcd_snapshot::CHECKSUM_BYTES;

/// Copies a member's snapshot, verifies it and returns its size. Each piece has the time `limit`.
pub async fn copy(client: &Client, sink: &mut Sink<'_>, limit: Duration) -> Result<u64, Failure> {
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
        sink.push(&piece).map_err(|error| broken(Exit::Failed, &error.to_string()))?;
        tail.extend_from_slice(&piece);
        hash.update(tail.drain(..tail.len().saturating_sub(CHECKSUM_BYTES)));
        bytes += piece.len() as u64;
        progress.position(bytes);
    }
}
