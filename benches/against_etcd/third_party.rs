//! [Workloads](crate::workloads) through the crate etcd-client, against an etcd with its default
//! flags. Each workload has new clusters.
//!
//! A ratio is the median of the ratios of neighbouring rounds, which the machine's changing speed
//! affects least.

use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result};
use serde::Serialize;
use serde_json::{Value, json};

use crate::Options;
use crate::etcd::Etcd;
use crate::grpc::Connection;
use crate::machine::{Machine, ThreadTimes};
use crate::noop_server::NoopCluster;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;
use crate::workloads::{Load, Workload};

/// Pause between the reads of the client that runs beside a load.
const READ_INTERVAL: Duration = Duration::from_millis(20);

const HEADINGS: [&str; 9] =
    ["ops/s", "p50 ms", "p99 ms", "CPU µs", "node µs", "thread µs", "other ms", "MiB", "elections"];

/// Figures of a round, or medians or ratios of them.
#[derive(Clone, Copy, Serialize)]
pub struct Figures {
    pub operations_per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    pub cpu_us_per_operation: f64,
    pub busiest_node_us: f64,
    pub busiest_thread_us: f64,
    slowest_other_read_ms: f64,
    resident_mib: f64,
}

impl Figures {
    /// Creates figures with one computation for each field.
    fn compute(value: impl Fn(fn(&Figures) -> f64) -> f64) -> Figures {
        Figures {
            operations_per_second: value(|it| it.operations_per_second),
            p50_ms: value(|it| it.p50_ms),
            p99_ms: value(|it| it.p99_ms),
            cpu_us_per_operation: value(|it| it.cpu_us_per_operation),
            busiest_node_us: value(|it| it.busiest_node_us),
            busiest_thread_us: value(|it| it.busiest_thread_us),
            slowest_other_read_ms: value(|it| it.slowest_other_read_ms),
            resident_mib: value(|it| it.resident_mib),
        }
    }

    fn row(&self, name: &str) -> String {
        let cells = [
            self.operations_per_second,
            self.p50_ms,
            self.p99_ms,
            self.cpu_us_per_operation,
            self.busiest_node_us,
            self.busiest_thread_us,
            self.slowest_other_read_ms,
            self.resident_mib,
        ];
        let decimals = |value: f64| if value < 100.0 { 2 } else { 0 };
        format!("  {name:<7}{}", cells.map(|it| format!("{it:>10.*}", decimals(it))).concat())
    }
}

/// The processes of a cluster.
pub struct Members {
    /// A single client uses the first, the leader's, so it takes the same path in both stores.
    pub addresses: Vec<String>,
    pub pids: Vec<u32>,
}

impl Members {
    pub async fn of_both(ours: &OverGrpc, etcd: &Etcd) -> Result<[Members; 2]> {
        let mut of_ours = Members { addresses: ours.addresses().await?, pids: ours.pids().await? };
        of_ours.addresses.rotate_left(ours.leader().await?);
        let mut of_etcd = Members { addresses: etcd.addresses(), pids: etcd.pids().await? };
        of_etcd.addresses.rotate_left(etcd.leader().await?);
        Ok([of_ours, of_etcd])
    }
}

/// The rounds of one workload on one cluster.
#[derive(Default)]
pub struct Rounds {
    figures: Vec<Figures>,
    pub errors: u64,
    elections: u64,
}

impl Rounds {
    pub async fn measure(
        &mut self,
        load: Load,
        Members { addresses, pids }: &Members,
    ) -> Result<()> {
        let other = Connection::open(&addresses[0]).await?;
        let term = async || other.status().await.map(|it| it.raft_term).map_err(Error::msg);
        let first_term = term().await?;
        let before = Machine::now(pids)?;
        let threads = ThreadTimes::now(pids)?;
        let mut slowest_read = Duration::ZERO;
        let result = tokio::select! {
            result = load.run(addresses) => result?,
            never = keep_reading(&other, &mut slowest_read) => match never {},
        };
        let usage = before.until(&Machine::now(pids)?);
        let threads = ThreadTimes::now(pids)?.since(&threads);
        let per_operation = |seconds: f64| seconds * 1e6 / result.operations as f64;
        self.errors += result.errors;
        self.elections += term().await? - first_term;
        self.figures.push(Figures {
            operations_per_second: result.operations as f64 / result.seconds,
            p50_ms: result.p50_us / 1e3,
            p99_ms: result.p99_us / 1e3,
            cpu_us_per_operation: per_operation(usage.cpu_seconds),
            busiest_node_us: per_operation(threads.busiest_process().as_secs_f64()),
            busiest_thread_us: per_operation(threads.busiest_thread().as_secs_f64()),
            slowest_other_read_ms: slowest_read.as_secs_f64() * 1e3,
            resident_mib: (usage.resident_bytes >> 20) as f64,
        });
        Ok(())
    }

