//! Costs that must not grow with the state: disk writes, pauses, and the return of a follower.
//!
//! The clients overwrite random keys with values of 4 KiB. Bytes written are those that a node
//! passes to the kernel for its files.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use kvraft::testing::Cluster;
use kvraft_client::load_generator;
use kvraft_client::load_generator::Workload;
use kvraft_types::NodeId;

use crate::{Options, applied_index, commit_index, connections, measure, workload};

const VALUE_BYTES: usize = 4096;

pub fn measure_costs(options: &Options) -> Result<()> {
    let state = options.state_mib << 20;
    let keys = state / VALUE_BYTES as u64;
    let cluster = Cluster::start(3)?;
    let fill = workload(options, keys, VALUE_BYTES, 1);
    let filled = cluster.block_on(load_generator::fill(&connections(&cluster)?, &fill));
    filled.map_err(|error| anyhow!(error))?;
    let mut load = Workload { warm_up: Duration::ZERO, ..fill };
    let leader = cluster.leader()?;
    let follower = *cluster.nodes().iter().find(|id| **id != leader).context("no follower")?;

    let before = figure(&cluster, follower, "io", "wchar:")?;
    let (put, slowest, disk) = overwrite(&cluster, &mut load, 3 * state)?;
    println!(
        "growth: {} MiB; {:.2} bytes written per byte put; slowest put {slowest:.0?}; \
         up to {:.2} times the data on disk",
        options.state_mib,
        (figure(&cluster, follower, "io", "wchar:")? - before) / put,
        disk / state as f64,
    );

    // The second absence is too long for the log that the leader keeps.
    for missed in [state / 5, 5 * state / 2] {
        let usual = figure(&cluster, follower, "status", "VmRSS:")?;
        cluster.stop(follower)?;
        let (put, ..) = overwrite(&cluster, &mut load, missed)?;
        let (before, goal) = (sent_bytes(&cluster, follower)?, commit_index(&cluster)?);
        cluster.start_node(follower)?;
        while applied_index(&cluster, follower)? < goal {
            std::thread::sleep(Duration::from_millis(100));
        }
        println!(
            "growth: a follower missed {:.0} MB and received {:.0} MB; its memory peaked at {:.2} \
             times the usual",
            put / 1e6,
            (sent_bytes(&cluster, follower)? - before) / 1e6,
            figure(&cluster, follower, "status", "VmHWM:")? / usual,
        );
    }
    cluster.down()?;
    Ok(())
}

/// Puts at least `bytes`. Returns their number, the slowest put, and a node's peak use of its disk.
fn overwrite(cluster: &Cluster, load: &mut Workload, bytes: u64) -> Result<(f64, Duration, f64)> {
    let (mut put, mut slowest, mut disk) = (0, Duration::ZERO, 0);
    while put < bytes {
        (load.seed, load.duration) = (load.seed + 1, Duration::from_millis(500));
        let report = measure(cluster, load)?;
        put += report.operations * VALUE_BYTES as u64;
        slowest = slowest.max(report.latency_at(1.0));
        for node in cluster.nodes() {
            let files = cluster.directory().node(node).log_directory().read_dir()?;
            disk = disk.max(files.filter_map(|it| Some(it.ok()?.metadata().ok()?.len())).sum());
        }
    }
    Ok((put as f64, slowest, disk as f64))
}

/// Returns the bytes that the other nodes have sent to `node`.
fn sent_bytes(cluster: &Cluster, node: NodeId) -> Result<f64> {
    let reports = cluster.status()?.nodes.into_iter().filter_map(|it| it.report);
    let links = reports.flat_map(|it| it.links).filter(|link| link.peer == node);
    Ok(links.map(|link| link.sent_bytes as f64).sum())
}

/// Returns the number after `name` in a file of the node's process.
fn figure(cluster: &Cluster, node: NodeId, file: &str, name: &str) -> Result<f64> {
    let pid = cluster.status()?.node(node).and_then(|it| it.pid).context("the node is down")?;
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let mut words = text.split_whitespace().skip_while(|word| *word != name);
    Ok(words.nth(1).with_context(|| format!("{file} has no {name}"))?.parse()?)
}
