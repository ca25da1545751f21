//! Cost of monitoring: a metrics scrape every second, and open console pages.
//!
//! Rounds run in pairs under the same load, one without and one with monitoring, in alternating
//! order. The result is the CPU time of the nodes and the supervisor per put. Throughput would be
//! misleading, because the monitoring clients also compete for the cores.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvraft::testing::Cluster;
use kvraft_client::load_generator::Workload;
use kvraft_host::observe::ProcessStats;

use crate::{Options, measure, workload};

const NO_PANIC: &str = "monitoring threads do not panic";

/// Threads that scrape all metrics once a second, and simulate open console pages.
struct Monitors {
    over: Arc<AtomicBool>,
    /// Duration of each scrape in seconds.
    scrapes: Arc<Mutex<Vec<f64>>>,
    frames: Arc<AtomicU64>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Monitors {
    fn start(cluster: &Cluster, pages: usize) -> Result<Monitors> {
        let status = cluster.status()?;
        let mut metrics: Vec<SocketAddr> = status.nodes.iter().map(|node| node.http).collect();
        metrics.push(status.http_address);
        let token = std::fs::read_to_string(status.directory.join("console.token"));
        let token = token.context("reading the console token")?.trim().to_owned();
        let (over, scrapes, frames) = Default::default();
        let mut watchers = Monitors { over, scrapes, frames, threads: Vec::new() };
        let (over, took) = (Arc::clone(&watchers.over), Arc::clone(&watchers.scrapes));
        watchers.threads.push(std::thread::spawn(move || {
            while !over.load(Ordering::Relaxed) {
                let began = Instant::now();
                for address in &metrics {
                    let asked = Instant::now();
                    scrape(*address)?;
                    took.lock().expect(NO_PANIC).push(asked.elapsed().as_secs_f64());
                }
                std::thread::sleep(Duration::from_secs(1).saturating_sub(began.elapsed()));
            }
            Ok(())
        }));
        for _ in 0..pages {
            let (over, frames) = (Arc::clone(&watchers.over), Arc::clone(&watchers.frames));
            let (address, token) = (status.http_address, token.clone());
            watchers
                .threads
                .push(std::thread::spawn(move || page(address, &token, &over, &frames)));
        }
        Ok(watchers)
    }

    /// Stops the threads. Returns the sorted scrape durations, and the number of states that the
    /// pages received.
    fn stop(self) -> Result<(Vec<f64>, u64)> {
        self.over.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().expect(NO_PANIC)?;
        }
        let mut scrapes = std::mem::take(&mut *self.scrapes.lock().expect(NO_PANIC));
        scrapes.sort_by(f64::total_cmp);
        Ok((scrapes, self.frames.load(Ordering::Relaxed)))
    }
}

fn http_get(address: SocketAddr, path: &str, more: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{more}\r\n")?;
    Ok(stream)
}

fn scrape(address: SocketAddr) -> Result<()> {
    let mut answer = String::new();
    http_get(address, "/metrics", "")?.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    Ok(())
}

/// Reads the event stream of one console page.
fn page(address: SocketAddr, token: &str, over: &AtomicBool, frames: &AtomicU64) -> Result<()> {
    let authorization = format!("Authorization: Bearer {token}\r\n");
    let mut lines = BufReader::new(http_get(address, "/console/stream", &authorization)?);
    let mut line = String::new();
    lines.read_line(&mut line)?;
    ensure!(line.starts_with("HTTP/1.1 200"), "{line}");
    while !over.load(Ordering::Relaxed) {
        line.clear();
        ensure!(lines.read_line(&mut line)? > 0, "the page's stream has ended");
        frames.fetch_add(u64::from(line.starts_with("event: state")), Ordering::Relaxed);
    }
    Ok(())
}

/// Returns the CPU time of the nodes and the supervisor so far, in seconds.
fn total_cpu_seconds(cluster: &Cluster) -> Result<f64> {
    let status = cluster.status()?;
    let nodes = status.nodes.iter().filter_map(|node| node.pid);
    let all = nodes.chain([status.supervisor_pid]);
    all.map(|pid| Ok(ProcessStats::of_process(pid)?.cpu_seconds)).sum()
}

/// Measures the CPU time per put, in microseconds.
fn cpu_micros_per_put(cluster: &Cluster, load: &Workload) -> Result<f64> {
    let before = total_cpu_seconds(cluster)?;
    let report = measure(cluster, load)?;
    Ok((total_cpu_seconds(cluster)? - before) * 1e6 / report.operations as f64)
}

pub fn measure_pairs(options: &Options) -> Result<()> {
    let cluster = Cluster::start(5)?;
    // No warm-up: every put that uses CPU time must be counted.
    let load =
        Workload { warm_up: Duration::ZERO, ..workload(options, 10_000, 256, options.seconds) };
    cpu_micros_per_put(&cluster, &load)?;
    let mut ratios = Vec::new();
    for round in 1..=options.rounds {
        let mut costs = [0.0; 2];
        let order = if round % 2 == 0 { [0, 1] } else { [1, 0] };
        let mut observed = (Vec::new(), 0);
        for watched in order {
            let watchers = match watched {
                0 => None,
                _ => Some(Monitors::start(&cluster, options.pages)?),
            };
            costs[watched] = cpu_micros_per_put(&cluster, &load)?;
            if let Some(watchers) = watchers {
                observed = watchers.stop()?;
            }
        }
        let ratio = costs[1] / costs[0];
        ratios.push(ratio);
        println!(
            "watched: round {round}: {:.2} µs of CPU per put unmonitored, {:.2} µs with a scrape \
             a second and {} pages ({} frames); ratio {ratio:.3}; a scrape {:.1} ms, at most {:.1}",
            costs[0],
            costs[1],
            options.pages,
            observed.1,
            observed.0.get(observed.0.len() / 2).unwrap_or(&0.0) * 1e3,
            observed.0.last().unwrap_or(&0.0) * 1e3,
        );
    }
    ratios.sort_by(f64::total_cmp);
    let supervisor = ProcessStats::of_process(cluster.status()?.supervisor_pid)?;
    println!(
        "watched: median ratio {:.3}, mean {:.3} of {} pairs; the supervisor uses {:.1} MiB",
        ratios[ratios.len() / 2],
        ratios.iter().sum::<f64>() / ratios.len() as f64,
        ratios.len(),
        supervisor.resident_bytes as f64 / f64::from(1 << 20),
    );
    cluster.down()?;
    Ok(())
}
