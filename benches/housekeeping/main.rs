//! Cost of housekeeping: snapshots, followers that catch up or stay down, and monitoring.
//!
//! **The problem.** A store that is fast on an empty disk may stall for a second whenever it writes
//! a snapshot, or starve its clients while a follower catches up.
//!
//! **The rule.** Each result is a ratio within one run: the same cluster and load, first
//! undisturbed and then during housekeeping. Clusters have three nodes (five for *watched*), with
//! fsync on.
//!
//! - *snapshot*: puts to a state of `--state-mib`, without and with snapshots on all nodes. Reports
//!   the gap between two acknowledgements (99.9th percentile and maximum).
//! - *catch-up*: a follower is down for `--missed` entries and comes back under load: see
//!   [`catch_up`].
//! - *growth*: disk writes, pauses and catch-up with a state of `--state-mib`: see [`growth`].
//! - *dead follower*: `--dead` entries with one follower down. Reports the leader's resident memory
//!   and log size.
//! - *watched*: puts without and with metric scrapes and open console pages: see [`monitoring`].
//!
//! **The caveats.** The load generator and the nodes share the machine's cores. The disk's speed is
//! measured on the same file system, with one writer that syncs after each MiB.

mod catch_up;
mod growth;
mod instructions;
mod monitoring;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use clap::Parser;
use kvraft::testing::Cluster;
use kvraft_client::load_generator::{Mix, Report, Target, Workload};
use kvraft_client::{Client, load_generator};
use kvraft_host::observe::ProcessStats;
use kvraft_kv::protocol::Consistency;
use kvraft_types::{LogIndex, NodeId};

#[derive(Parser, Debug)]
#[command(name = "make bench-housekeeping ARGS=…")]
struct Options {
    /// Parts to run: snapshot, catch-up, growth, dead-follower, watched.
    #[arg(long, value_delimiter = ',',
          default_values = ["snapshot", "catch-up", "growth", "dead-follower", "watched"])]
    parts: Vec<String>,
    /// Size of the state for snapshot and growth, in MiB.
    #[arg(long, default_value_t = 1024)]
    state_mib: u64,
    /// Entries that a follower misses.
    #[arg(long, default_value_t = 100_000)]
    missed: u64,
    /// Entries written while a follower is dead.
    #[arg(long, default_value_t = 10_000_000)]
    dead: u64,
    /// Number of open console pages while the cluster is monitored.
    #[arg(long, default_value_t = 3)]
    pages: usize,
    /// Number of clients, each with one put in flight.
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of rounds; use their median.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Length of a measurement in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// Adapter between the native client and the load generator.
struct Connection(Client);

impl Target for Connection {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        self.0.put(key, value).await.map(drop).map_err(|error| error.to_string())
    }

    async fn get(&self, key: Bytes, stale: bool) -> Result<(), String> {
        let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
        self.0.get(key, consistency).await.map(drop).map_err(|error| error.to_string())
    }
}

fn main() -> Result<()> {
    let options = Options::parse();
    for part in &options.parts {
        match part.as_str() {
            "snapshot" => snapshot(&options)?,
            "catch-up" => catch_up::measure(&options)?,
            "growth" => growth::measure_costs(&options)?,
            "instructions" => instructions::compare()?,
            "dead-follower" => dead_follower(&options)?,
            "watched" => monitoring::measure_pairs(&options)?,
            other => bail!("unknown part `{other}`"),
        }
    }
    Ok(())
}

fn workload(options: &Options, keys: u64, value_bytes: usize, seconds: u64) -> Workload {
    Workload {
        mix: Mix::Put,
        clients: options.clients,
        value_bytes,
        keys,
        warm_up: Duration::from_secs(1),
        duration: Duration::from_secs(seconds),
        seed: 7,
    }
}

fn connections(cluster: &Cluster) -> Result<Vec<Connection>> {
    (0..4).map(|_| Ok(Connection(cluster.client()?))).collect()
}

fn measure(cluster: &Cluster, workload: &Workload) -> Result<Report> {
    let targets = connections(cluster)?;
    let report = cluster.block_on(load_generator::run(&targets, workload));
    ensure!(report.errors == 0, "{} errors: {:?}", report.errors, report.first_error);
    Ok(report)
}