    /// Prints the medians, and returns everything as JSON.
    fn report(&self, name: &str) -> Value {
        let Rounds { figures, errors, elections } = self;
        let middle = Figures::compute(|field| median(figures.iter().map(field)));
        println!("{}{elections:>10}", middle.row(name));
        if *errors > 0 {
            println!("  {errors} operations of {name} failed");
        }
        json!({ "median": middle, "rounds": figures, "errors": errors, "elections": elections })
    }

    /// Returns the median of a figure that each pair of neighbouring rounds gives.
    pub fn median(&self, other: &Rounds, figure: impl Fn(&Figures, &Figures) -> f64) -> f64 {
        median(self.figures.iter().zip(&other.figures).map(|(own, other)| figure(own, other)))
    }

    /// Prints the ratios to `etcd`, and returns the main ones as JSON.
    fn report_ratios(&self, etcd: &Rounds) -> Value {
        let ratio = Figures::compute(|of| self.median(etcd, |own, etcd| of(own) / of(etcd)));
        println!("{}", ratio.row("/ etcd"));
        json!({
            "operations_per_second": ratio.operations_per_second,
            "p50": ratio.p50_ms, "p99": ratio.p99_ms, "cpu": ratio.cpu_us_per_operation,
        })
    }
}

/// Reads one key again and again. A read that fails lasts until another has succeeded.
async fn keep_reading(connection: &Connection, slowest: &mut Duration) -> Infallible {
    let mut began = Instant::now();
    loop {
        let result = connection.get_one("other".into(), false).await;
        *slowest = began.elapsed().max(*slowest);
        tokio::time::sleep(READ_INTERVAL).await;
        if result.is_ok() {
            began = Instant::now();
        }
    }
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    println!(
        "\nWorkloads through the crate etcd-client, against etcd's default flags. CPU times are \
         per\noperation: of all nodes, of the busiest node, and of the busiest thread. \"other\" \
         is the\nslowest read of another client. \"floor\" is one server that sends prepared bytes."
    );
    let mut results = Vec::new();
    for &workload in &options.workloads {
        let result = compare(workload, options, directory).await;
        results.push(result.with_context(|| format!("the workload {}", workload.name()))?);
    }
    report.third_party = results.into();
    Ok(())
}

/// Measures one workload. Prints its table, and returns it as JSON.
async fn compare(workload: Workload, options: &Options, directory: &Path) -> Result<Value> {
    let members = options.fewest_members();
    let load = workload.load(options);
    println!("\n{}: {members} members, {} client(s)", workload.name(), load.clients);
    let ours = OverGrpc::start(members, directory).await?;
    let etcd = Etcd::start_with_default_flags(members, directory).await?;
    let noop = NoopCluster::start(1, load.keys, load.value_bytes).await?;
    load.fill(&ours, options).await?;
    load.fill(&etcd, options).await?;
    let [mut our_rounds, mut etcd_rounds, mut floor_rounds] = <[Rounds; 3]>::default();
    for _ in 0..options.rounds {
        let [our_members, etcd_members] = Members::of_both(&ours, &etcd).await?;
        our_rounds.measure(load, &our_members).await.context("kvraft")?;
        etcd_rounds.measure(load, &etcd_members).await.context("etcd")?;
        if workload.has_floor() {
            let addresses = noop.addresses().into_iter().cycle().take(members).collect();
            let server = Members { addresses, pids: noop.pids() };
            floor_rounds.measure(load, &server).await.context("the no-op server")?;
        }
    }
    ours.stop().await?;
    etcd.stop().await?;
    println!("{:9}{}", "", HEADINGS.map(|it| format!("{it:>10}")).concat());
    let mut result = json!({
        "workload": workload.name(), "members": members, "operation": load.op,
        "clients": load.clients,
    });
    result["etcd"] = etcd_rounds.report("etcd");
    result["kvraft"] = our_rounds.report("kvraft");
    result["ratio"] = our_rounds.report_ratios(&etcd_rounds);
    if workload.has_floor() {
        result["floor"] = floor_rounds.report("floor");
        result["floor_ratio"] = floor_rounds.report_ratios(&etcd_rounds);
    }
    Ok(result)
}
