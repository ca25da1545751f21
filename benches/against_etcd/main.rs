//! kvraft and etcd, side by side on this machine: `make bench`.
//!
//! **The problem.** A benchmark of a consensus store on a shared machine means little. Identical
//! runs differ by up to a factor of two, and results from another day or disk are not comparable.
//!
//! **The rule.** Only ratios of results that were measured together count. Both clusters run at the
//! same time, on the same disk, with fsync on and the same number of members. One loop drives them
//! in alternating rounds (kvraft, etcd, kvraft, etcd, …), with the same keys and values and one
//! request in flight per client. The report shows the median of the rounds, and the share of CPU
//! time that went to the host's other guests ("steal") and to other local processes ("others"). If
//! that exceeds a few percent, measure again.
//!
//! **Two protocols.** By default, the same gRPC client reaches all members of both stores. Gets are
//! also sent to a no-op server, to show the limit of gRPC itself. `--over native` reaches kvraft
//! through Cap'n Proto, as its own clients do.
//!
//! **The caveats.** The load generator shares two cores with the nodes, so every result includes
//! its cost. The idle cluster keeps sending heartbeats. etcd has the default snapshot count of 3.6,
//! and otherwise its own defaults. Its election timeout is 1 s and kvraft's is 150–300 ms, which
//! explains most of the difference in failover.

mod client_threads;
mod commands;
mod compaction;
mod etcd;
mod faults;
mod faulty_cluster;
mod grpc;
mod kvraft_cluster;
mod machine;
mod many_keys;
mod network;
mod noop_server;
mod over_grpc;
mod overload;
mod peer_bytes;
mod plot;
mod prepared;
mod relay;
mod report;
mod retention_memory;
mod sample;
mod sick_nodes;
mod system;
mod third_party;
mod throughput;
mod users;
mod watchers;
mod workloads;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use kvraft_client::load_generator::{Mix, Workload};
use kvraft_config::Transport;
use kvraft_config::retention::Retention;
use tokio::signal::unix::{SignalKind, signal};

use crate::etcd::Etcd;
use crate::faults::{Case, Faults};
use crate::kvraft_cluster::KvraftCluster;
use crate::machine::Machine;
use crate::over_grpc::OverGrpc;
use crate::overload::Overload;
use crate::report::{Report, Times};
use crate::sick_nodes::Sickness;
use crate::system::System;

