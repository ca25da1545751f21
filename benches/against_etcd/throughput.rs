//! Throughput and latency, measured in interleaved rounds on clusters of the same size.

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use kvraft_client::load_generator;
use kvraft_client::load_generator::{Mix, Report as Measured, Target, Workload};
use kvraft_types::Random;

use crate::etcd::Etcd;
use crate::machine::{Machine, ResourceUsage};
use crate::noop_server::NoopCluster;
use crate::report::{Comparison, Report};
use crate::system::{CompareAndSwap, System};
use crate::{Op, Options, Protocol};

/// Measures every operation with every number of clients, on two clusters of the same size.
pub async fn run<O: System>(
    options: &Options,
    members: usize,
    directory: &tempfile::TempDir,
    report: &mut Report,
) -> Result<()> {
    if options.ops.is_empty() || options.clients.is_empty() {
        return Ok(());
    }
    let ours = start::<O>(options, members, directory.path()).await?;
    let etcd = start::<Etcd>(options, members, directory.path()).await?;
    let mut workload = options.workload();
    fill(&ours, &workload).await?;
    fill(&etcd, &workload).await?;
    for &op in &options.ops {
        // The no-op server answers only reads, and has no TLS and no users.
        let noop = match (options.over, op) {
            (Protocol::Grpc, Op::Get | Op::StaleGet) if !options.tls && !options.auth => {
                Some(NoopCluster::start(members, options.keys, options.value_bytes).await?)
            }
            _ => None,
        };
        for &clients in &options.clients {
            workload.clients = clients;
            let our_connections = ours.connections(clients).await?;
            let etcd_connections = etcd.connections(clients).await?;
            let mut comparison = Comparison::new(members, op, clients);
            for n in 0..options.rounds {
                workload.seed = n as u64;
                comparison.ours.push(round(&ours, &our_connections, &workload, op).await?);
                comparison.etcd.push(round(&etcd, &etcd_connections, &workload, op).await?);
                if let Some(noop) = &noop {
                    let connections = noop.connections(clients).await?;
                    let pids = noop.pids();
                    comparison.noop.push(timed(&pids, &connections, &workload, op).await?);
                }
            }
            report.comparison(comparison);
        }
    }
    ours.stop().await?;
    etcd.stop().await
}

/// Puts one round of each load on a cluster of `S` alone, and reports nothing.
pub async fn train<S: System>(options: &Options, directory: &Path) -> Result<()> {
    let cluster = start::<S>(options, options.fewest_members(), directory).await?;
    fill(&cluster, &options.workload()).await?;
    for &op in &options.ops {
        for &clients in &options.clients {
            let connections = cluster.connections(clients).await?;
            round(&cluster, &connections, &Workload { clients, ..options.workload() }, op).await?;
        }
    }
    cluster.stop().await
}

async fn start<S: System>(options: &Options, members: usize, directory: &Path) -> Result<S> {
    match options.keep {
        Some(kept) => S::start_with_retention(members, directory, kept).await,
        None => S::start(members, directory).await,
    }
}

/// Writes every key once.
pub async fn fill<S: System>(system: &S, workload: &Workload) -> Result<()> {
    let connections = system.connections(64).await?;
    let filled = load_generator::fill(&connections, workload).await;
    filled.map_err(|error| anyhow!("filling {}: {error}", S::NAME))
}

/// Runs one round on one cluster. Returns its results and resource usage.
async fn round<S: System>(
    system: &S,
    connections: &[S::Connection],
    workload: &Workload,
    op: Op,
) -> Result<(Measured, ResourceUsage)> {
    let measured = timed(&system.pids().await?, connections, workload, op).await?;
    ensure!(
        measured.0.operations > 0,
        "{} completed nothing in {:?}: {}",
        S::NAME,
        workload.duration,
        measured.0.first_error.as_deref().unwrap_or("no error was reported")
    );
    Ok(measured)
}

async fn timed<C: Target + CompareAndSwap>(
    pids: &[u32],
    connections: &[C],
    workload: &Workload,
    op: Op,
) -> Result<(Measured, ResourceUsage)> {
    // The first half second fills caches and windows and is not counted.
    let warm_up = Workload { duration: Duration::from_millis(500), ..workload.clone() };
    run_load(connections, &warm_up, op).await;
    let before = Machine::now(pids)?;
    let measured = run_load(connections, workload, op).await;
    Ok((measured, before.until(&Machine::now(pids)?)))
}

async fn run_load<C: Target + CompareAndSwap>(
    connections: &[C],
    workload: &Workload,
    op: Op,
) -> Measured {
    let mix = match op {
        Op::Put => Mix::Put,
        Op::Get => Mix::Get,
        Op::StaleGet => Mix::StaleGet,
        Op::Swap => return swaps(connections, workload).await,
    };
    load_generator::run(connections, &Workload { mix, ..workload.clone() }).await
}

/// Runs compare-and-swap operations. Each client has its own key and tracks its revision.
async fn swaps<C: CompareAndSwap>(connections: &[C], workload: &Workload) -> Measured {
    let value = load_generator::value(workload.value_bytes);
    let known = RefCell::new(vec![0; workload.clients]);
    load_generator::drive(connections, workload, async |connection: &C, client, _: &mut Random| {
        let key = Bytes::from(format!("swap/{client:012}"));
        let since = known.borrow()[client];
        let swapped = connection.swap(key.clone(), since, value.clone()).await?;
        let (Ok(revision) | Err(revision)) = swapped;
        known.borrow_mut()[client] = revision;
        // The key may exist from an earlier round, so a client's first swap may fail.
        if swapped.is_ok() || since == 0 { Ok(()) } else { Err("conflicting write".to_owned()) }
    })
    .await
}
