//! Resident memory after many writes, on nodes that keep the last 1,000 revisions.
//!
//! Both systems start with this retention. etcd applies it only every five minutes, so the
//! benchmark also compacts both explicitly every 10,000 writes.

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::StreamExt;
use kvraft_client::load_generator;
use kvraft_config::retention::Retention;
use kvraft_types::Random;
use serde_json::json;

use crate::Options;
use crate::etcd::Etcd;
use crate::grpc::Connection;
use crate::over_grpc::OverGrpc;
use crate::report::Report;
use crate::system::System;

const KEPT_REVISIONS: u64 = 1000;
const WRITES_PER_COMPACTION: u64 = 10_000;

pub async fn run(
    options: &Options,
    directory: &tempfile::TempDir,
    report: &mut Report,
) -> Result<()> {
    let members = options.fewest_members();
    let ours = OverGrpc::start_with_retention(
        members,
        directory.path(),
        Retention::Revisions(KEPT_REVISIONS),
    )
    .await?;
    let etcd =
        Etcd::start_with_retention(members, directory.path(), Retention::Revisions(KEPT_REVISIONS))
            .await?;
    write(&ours, options).await.context("kvraft")?;
    write(&etcd, options).await.context("etcd")?;
    let (a, b) = (ours.memory().await?, etcd.memory().await?);
    let sum = |all: &[u64]| all.iter().sum::<u64>() as f64 / f64::from(1 << 20);
    println!(
        "\n{members} members, {} puts to {} keys, the last {KEPT_REVISIONS} revisions kept: \
         resident memory",
        options.forgetting, options.keys
    );
    println!("  kvraft {:>9.0} MiB", sum(&a));
    println!("  etcd   {:>9.0} MiB", sum(&b));
    println!("  ratio  {:>9.2}", sum(&a) / sum(&b));
    report.forgetting = json!({
        "members": members, "writes": options.forgetting, "revisions": KEPT_REVISIONS,
        "kvraft_resident_bytes": a, "etcd_resident_bytes": b, "ratio": sum(&a) / sum(&b),
    });
    ours.stop().await?;
    etcd.stop().await
}

async fn write<S>(system: &S, options: &Options) -> Result<()>
where
    S: System<Connection = Connection>,
{
    let connections = system.connections(64).await?;
    let value = load_generator::value(options.value_bytes);
    let mut random = Random::from_seed(1);
    let mut left = options.forgetting;
    while left > 0 {
        let batch = left.min(WRITES_PER_COMPACTION);
        left -= batch;
        let keys: Vec<Bytes> =
            (0..batch).map(|_| load_generator::key(random.below(options.keys))).collect();
        let mut writes = futures::stream::iter(keys.into_iter().zip(connections.iter().cycle()))
            .map(|(key, connection)| connection.put_one(key, value.clone()))
            .buffer_unordered(64);
        let mut newest = 0;
        while let Some(written) = writes.next().await {
            newest = newest.max(written.map_err(|error| anyhow!("a put failed: {error}"))?);
        }
        let kept = newest - KEPT_REVISIONS.cast_signed();
        if kept > 0 {
            match connections[0].compact(kept).await {
                // Automatic compaction may have run first.
                Err(error) if !error.contains("compacted") => return Err(anyhow!(error)),
                _ => {}
            }
        }
    }
    Ok(())
}