/// The nodes' allocator. The generator competes with the servers for CPU time.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Measures kvraft against etcd on this machine, in interleaved rounds.
///
/// Without ARGS, `make bench` measures the figures of the README.
#[derive(Parser, Clone, Debug)]
#[command(name = "make bench ARGS=…", no_binary_name = false)]
pub struct Options {
    /// Parts to run.
    #[arg(long, value_delimiter = ',', default_value = "basic", conflicts_with = "relay")]
    parts: Vec<Part>,
    /// Protocol used to reach kvraft.
    #[arg(long, default_value = "grpc")]
    over: Protocol,
    /// Transport of kvraft's peers and native clients; etcd always uses TCP.
    #[arg(long, default_value = "tcp", value_name = "unix|tcp")]
    transport: Transport,
    /// Require TLS and client certificates on every TCP port of both systems.
    #[arg(long, conflicts_with = "watchers")]
    tls: bool,
    /// Enable authentication in both systems; the clients send the token of a user with one role.
    #[arg(long, conflicts_with_all = ["watchers", "forgetting"])]
    auth: bool,
    /// Sizes of the clusters.
    #[arg(long, value_delimiter = ',', default_values_t = [3])]
    members: Vec<usize>,
    /// Numbers of clients, each with one request in flight.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    clients: Vec<usize>,
    /// Operations to measure; a stale get reads from whichever member it reaches.
    #[arg(long, value_delimiter = ',', default_values = ["put", "get", "swap"])]
    ops: Vec<Op>,
    /// Length of a round in seconds.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Number of rounds per system; the median is reported.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    #[arg(long, default_value_t = 10_000)]
    keys: u64,
    /// History that both systems keep under load: `all`, or a number of revisions. By default etcd
    /// keeps everything, and kvraft keeps 10,000 revisions and the last 5 minutes.
    #[arg(long)]
    keep: Option<Retention>,
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Number of times to measure from startup to the first acknowledged write; 0 to skip.
    #[arg(long, default_value_t = 10)]
    starts: usize,
    /// Number of times to measure from the leader's SIGKILL to the next acknowledged write; 0 to
    /// skip.
    #[arg(long, default_value_t = 10)]
    failovers: usize,
    /// Check that every event reaches this many watchers of one prefix (gRPC only); 0 to skip.
    #[arg(long, default_value_t = 0)]
    watchers: u64,
    /// Do not measure the memory of nodes that hold only the sample data.
    #[arg(long)]
    no_memory: bool,
    /// Measure memory after this many writes, keeping the last 1,000 revisions (gRPC only); 0 to
    /// skip.
    #[arg(long, default_value_t = 0)]
    forgetting: u64,
    /// Measure memory and restart time with this many keys (gRPC only); 0 to skip.
    #[arg(long, default_value_t = 0)]
    many_keys: u64,
    /// Measure only the cost of the relay for named clients.
    #[arg(long)]
    relay: bool,
    /// Workloads of the parts `third-party` and `client-threads`.
    #[arg(long, value_delimiter = ',', value_enum)]
    #[arg(default_values_t = workloads::Workload::value_variants().to_vec())]
    workloads: Vec<workloads::Workload>,
    /// Factor for the sizes of the workloads `watches`, `list`, `page` and `connections`, for the
    /// numbers of clients in the part `overload`, and for the keys of the part `commands`.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Cases of the part `sick-nodes`.
    #[arg(long, value_delimiter = ',', value_enum)]
    #[arg(default_values_t = Sickness::value_variants().to_vec())]
    sicknesses: Vec<Sickness>,
    /// Number of rounds in each of these cases.
    #[arg(long, default_value_t = 3)]
    sick_rounds: usize,
    /// Cases of the part `overload`.
    #[arg(long, value_delimiter = ',', value_enum)]
    #[arg(default_values_t = Overload::value_variants().to_vec())]
    overloads: Vec<Overload>,
    /// Number of rounds in each of these cases.
    #[arg(long, default_value_t = 3)]
    overload_rounds: usize,
    /// Overload only kvraft, because etcd would exhaust the memory at a large --scale.
    #[arg(long)]
    without_etcd: bool,
    /// Cases of the parts `faults`, `stability` and `recovery`.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "kill,pause,delay-200ms,disk-400ms,delay-1s"
    )]
    cases: Vec<Case>,
    /// Seconds that those parts wait for a put; the default is 15 round trips of `delay-1s`.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3600))]
    window: u64,
    /// Number of old versions that the part `compaction` discards.
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    history: u64,

    /// Also write everything, round by round, to this file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Draw the throughput and p99 of puts over the numbers of clients into this SVG file.
    #[arg(long)]
    plot: Option<PathBuf>,
    /// Run as a no-op server that returns values of this many bytes.
    #[arg(long, hide = true)]
    serve_nothing: Option<usize>,
    /// Only put the load on kvraft, through etcd's API; pgo.sh trains a node with this.
    #[arg(long, hide = true)]
    train: bool,
}

impl Options {
    /// Returns the size of the clusters for the measurements that use only one size.
    fn fewest_members(&self) -> usize {
        self.members.iter().copied().min().unwrap_or(3)
    }

    /// Returns one round of puts by 64 clients.
    fn workload(&self) -> Workload {
        Workload {
            mix: Mix::Put,
            clients: 64,
            value_bytes: self.value_bytes,
            keys: self.keys,
            warm_up: Duration::ZERO,
            duration: Duration::from_secs_f64(self.seconds),
            seed: 1,
        }
    }
}