/// Runs kvctl on the cluster, in the background.
fn kvctl(cluster: &Cluster, arguments: &[&str]) -> Result<std::process::Child> {
    let kvctl = std::env::current_exe()?.with_file_name("kvctl");
    Command::new(&kvctl)
        .args(arguments)
        .env("KVRAFT_HOME", cluster.home())
        .stdout(std::process::Stdio::null())
        .spawn()
        .with_context(|| format!("running {}", kvctl.display()))
}

fn snapshot(options: &Options) -> Result<()> {
    const VALUE: usize = 4096;
    let keys = (options.state_mib << 20) / VALUE as u64;
    let cluster = Cluster::start(3)?;
    let targets = connections(&cluster)?;
    let fill = Workload { mix: Mix::Get, ..workload(options, keys, VALUE, 0) };
    cluster.block_on(load_generator::fill(&targets, &fill)).map_err(|error| anyhow!(error))?;
    println!("snapshot: loaded {keys} keys of {VALUE} B");
    let load = workload(options, keys, 256, options.seconds);
    for round in 1..=options.rounds {
        let plain = measure(&cluster, &load)?;
        let mut child = kvctl(&cluster, &["snapshot", "now", "--node", "all"])?;
        let during = measure(&cluster, &load)?;
        ensure!(child.wait()?.success(), "the snapshots were not taken");
        let gap = |report: &Report, at| report.gap_at(at).as_secs_f64() * 1e3;
        println!(
            "round {round}: {:.0} puts/s, gap p99.9 {:.2} ms, longest {:.1} ms; with snapshots \
             {:.0} puts/s, gap p99.9 {:.2} ms, longest {:.1} ms; ratio of p99.9 {:.2}",
            plain.rate(),
            gap(&plain, 0.999),
            gap(&plain, 1.0),
            during.rate(),
            gap(&during, 0.999),
            gap(&during, 1.0),
            gap(&during, 0.999) / gap(&plain, 0.999),
        );
    }
    cluster.down()?;
    Ok(())
}

fn commit_index(cluster: &Cluster) -> Result<LogIndex> {
    let status = cluster.status()?;
    let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    reports.map(|report| report.commit_index).max().context("no node reports its status")
}

fn applied_index(cluster: &Cluster, node: NodeId) -> Result<LogIndex> {
    let status = cluster.status()?;
    let report = status.node(node).and_then(|node| node.report.as_ref());
    Ok(report.map(|report| report.applied_index).unwrap_or_default())
}

/// Writes until the log has grown by `entries`.
fn write_entries(cluster: &Cluster, options: &Options, entries: u64) -> Result<()> {
    let goal = commit_index(cluster)? + entries;
    while commit_index(cluster)? < goal {
        let load = Workload { warm_up: Duration::ZERO, ..workload(options, 10_000, 256, 1) };
        measure(cluster, &load)?;
    }
    Ok(())
}

fn dead_follower(options: &Options) -> Result<()> {
    let cluster = Cluster::start(3)?;
    let leader = cluster.leader()?;
    let follower = *cluster.nodes().iter().find(|id| **id != leader).context("no follower")?;
    write_entries(&cluster, options, 50_000)?;
    cluster.stop(follower)?;
    let mut written = 0;
    let step = (options.dead / 10).max(1);
    while written < options.dead {
        write_entries(&cluster, options, step)?;
        written += step;
        let status = cluster.status()?;
        let node = status.leader.and_then(|id| status.node(id)).context("no leader")?;
        let pid = node.pid.context("the leader is not running")?;
        let report = node.report.as_ref().context("the leader reports no status")?;
        println!(
            "dead follower: {written} entries, the leader uses {:.0} MiB of memory, its log {:.0} \
             MiB in {} segments",
            ProcessStats::of_process(pid)?.resident_bytes as f64 / f64::from(1 << 20),
            report.log_bytes as f64 / f64::from(1 << 20),
            report.segments,
        );
    }
    let goal = commit_index(&cluster)?;
    cluster.start_node(follower)?;
    let began = Instant::now();
    while applied_index(&cluster, follower)? < goal {
        ensure!(began.elapsed() < Duration::from_secs(120), "the follower did not catch up");
        std::thread::sleep(Duration::from_millis(20));
    }
    println!("dead follower: restarted, and caught up after {:.2?}", began.elapsed());
    cluster.down()?;
    Ok(())
}
