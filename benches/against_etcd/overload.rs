//! The slowest read of a modest client, while others ask too much of the same members.
//!
//! Each round has a new cluster. One reader per member gets a small key every ten milliseconds,
//! from the start of the overload until the members are idle again. The readers have a thread of
//! their own, so that the load generator does not delay them.

#[path = "../../tests/support/suspended_client.rs"]
mod suspended_client;

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use clap::ValueEnum;
use futures::future::{join_all, try_join_all};
use kvraft_schema::pb::etcdserverpb as pb;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;
use serde_json::json;

use crate::Options;
use crate::etcd::Etcd;
use crate::grpc::Connection;
use crate::machine::Machine;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;

const LARGE_VALUE_BYTES: usize = 1_400_000;
const DELETED_KEYS: usize = 100_000;
const PUTS_PER_TRANSACTION: usize = 128;

const READ_INTERVAL: Duration = Duration::from_millis(10);

/// Members are idle if, for this long, they use less than a quarter of a core beside the readers.
const IDLE_WINDOW: Duration = Duration::from_secs(1);
const IDLE_CPU_SECONDS: f64 = 0.25;
const MAX_WINDOWS: usize = 60;

/// Kind of overload. `--scale` multiplies the numbers of its clients.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Overload {
    /// A put with prev_kv, beside 32 clients that list 8 MB and do not read.
    SlowListers,
    /// One deletion of 100,000 keys, for 50 watchers on each member that do not read.
    WatchedDeletion,
    /// One put of 1.4 MB, for 1,000 watchers that do not read.
    UnreadWatches,
    /// 700 concurrent puts of 1.4 MB, each on its own connection.
    LargePuts,
}

#[derive(Serialize)]
struct Round {
    slowest_read_ms: f64,
    /// Growth of the highest term.
    elections: u64,
    /// Highest resident memory of a member during its life.
    peak_mib: f64,
    failed_writes: usize,
}

/// Members of a running cluster, with the leader first.
struct Members {
    addresses: Vec<String>,
    pids: Vec<u32>,
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let open_files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: open_files.maximum, ..open_files })?;
    let members = options.fewest_members();
    println!("\n{members} members under overload, medians of {} rounds", options.overload_rounds);
    println!(
        "{:>43}{:>11}{:>10}{:>15}",
        "slowest read ms", "elections", "peak MiB", "failed writes"
    );
    let mut cases = Vec::new();
    for &overload in &options.overloads {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for _ in 0..options.overload_rounds {
            let kvraft = OverGrpc::start(members, directory).await?;
            let mut addresses = kvraft.addresses().await?;
            addresses.rotate_left(kvraft.leader().await?);
            let running = Members { addresses, pids: kvraft.pids().await? };
            ours.push(round(overload, options.scale, &running).await.context("kvraft")?);
            kvraft.stop().await?;
            if options.without_etcd {
                continue;
            }
            let etcd = Etcd::start(members, directory).await?;
            let mut addresses = etcd.addresses();
            addresses.rotate_left(etcd.leader().await?);
            let running = Members { addresses, pids: etcd.pids().await? };
            theirs.push(round(overload, options.scale, &running).await.context("etcd")?);
            etcd.stop().await?;
        }
        let name = overload.to_possible_value().context("an overload has no name")?;
        let mut ratio = print_row(name.get_name(), "kvraft", &ours);
        if !theirs.is_empty() {
            ratio /= print_row("", "etcd", &theirs);
            println!("  {:<18}{:<8}{ratio:>15.2}", "", "ratio");
        }
        cases.push(json!({ "overload": overload, "kvraft": ours, "etcd": theirs }));
    }
    report.overload = json!({ "members": members, "scale": options.scale, "cases": cases });
    Ok(())
}

/// Prints the medians and the sum of the elections. Returns the slowest read.
fn print_row(overload: &str, system: &str, rounds: &[Round]) -> f64 {
    let slowest = median(rounds.iter().map(|round| round.slowest_read_ms));
    let elections: u64 = rounds.iter().map(|round| round.elections).sum();
    let peak = median(rounds.iter().map(|round| round.peak_mib));
    let failed = median(rounds.iter().map(|round| round.failed_writes as f64));
    println!("  {overload:<18}{system:<8}{slowest:>15.1}{elections:>11}{peak:>10.0}{failed:>15.0}");
    slowest
}