/// Measurement that can run alone.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Part {
    /// Our own clients: --ops with --clients, --starts, --failovers and memory.
    Basic,
    /// Each of --workloads, through the crate etcd-client.
    ThirdParty,
    /// Some of --workloads with and without client threads, and gets over TLS from h2load.
    ClientThreads,
    /// Bytes between the members, for a put and for an idle second.
    PeerBytes,
    /// The wall time of each command of kvctl, with one key and with a million.
    Commands,
    /// Fail-over of both stores in each of --cases.
    Faults,
    /// Puts through a healthy follower of both stores, with each of --sicknesses.
    SickNodes,
    /// The slowest read of one client during each of --overloads.
    Overload,
    /// The p99 of kvraft's puts during a compaction.
    Compaction,
    /// Whether kvraft's leader keeps its term for a minute under each slowness.
    Stability,
    /// kvraft's fail-over before each slowness, and ten seconds after it.
    Recovery,
}

/// Protocol used to reach kvraft.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Protocol {
    /// kvraft's own client.
    Native,
    /// etcd's API.
    Grpc,
}

impl Protocol {
    fn as_str(self) -> &'static str {
        match self {
            Protocol::Native => "native",
            Protocol::Grpc => "grpc",
        }
    }
}

/// One kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Op {
    Put,
    /// Linearizable.
    Get,
    /// etcd calls it serializable.
    StaleGet,
    /// A transaction that puts a key if it has not changed since this client last wrote it.
    Swap,
}

impl Op {
    fn as_str(self) -> &'static str {
        match self {
            Op::Put => "put",
            Op::Get => "get",
            Op::StaleGet => "stale-get",
            Op::Swap => "swap",
        }
    }
}

/// Path of the sample data.
const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/packages.jsonl.gz");

fn main() -> ExitCode {
    let options = Options::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("cannot create the runtime: out of file descriptors or memory");
    let local = tokio::task::LocalSet::new();
    let outcome = local.block_on(&runtime, async {
        // The first future to finish drops the other, with its clusters and directories.
        tokio::select! {
            outcome = run_all(&options) => outcome.map(|()| ExitCode::SUCCESS),
            signal = interrupted() => signal.map(|()| ExitCode::from(130)),
        }
    });
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

async fn interrupted() -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    eprintln!("\ninterrupted: stopping the clusters");
    Ok(())
}

