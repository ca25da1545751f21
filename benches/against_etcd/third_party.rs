//! Puts and gets through the crate etcd-client, against an etcd with its default flags.
//!
//! The program in `benches/etcdload` makes the load of each round. A ratio is the median of the
//! ratios of neighbouring rounds, which the machine's changing speed affects least.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::etcd::Etcd;
use crate::machine::Machine;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;
use crate::{Op, Options, throughput};

/// An operation and a number of clients.
#[derive(Clone, Copy)]
struct Case {
    op: Op,
    clients: usize,
}

const CASES: [Case; 3] = [
    Case { op: Op::Put, clients: 1 },
    Case { op: Op::Put, clients: 64 },
    Case { op: Op::Get, clients: 64 },
];

/// Output of `etcdload`.
#[derive(Deserialize)]
struct LoadResult {
    operations: u64,
    errors: u64,
    p50_us: f64,
    p99_us: f64,
}

/// Figures of a round, or medians or ratios of them.
#[derive(Clone, Copy, Serialize)]
struct Figures {
    operations_per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    cpu_us_per_operation: f64,
}

impl Figures {
    fn divided_by(&self, other: &Figures) -> Figures {
        Figures {
            operations_per_second: self.operations_per_second / other.operations_per_second,
            p50_ms: self.p50_ms / other.p50_ms,
            p99_ms: self.p99_ms / other.p99_ms,
            cpu_us_per_operation: self.cpu_us_per_operation / other.cpu_us_per_operation,
        }
    }

    fn median_of(all: &[Figures]) -> Figures {
        Figures {
            operations_per_second: median(all.iter().map(|it| it.operations_per_second)),
            p50_ms: median(all.iter().map(|it| it.p50_ms)),
            p99_ms: median(all.iter().map(|it| it.p99_ms)),
            cpu_us_per_operation: median(all.iter().map(|it| it.cpu_us_per_operation)),
        }
    }
}

/// The rounds of one case on one cluster.
#[derive(Default)]
struct Rounds {
    figures: Vec<Figures>,
    errors: u64,
}

impl Rounds {
    /// Runs one more round on the members with these `addresses` and `pids`.
    async fn measure(
        &mut self,
        options: &Options,
        case: Case,
        addresses: &[String],
        pids: &[u32],
    ) -> Result<()> {
        let before = Machine::now(pids)?;
        let result = run_load(options, case, addresses).await?;
        let usage = before.until(&Machine::now(pids)?);
        ensure!(result.operations > 0, "no operation succeeded, and {} failed", result.errors);
        let operations = result.operations as f64;
        self.errors += result.errors;
        self.figures.push(Figures {
            operations_per_second: operations / options.seconds,
            p50_ms: result.p50_us / 1e3,
            p99_ms: result.p99_us / 1e3,
            cpu_us_per_operation: usage.cpu_seconds * 1e6 / operations,
        });
        Ok(())
    }

    /// Prints the medians, and returns everything as JSON.
    fn report(&self, name: &str) -> Value {
        let middle = Figures::median_of(&self.figures);
        println!(
            "  {name:<7}{:>9.0}{:>9.3}{:>9.3}{:>11.0}{:>8}",
            middle.operations_per_second,
            middle.p50_ms,
            middle.p99_ms,
            middle.cpu_us_per_operation,
            self.errors
        );
        json!({ "median": middle, "rounds": self.figures, "errors": self.errors })
    }
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let members = options.fewest_members();
    let ours = OverGrpc::start(members, directory).await?;
    let etcd = Etcd::start_with_default_flags(members, directory).await?;
    throughput::fill(&ours, &options.workload()).await?;
    throughput::fill(&etcd, &options.workload()).await?;
    let mut results = Vec::new();
    for case in CASES {
        let mut our_rounds = Rounds::default();
        let mut etcd_rounds = Rounds::default();
        for _ in 0..options.rounds {
            let addresses = leader_first(ours.addresses().await?, ours.leader().await?);
            let pids = ours.pids().await?;
            our_rounds.measure(options, case, &addresses, &pids).await.context("kvraft")?;
            let addresses = leader_first(etcd.addresses(), etcd.leader().await?);
            let pids = etcd.pids().await?;
            etcd_rounds.measure(options, case, &addresses, &pids).await.context("etcd")?;
        }
        results.push(compare(members, case, &our_rounds, &etcd_rounds));
    }
    report.third_party = results.into();
    ours.stop().await?;
    etcd.stop().await
}

/// A single client uses the first address, so its requests take the same path in both stores.
fn leader_first(mut addresses: Vec<String>, leader: usize) -> Vec<String> {
    addresses.rotate_left(leader);
    addresses
}

async fn run_load(options: &Options, case: Case, addresses: &[String]) -> Result<LoadResult> {
    let program = std::env::var_os("ETCDLOAD");
    let program = program.context("ETCDLOAD is not set; `make bench` builds that program")?;
    let output = tokio::process::Command::new(&program)
        .args(["--endpoints", &addresses.join(",")])
        .args(["--op", case.op.as_str()])
        .args(["--clients", &case.clients.to_string()])
        .args(["--keys", &options.keys.to_string()])
        .args(["--value-bytes", &options.value_bytes.to_string()])
        .args(["--seconds", &options.seconds.to_string()])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("running {}", program.display()))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "etcdload failed: {stderr}");
    serde_json::from_slice(&output.stdout).context("the output of etcdload")
}

/// Prints the table of one case, and returns it as JSON.
fn compare(members: usize, case: Case, ours: &Rounds, etcd: &Rounds) -> Value {
    let op = case.op.as_str();
    println!(
        "\n{members} members, {op}, {} client(s) of the crate etcd-client; etcd's default flags",
        case.clients
    );
    println!("{:>18}{:>9}{:>9}{:>11}{:>8}", "ops/s", "p50 ms", "p99 ms", "CPU µs/op", "errors");
    let our_json = ours.report("kvraft");
    let etcd_json = etcd.report("etcd");
    let pairs = ours.figures.iter().zip(&etcd.figures);
    let ratios: Vec<Figures> = pairs.map(|(ours, etcd)| ours.divided_by(etcd)).collect();
    let ratio = Figures::median_of(&ratios);
    println!(
        "  ratio  {:>9.2}{:>9.2}{:>9.2}{:>11.3}",
        ratio.operations_per_second, ratio.p50_ms, ratio.p99_ms, ratio.cpu_us_per_operation
    );
    json!({
        "members": members, "operation": op, "clients": case.clients,
        "kvraft": our_json, "etcd": etcd_json,
        "ratio": {
            "operations_per_second": ratio.operations_per_second,
            "p50": ratio.p50_ms, "p99": ratio.p99_ms, "cpu": ratio.cpu_us_per_operation,
        },
    })
}