async fn round(overload: Overload, scale: f64, members: &Members) -> Result<Round> {
    let scaled = |count: usize| (count as f64 * scale).ceil() as usize;
    let leader = &members.addresses[0];
    let client = Connection::open(leader).await?;
    client.put_one("probe".into(), "v".into()).await.map_err(|error| anyhow!(error))?;
    let mut suspended = prepare(overload, scaled, members, &client).await?;
    wait_until_idle(members, 0.0).await?;
    let term = highest_term(members).await?;
    let is_over = Arc::new(AtomicBool::new(false));
    let readers = spawn_readers(members.addresses.clone(), Arc::clone(&is_over));
    let _stop = StopOnDrop(Arc::clone(&is_over));
    // The cost of the readers varies between windows.
    let for_readers = 1.5 * cpu_seconds_in_a_window(members).await?;

    let large_value = Bytes::from(vec![7; LARGE_VALUE_BYTES]);
    let results = match overload {
        Overload::SlowListers => {
            let (key, range_end) = ("list/".into(), "list0".into());
            let list = pb::RangeRequest { key, range_end, ..Default::default() };
            for _ in 0..scaled(32) {
                suspended.push(suspended_client::range(leader, &list)?);
            }
            wait_until_idle(members, for_readers).await?;
            vec![client.replace("counter".into(), "v".into()).await]
        }
        Overload::WatchedDeletion => vec![client.delete_range("k/".into(), "k0".into()).await],
        Overload::UnreadWatches => vec![client.put_one("k/".into(), large_value).await.map(drop)],
        Overload::LargePuts => {
            let writers = try_join_all((0..scaled(700)).map(|_| Connection::open(leader))).await?;
            let put = async |(number, writer): (usize, &Connection)| {
                writer.put_one(format!("k/{number}").into(), large_value.clone()).await.map(drop)
            };
            join_all(writers.iter().enumerate().map(put)).await
        }
    };
    wait_until_idle(members, for_readers).await?;
    is_over.store(true, Ordering::Relaxed);
    let slowest = readers.await??;
    let peaks: Result<Vec<f64>> = members.pids.iter().map(|pid| peak_mib(*pid)).collect();
    Ok(Round {
        slowest_read_ms: slowest.as_secs_f64() * 1e3,
        elections: highest_term(members).await? - term,
        peak_mib: peaks?.into_iter().fold(0.0, f64::max),
        failed_writes: results.iter().filter(|result| result.is_err()).count(),
    })
}

/// Writes the data that an overload needs, and returns the sockets of its watchers.
async fn prepare(
    overload: Overload,
    scaled: impl Fn(usize) -> usize,
    members: &Members,
    client: &Connection,
) -> Result<Vec<TcpStream>> {
    let failed = |error| anyhow!("writing the data: {error}");
    let watched = match overload {
        Overload::SlowListers => {
            let keys = (0..8).map(|number| format!("list/{number}")).chain(["counter".into()]);
            for key in keys {
                client.put_one(key.into(), vec![7; 1_000_000].into()).await.map_err(failed)?;
            }
            Vec::new()
        }
        Overload::WatchedDeletion => {
            for first in (0..DELETED_KEYS).step_by(PUTS_PER_TRANSACTION) {
                let numbers = first..DELETED_KEYS.min(first + PUTS_PER_TRANSACTION);
                let keys = numbers.map(|number| format!("k/{number:040}").into());
                client.put_all(keys, "v".into()).await.map_err(failed)?;
            }
            members.addresses.iter().cycle().take(scaled(50) * members.addresses.len()).collect()
        }
        Overload::UnreadWatches => vec![&members.addresses[0]; scaled(1000)],
        Overload::LargePuts => Vec::new(),
    };
    let (key, range_end) = ("k/".into(), "k0".into());
    let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    let watch = |address: &String| Ok(suspended_client::watch(address, create.clone())?);
    watched.into_iter().map(watch).collect()
}

/// Ends the readers of a round that has failed.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Reads from each member until `is_over`, and returns the longest time between a request and its
/// answer. A read that fails is repeated, and its time keeps running.
fn spawn_readers(
    addresses: Vec<String>,
    is_over: Arc<AtomicBool>,
) -> tokio::task::JoinHandle<Result<Duration>> {
    tokio::task::spawn_blocking(move || {
        let read = async |address: &String| {
            let reader = Connection::open(address).await?;
            let mut slowest = Duration::ZERO;
            while !is_over.load(Ordering::Relaxed) {
                let began = Instant::now();
                while reader.get_one("probe".into(), false).await.is_err()
                    && !is_over.load(Ordering::Relaxed)
                {
                    tokio::time::sleep(READ_INTERVAL).await;
                }
                slowest = slowest.max(began.elapsed());
                tokio::time::sleep(READ_INTERVAL).await;
            }
            anyhow::Ok(slowest)
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let slowest = runtime.block_on(try_join_all(addresses.iter().map(read)))?;
        Ok(slowest.into_iter().max().unwrap_or_default())
    })
}

async fn wait_until_idle(members: &Members, for_readers: f64) -> Result<()> {
    for _ in 0..MAX_WINDOWS {
        if cpu_seconds_in_a_window(members).await? < for_readers + IDLE_CPU_SECONDS {
            break;
        }
    }
    Ok(())
}

async fn cpu_seconds_in_a_window(members: &Members) -> Result<f64> {
    let before = Machine::now(&members.pids)?;
    tokio::time::sleep(IDLE_WINDOW).await;
    Ok(before.until(&Machine::now(&members.pids)?).cpu_seconds)
}

async fn highest_term(members: &Members) -> Result<u64> {
    let term = async |address: &String| {
        let status = Connection::open(address).await?.status().await;
        anyhow::Ok(status.map_err(|error| anyhow!(error))?.raft_term)
    };
    Ok(try_join_all(members.addresses.iter().map(term)).await?.into_iter().max().unwrap_or(0))
}

fn peak_mib(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kibibytes.context("the process's status has no VmHWM")? / 1024.0)
}
