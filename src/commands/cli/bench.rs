//! `kvctl bench`: measures the performance of the cluster.

use std::cell::Cell;
use std::time::Duration;

use serde::Serialize;

use bytes::Bytes;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::connection::{self, ClusterConnection, ConnectOptions};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::{self, short_duration};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress, Table};
use kvraft_client::load_generator::{self, Mix, Report, Target, Workload};
use kvraft_client::{ClientError, Options};
use kvraft_control::State;
use kvraft_handle::StoreClient;
use kvraft_handle::SupervisorView;
use kvraft_host::observe::build_info;
use kvraft_kv::Query;
use kvraft_kv::auth::AuthError;
use kvraft_kv::protocol::Consistency;
use kvraft_supervisor::engine::{self, Feature};
use kvraft_text::impl_words;

/// Measure the cluster with a closed loop of clients
///
/// Each client has one request in flight and sends the next one after the response. All clients are
/// tasks of one thread and share a few connections, because this machine also runs the nodes. The
/// keys bench/… are kept for the next measurement; `kvctl del --prefix bench/` deletes them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl bench
  kvctl bench --op put --clients 1 --duration 5s
  kvctl bench --op mixed --clients 64 --value-size 4KiB --keys 100000
  kvctl bench --op stale-get -o json")]
pub struct Bench {
    /// Operation that the clients repeat; `mixed` is half puts, half gets
    #[arg(long, value_enum, default_value_t = Op::Put)]
    pub op: Op,
    /// Number of clients
    #[arg(long, default_value_t = 64, value_name = "N",
          value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub clients: u16,
    /// Number of connections that the clients share
    #[arg(long, default_value_t = 4, value_name = "N",
          value_parser = clap::value_parser!(u16).range(1..=64))]
    pub connections: u16,
    /// Size of each value
    #[arg(long, default_value = "256", value_name = "SIZE", value_parser = units::parse_size)]
    pub value_size: usize,
    /// Number of different keys, each equally likely
    #[arg(long, default_value_t = 10_000, value_name = "K",
          value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Duration of the measurement
    #[arg(long, default_value = "10s", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub duration: Duration,
    /// Duration of the warm-up, which is not measured
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = units::parse_duration)]
    pub warm_up: Duration,
    /// Seed that selects the keys
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// Operation that the clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Op {
    Put,
    Get,
    StaleGet,
    Mixed,
}

impl_words!(Op: Put = "put", Get = "get", StaleGet = "stale-get", Mixed = "mixed");

impl Op {
    fn mix(self) -> Mix {
        match self {
            Op::Put => Mix::Put,
            Op::Get => Mix::Get,
            Op::StaleGet => Mix::StaleGet,
            Op::Mixed => Mix::Mixed,
        }
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct BenchOutput {
    op: &'static str,
    clients: u16,
    connections: u16,
    value_bytes: usize,
    keys: u64,
    seconds: f64,
    operations: u64,
    ops_per_second: f64,
    errors: u64,
    first_error: Option<String>,
    latency_seconds: Latency,
    gap_seconds: Gaps,
    cluster: MeasuredCluster,
    build: &'static str,
    profile: &'static str,
    /// Command that deletes the keys written by the benchmark.
    clean_up: String,
}

#[derive(Serialize)]
struct Latency {
    p50: f64,
    p90: f64,
    p99: f64,
    p999: f64,
    max: f64,
    mean: f64,
}

/// Times without a response to any client.
#[derive(Serialize)]
struct Gaps {
    p99: f64,
    p999: f64,
    max: f64,
}

/// Cluster that was measured.
#[derive(Serialize)]
struct MeasuredCluster {
    name: Option<String>,
    nodes: usize,
    running: usize,
    durability: Option<String>,
    transport: Option<String>,
    build: Option<String>,
}

pub fn job(command: Bench) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Bench) -> CommandResult {
    let risk = "The benchmark slows other clients down, and its writes count against the quota.";
    command.confirmation.ask(global, risk).await?;
    let mut interrupt = Interrupt::new()?;
    tokio::select! {
        outcome = measure(global, &command) => outcome,
        () = interrupt.wait() => {
            let failure = Failure::new(Exit::Interrupted, "interrupted; benchmark keys may remain");
            Err(failure.next(cleanup_hint(global)))
        }
    }
}

/// Client that keeps a refusal of access control, because a report has only the text of an error.
struct BenchClient<'a> {
    store: StoreClient,
    denial: &'a Cell<Option<AuthError>>,
}

impl BenchClient<'_> {
    fn record(&self, error: ClientError) -> String {
        self.denial.set(self.denial.get().or(error.auth_error()));
        error.to_string()
    }
}

impl Target for BenchClient<'_> {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        self.store.put(key, value).await.map_err(|error| self.record(error))
    }

    async fn get(&self, key: Bytes, stale: bool) -> Result<(), String> {
        let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
        let read = self.store.query(&Query::Get { key }, consistency).await;
        read.map(drop).map_err(|error| self.record(error))
    }
}