async fn run_all(options: &Options) -> Result<()> {
    if let Some(value_bytes) = options.serve_nothing {
        return noop_server::serve(options.keys, value_bytes).await;
    }
    ensure!(options.rounds > 0 && options.seconds > 0.0, "--rounds and --seconds must be positive");
    ensure!(options.keys > 0 && options.scale > 0.0, "--keys and --scale must be positive");
    ensure!(!options.clients.contains(&0), "--clients must be positive");
    ensure!(!options.members.contains(&0), "--members must be positive");
    ensure!(
        options.plot.is_none() || options.members.len() == 1,
        "--plot requires a single size in --members"
    );
    let only_grpc = options.forgetting > 0 || options.many_keys > 0 || options.watchers > 0;
    ensure!(
        !only_grpc || options.over == Protocol::Grpc,
        "--forgetting, --many-keys and --watchers require --over grpc"
    );
    let is_basic = options.parts.iter().all(|part| *part == Part::Basic);
    ensure!(
        is_basic || !(options.tls || options.auth || options.keep.is_some()),
        "--tls, --auth and --keep work only with --parts basic"
    );
    let directory = tempfile::Builder::new()
        .prefix("against-etcd-")
        .tempdir_in(std::env::current_exe()?.with_file_name(""))
        .context("creating a temporary directory in the build directory")?;
    network::configure(options, directory.path())?;
    if options.relay {
        return relay::run(options, &directory).await;
    }
    if options.train {
        return throughput::train::<OverGrpc>(options, directory.path()).await;
    }
    let mut report = Report::new(options, Machine::describe(directory.path())?, etcd::version()?);
    report.print_header();
    for &part in &options.parts {
        run_part(part, options, &directory, &mut report).await?;
    }
    if options.forgetting > 0 {
        retention_memory::run(options, &directory, &mut report).await?;
    }
    if options.watchers > 0 {
        watchers::run(options, &directory, &mut report).await?;
    }
    if options.many_keys > 0 {
        many_keys::run(options, &directory, &mut report).await?;
    }
    if let Some(path) = &options.json {
        report.write_json(path)?;
    }
    if let Some(path) = &options.plot {
        let svg =
            plot::draw(&report.puts).context("a plot needs puts of two numbers of clients")?;
        std::fs::write(path, svg).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

async fn run_part(
    part: Part,
    options: &Options,
    directory: &tempfile::TempDir,
    report: &mut Report,
) -> Result<()> {
    let faults = Faults { options, directory: directory.path() };
    match part {
        Part::Basic => match options.over {
            Protocol::Native => run_basic::<KvraftCluster>(options, directory, report).await,
            Protocol::Grpc => run_basic::<OverGrpc>(options, directory, report).await,
        },
        Part::ThirdParty => third_party::run(options, directory.path(), report).await,
        Part::ClientThreads => client_threads::run(options, directory.path(), report).await,
        Part::PeerBytes => peer_bytes::run(options, directory.path(), report).await,
        Part::Commands => commands::run(options, directory.path(), report),
        Part::Faults => faults.compare_engines(report).await,
        Part::SickNodes => sick_nodes::run(options, directory.path(), report).await,
        Part::Overload => overload::run(options, directory.path(), report).await,
        Part::Compaction => compaction::run(options, directory.path(), report).await,
        Part::Stability => faults.check_stability(report).await,
        Part::Recovery => faults.check_recovery(report).await,
    }
}

async fn run_basic<O: System>(
    options: &Options,
    directory: &tempfile::TempDir,
    report: &mut Report,
) -> Result<()> {
    for &members in &options.members {
        throughput::run::<O>(options, members, directory, report).await?;
    }
    let most = options.members.iter().copied().max().unwrap_or(5);
    if options.starts > 0 {
        report.times(measure_startup::<O>(options.starts, most, directory).await?);
    }
    if options.failovers > 0 || !options.no_memory {
        measure_with_sample_data::<O>(options, most, directory, report).await?;
    }
    Ok(())
}

async fn measure_startup<O: System>(
    count: usize,
    members: usize,
    directory: &tempfile::TempDir,
) -> Result<Times> {
    let mut times = Times::new("from start to the first acknowledged write", members);
    for _ in 0..count {
        let ours = O::start(members, directory.path()).await?;
        times.ours.push(ours.startup_time());
        ours.stop().await?;
        let etcd = Etcd::start(members, directory.path()).await?;
        times.etcd.push(etcd.startup_time());
        etcd.stop().await?;
    }
    Ok(times)
}

/// Measures memory and failover time of new clusters that hold the sample data.
async fn measure_with_sample_data<O: System>(
    options: &Options,
    members: usize,
    directory: &tempfile::TempDir,
    report: &mut Report,
) -> Result<()> {
    let mut ours = O::start(members, directory.path()).await?;
    let mut etcd = Etcd::start(members, directory.path()).await?;
    let data = sample::read(SAMPLE.as_ref()).await?;
    sample::load(&ours.connections(64).await?, &data).await.context("kvraft")?;
    sample::load(&etcd.connections(64).await?, &data).await.context("etcd")?;
    if !options.no_memory {
        report.memory(members, data.len(), ours.memory().await?, etcd.memory().await?);
    }
    if options.failovers > 0 {
        let what = "from kill -9 of the leader to the next acknowledged write";
        let mut times = Times::new(what, members);
        for _ in 0..options.failovers {
            times.ours.push(ours.fail_over().await.context("kvraft failover")?);
            times.etcd.push(etcd.fail_over().await.context("etcd failover")?);
        }
        report.times(times);
    }
    ours.stop().await?;
    etcd.stop().await
}
