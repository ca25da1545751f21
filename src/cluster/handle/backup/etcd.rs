//! Download of etcd's snapshot: a bbolt database, followed by its SHA-256.

use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};

use super::{BackupRequest, Destination, Fetched, SAVE_SURVIVOR, unwritable, without_quorum};
use crate::ClusterHandle;
use crate::backup_cipher::Sink;
use crate::etcd_cluster::{self, EtcdCluster, NAME_MEMBERS, with_timeout};
use kvraft_control::SnapshotDescription;
use kvraft_etcd_client::{AuthError, Client, pb};
use kvraft_grpc::etcd_snapshot::CHECKSUM_BYTES;
use kvraft_kv::Query;
use kvraft_kv::protocol::Consistency;
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::store_client::StoreClient;
use kvraft_types::{LogIndex, Revision, Term};

/// Pause between two surveys of members that are behind.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const SAVE_ANY_MEMBER: &str = "to save what any member has, even if it is behind, add --stale";

/// Waits until every member behind a proxy has applied the writes that are acknowledged by now.
/// The proxy may take a backup from any of them.
pub async fn catch_up_behind_proxy(etcd: &EtcdCluster, limit: Duration) -> Result<(), Failure> {
    let deadline = Instant::now() + limit;
    let read = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
    let answer = with_timeout(&etcd.client, limit).range(read).await;
    let answer = answer.map_err(|error| without_quorum(error.into(), SAVE_ANY_MEMBER))?;
    let revision = answer.header.unwrap_or_default().revision;
    loop {
        let survey = etcd.survey().await?;
        let Some(behind) = survey.voters().find(|it| it.header().revision < revision) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            let node = behind.node();
            let why = format!("the proxy may choose node {node}, which lacks acknowledged writes");
            return Err(Failure::no_quorum(why).next(NAME_MEMBERS).next(SAVE_ANY_MEMBER));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// etcd does not describe its snapshot, so the index, like the revision, is a lower bound.
pub async fn fetch(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    request: &BackupRequest,
    destination: Destination<'_>,
) -> Result<Fetched, Failure> {
    let survey = etcd.survey().await?;
    let member = match request.node {
        Some(node) => etcd_cluster::contact(&survey, node)?,
        None => etcd_cluster::voter(&survey, None)?,
    };
    if member.status.is_learner {
        return Err(Failure::usage("a learner of etcd gives no snapshot: name a voter"));
    }
    let client = with_timeout(&member.client, request.timeout);
    let mut revision = Revision(unsigned(member.header().revision));
    if !request.is_stale {
        // The member answers this read only after it has applied every acknowledged write.
        let store = StoreClient::from(client.clone());
        let read = store.query(&Query::Revision, Consistency::Linearizable).await;
        revision = read.map_err(|error| without_quorum(error.into(), SAVE_SURVIVOR))?.0.revision;
    }
    let status = client.status().await?;
    let index = LogIndex(status.raft_applied_index);
    let term = Term(status.raft_term);
    let mut sink = destination.open()?;
    let bytes = copy(cluster, &client, &mut sink, request.timeout).await?;
    sink.finish().map_err(unwritable)?;
    let snapshot = SnapshotDescription { index, term, bytes };
    Ok(Fetched { node: member.node(), revision, snapshot })
}

/// Copies a member's snapshot, verifies it and returns its size. Each piece has the time `limit`.
async fn copy(
    cluster: &ClusterHandle,
    client: &Client,
    sink: &mut Sink<'_>,
    limit: Duration,
) -> Result<u64, Failure> {
    let describe =
        |problem: &str| format!("cannot copy the snapshot of {}: {problem}", client.endpoint());
    let mut stream = client.snapshot().await?;
    let progress = cluster.operator.begin_copy("copying", None);
    let mut hash = Sha256::new();
    let mut tail = Vec::new();
    let mut bytes = 0;
    loop {
        let piece = match timeout(limit, stream.message()).await {
            Ok(Ok(Some(piece))) => piece.blob,
            Ok(Ok(None)) if hash.finalize_reset()[..] == tail[..] => return Ok(bytes),
            Ok(Ok(None)) => return Err(Failure::failed(describe("its checksum is wrong"))),
            Ok(Err(status)) => {
                let failure = Failure::failed(describe(status.message()));
                return Err(failure.denied_by(AuthError::decode(status.message())));
            }
            Err(_) => return Err(Failure::no_quorum(describe("the member has stopped sending"))),
        };
        sink.push(&piece).map_err(|error| Failure::failed(describe(&error.to_string())))?;
        tail.extend_from_slice(&piece);
        hash.update(tail.drain(..tail.len().saturating_sub(CHECKSUM_BYTES)));
        bytes += piece.len() as u64;
        progress.copied(bytes);
    }
}