async fn measure(global: &Global, command: &Bench) -> CommandResult {
    let max_in_flight = usize::from(command.clients.div_ceil(command.connections)).max(1);
    let options = Options::default()
        .with_timeout(command.reach.timeout)
        .with_max_in_flight(max_in_flight.max(32));
    let cluster = connection::connect_with(global, None, options.clone()).await?;
    let mut measured = describe_cluster(global, &cluster).await;
    let denial = &Cell::new(None);
    let mut clients = vec![BenchClient { store: cluster.client.clone(), denial }];
    for _ in 1..command.connections.min(command.clients) {
        clients.push(BenchClient { store: cluster.route.another_client(&options).await?, denial });
    }
    let workload = Workload {
        mix: command.op.mix(),
        clients: command.clients.into(),
        value_bytes: command.value_size,
        keys: command.keys,
        warm_up: command.warm_up,
        duration: command.duration,
        seed: command.seed,
    };
    if workload.mix != Mix::Put {
        let _progress = Progress::spinner(format!("writing {} keys first", command.keys));
        let filled = load_generator::fill(&clients, &workload).await;
        filled.map_err(|error| {
            Failure::failed(error).denied_by(denial.get()).next(cleanup_hint(global))
        })?;
    }
    let report = {
        let time = short_duration(command.warm_up + command.duration);
        let _progress = Progress::spinner(format!("measuring {} for {time}", command.op.as_str()));
        load_generator::run(&clients, &workload).await
    };
    if measured.name.is_none() {
        // Without a supervisor, only greetings show who runs, and most arrive after the first one.
        measured.running = measured.running.max(cluster.client.greetings());
    }
    print(global, command, clients.len() as u16, &report, measured)?;
    let has_written = workload.mix != Mix::Put || !report.latency.is_empty();
    if has_written && global.output != Format::Json {
        output::note(cleanup_hint(global));
    }
    match (report.operations, report.first_error) {
        (0, Some(error)) => {
            Err(Failure::new(Exit::NoQuorum, format!("no operation succeeded: {error}"))
                .denied_by(denial.get())
                .suggest("check the nodes", global.command("cluster status")))
        }
        _ => Ok(0),
    }
}

fn cleanup_hint(global: &Global) -> String {
    format!("delete the keys that were written: {}", cleanup_command(global))
}

/// Returns the command that deletes the keys written by the benchmark.
fn cleanup_command(global: &Global) -> String {
    global.command("del --prefix bench/").to_string()
}

async fn describe_cluster(global: &Global, cluster: &ClusterConnection<'_>) -> MeasuredCluster {
    let servers = cluster.client.servers(cluster.route.tls()).await;
    let mut measured = MeasuredCluster {
        name: None,
        nodes: servers.nodes,
        running: servers.running,
        durability: None,
        transport: servers.transport.map(String::from),
        build: servers.build,
    };
    if let SupervisorView::Report(status) = global.cluster().supervisor_view().await
        && engine::of_status(&status).supports(Feature::NodeSettings)
    {
        let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
        let mut durabilities: Vec<&str> =
            reports.map(|report| report.durability.as_str()).collect();
        durabilities.sort_unstable();
        durabilities.dedup();
        if !durabilities.is_empty() {
            measured.durability = Some(durabilities.join("+"));
        }
        let running = status.nodes.iter().filter(|node| node.state == State::Running);
        measured.running = running.count();
        measured.name = Some(status.name);
        measured.transport = Some(status.transport.as_str().to_owned());
        measured.build.get_or_insert(status.build);
    }
    measured
}

fn print(
    global: &Global,
    command: &Bench,
    connections: u16,
    report: &Report,
    cluster: MeasuredCluster,
) -> Result<(), Failure> {
    let at = |quantile| report.latency_at(quantile);
    if global.output == Format::Json {
        let mean = report.latency.mean();
        return output::json(&BenchOutput {
            op: command.op.as_str(),
            clients: command.clients,
            connections,
            value_bytes: command.value_size,
            keys: command.keys,
            seconds: report.duration.as_secs_f64(),
            operations: report.operations,
            ops_per_second: report.rate(),
            errors: report.errors,
            first_error: report.first_error.clone(),
            latency_seconds: Latency {
                p50: at(0.5).as_secs_f64(),
                p90: at(0.9).as_secs_f64(),
                p99: at(0.99).as_secs_f64(),
                p999: at(0.999).as_secs_f64(),
                max: at(1.0).as_secs_f64(),
                mean: if mean.is_finite() { mean / 1e6 } else { 0.0 },
            },
            gap_seconds: Gaps {
                p99: report.gap_at(0.99).as_secs_f64(),
                p999: report.gap_at(0.999).as_secs_f64(),
                max: report.gap_at(1.0).as_secs_f64(),
            },
            cluster,
            build: env!("CARGO_PKG_VERSION"),
            profile: build_info::profile(),
            clean_up: cleanup_command(global),
        });
    }
    let head =
        ["op", "clients", "ops/s", "p50", "p90", "p99", "p99.9", "max", "longest gap", "errors"];
    let mut table = Table::new(&head).optional(&["p90", "p99.9", "clients", "max"]);
    let latency = |quantile| short_duration(at(quantile));
    table.add_row([
        command.op.as_str().to_owned(),
        command.clients.to_string(),
        format!("{:.0}", report.rate()),
        latency(0.5),
        latency(0.9),
        latency(0.99),
        latency(0.999),
        latency(1.0),
        short_duration(report.gap_at(1.0)),
        report.errors.to_string(),
    ]);
    table.print()?;
    let unknown = || "unknown".to_owned();
    output::line(format!(
        "{} B values, {} keys, {connections} connections, {}; {} of {} nodes, durability {}, \
         transport {}, build {}; kvctl is a {} build",
        command.value_size,
        command.keys,
        short_duration(report.duration),
        cluster.running,
        cluster.nodes,
        cluster.durability.unwrap_or_else(unknown),
        cluster.transport.unwrap_or_else(unknown),
        cluster.build.unwrap_or_else(unknown),
        build_info::profile(),
    ))?;
    if let Some(error) = &report.first_error {
        output::warn(format!("{} operations failed; first error: {error}", report.errors));
    }
    Ok(())
}
