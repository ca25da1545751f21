//! `kvctl cluster up`: creates a cluster, or starts an existing one.

use std::time::Duration;

use super::down;
use super::engine_options::EngineOptions;
use super::settings::{self, new_config};
use super::status::{self, Addresses};
use crate::Global;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::programs;
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::{Cause, CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_config::settings::{Edit, EditedFile};
use kvraft_config::{
    ClusterConfig, ClusterDirectory, Durability, Home, LogFormat, MAX_NODES, Regions, SlowMotion,
    TimeoutMode, TlsMode, Transport,
};
use kvraft_control::{ClusterStatus, State, SupervisorClient};
use kvraft_core_api::{Algorithm, FaultModel};
use kvraft_handle::{check_config, save_engine};
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_supervisor::engine::{self, Feature};
use kvraft_supervisor::launch::{
    self, LaunchError, PortList, Ports, RequestedSettings, StartOptions,
};
use kvraft_text::advice::Advice;

/// Heading of the port options in `--help`.
const PORTS_HEADING: &str = "Ports on 127.0.0.1 (for a new cluster, or one that is down)";

/// Start a cluster on this machine, and wait until every node is ready
///
/// The first start creates the cluster as the options say. Later starts use the existing cluster. A
/// cluster that is already running is left alone.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster up                      five nodes
  kvctl cluster up -n 3 --name small
  kvctl cluster up -n 5 --transport tcp
  kvctl cluster up --regions eu=2,us=2,ap=1
  kvctl cluster up --consensus bft      four nodes, of which one may lie
  kvctl cluster up --engine etcd        a real etcd instead of kvraft
  kvctl cluster up --tls                with its own certificate authority
  kvctl cluster up --record             record for later: kvctl replay 3
  kvctl cluster up --slow 20x           slow motion: watch it with `kvctl console`
  kvctl cluster up --client-port 2379   node 1 on etcd's default port, node 2 on 2380, …
  kvctl cluster up --set quota=8GiB     see `kvctl config`
  kvctl cluster up --foreground         stop it with Ctrl-C")]
pub struct Up {
    /// Number of nodes (for a new cluster; default: 5)
    #[arg(short, long, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    pub nodes: Option<u32>,
    /// Regions with their numbers of nodes (for a new cluster); the links between them get typical
    /// delays, which the setting round_trips changes
    #[arg(long, value_name = "NAME=N[,...]", conflicts_with = "nodes")]
    pub regions: Option<Regions>,
    /// Consensus algorithm (for a new cluster; default: raft); bft tolerates nodes that lie, and
    /// has four nodes by default
    #[arg(long, value_name = "raft|bft")]
    pub consensus: Option<Algorithm>,
    /// Transport between nodes, and from clients to nodes (for a new cluster; default: unix)
    #[arg(long, value_name = "unix|tcp")]
    pub transport: Option<Transport>,
    /// Durability of writes (for a new cluster); with `none`, a power failure loses acknowledged
    /// writes
    #[arg(long, value_name = "fsync|fsync-drop-unsynced|none")]
    pub durability: Option<Durability>,
    /// Require TLS and client certificates on every TCP port (for a new cluster)
    #[arg(long)]
    pub tls: bool,
    /// Record the Raft core of each node for `kvctl replay` (for a new cluster)
    #[arg(long)]
    pub record: bool,
    /// Slow-motion factor: everything that nodes do together takes this many times as long (for a
    /// new cluster)
    #[arg(long, value_name = "TIMES")]
    pub slow: Option<SlowMotion>,
    /// Whether election timeouts grow while links or disks are slow, and a slow leader hands over
    /// (for a new cluster, or one that is down; default: adaptive)
    #[arg(long, value_name = "adaptive|fixed")]
    pub timeouts: Option<TimeoutMode>,
    /// Log format of the nodes and the supervisor (for a new cluster; default: text)
    #[arg(long, value_name = "text|json")]
    pub log_format: Option<LogFormat>,
    /// Setting for a new cluster, such as `storage.quota=8GiB`; `kvctl config` lists them all; can
    /// be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Ports for etcd's clients: the port of node 1, from which the other nodes count up, or a list
    /// with one port per node; by default, the system chooses
    #[arg(long, value_name = "PORT[,PORT...]", help_heading = PORTS_HEADING)]
    pub client_port: Option<PortList>,
    /// Ports for metrics and JSON
    #[arg(long, value_name = "PORT[,PORT...]", help_heading = PORTS_HEADING)]
    pub http_port: Option<PortList>,
    /// Ports for traffic between nodes, with --transport tcp
    #[arg(long, value_name = "PORT[,PORT...]", help_heading = PORTS_HEADING)]
    pub peer_port: Option<PortList>,
    /// Ports for kvctl and native clients, with --transport tcp
    #[arg(long, value_name = "PORT[,PORT...]", help_heading = PORTS_HEADING)]
    pub native_port: Option<PortList>,
    /// Port of the supervisor for the console and its metrics
    #[arg(long, value_name = "PORT", help_heading = PORTS_HEADING,
          value_parser = clap::value_parser!(u16).range(1..))]
    pub console_port: Option<u16>,
    /// Stay in the foreground, and take the cluster down on Ctrl-C
    #[arg(long)]
    pub foreground: bool,
    /// Time limit for all nodes to become ready
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    #[command(flatten)]
    pub engine: EngineOptions,
}

pub fn job(command: Up) -> Job {
    Job::new(Needs::NoCluster, command, run).instead(|_, services, hosts| services.start_all(hosts))
}

pub async fn run(global: &Global, command: Up) -> CommandResult {
    let home = Home::from_environment()?;
    let directory = home.cluster(&global.name);
    let mut interrupt = match command.foreground {
        true => Some(Interrupt::new()?),
        false => None,
    };
    let wanted = RequestedSettings {
        nodes: command.regions.as_ref().map(Regions::nodes).or(command.nodes),
        consensus: command.consensus,
        transport: command.transport,
        durability: command.durability,
        record: command.record.then_some(true),
        slow: command.slow,
        log_format: command.log_format,
        tls: command.tls.then_some(TlsMode::Require),
        ports: Ports {
            client: command.client_port,
            http: command.http_port,
            peer: command.peer_port,
            native: command.native_port,
            console: command.console_port,
        },
    };
    let algorithm = command.consensus.unwrap_or_default();
    let nodes = initial_nodes(wanted.nodes, algorithm, launch::DEFAULT_NODES)?;
    let mut config = new_config(global, nodes)?;
    if let Some(regions) = &command.regions {
        settings::spread(&mut config, regions, &command.settings, &directory)?;
    }
    if let Some(mode) = command.timeouts {
        check_has_timeout_modes(&directory, &command.engine, algorithm)?;
        config.timeouts = mode;
    }
    if directory.cluster_toml().exists() {
        settings::check_existing(global, &directory, &command.settings)?;
    } else if !command.settings.is_empty() {
        config = launch::with_requested(&config, &wanted);
        config = settings::for_up(config, command.engine.engine(), &command.settings)?;
        let mut by_options = launch::with_requested(&config, &wanted);
        by_options.timeouts = command.timeouts.unwrap_or(config.timeouts);
        settings::check_agrees(&config, &by_options)?;
    }
    directory.check_owner()?;
    if launch::prepare_directory(&directory).await? {
        output::note("ended the processes of an earlier cluster whose directory was deleted");
    }
    if directory.cluster_toml().exists() {
        command.engine.check_existing(&directory)?;
    } else {
        let engine = command.engine.resolve(&mut config, &command.settings).await?;
        check_config(engine.engine(), &launch::with_requested(&config, &wanted))?;
        programs::check_present()?;
        save_engine(&directory, &engine)?;
    }
    programs::warn_if_outdated();
    let (config, new) = launch::create(&home, &config, &wanted)?;
    warn_about_size(config.nodes as usize, config.fault_model());
    if config.durability == Durability::None {
        output::warn("durability is none: a power cut loses acknowledged writes");
    }
    let running = launch::connect_or_adopt(&directory, &StartOptions::default()).await.is_ok();
    if running && command.foreground {
        return Err(Failure::failed(format!("the cluster `{}` is already running", global.name))
            .suggest("take it down first", global.command("cluster down")));
    }
    if let Some(mode) = command.timeouts {
        choose_timeouts(global, &directory, config.timeouts, mode, running)?;
    }
    if !running {
        launch::check_ports(&directory, &config)?;
    }
    let until_exit_of = command.foreground.then(std::process::id);
    let start = StartOptions { until_exit_of, ..StartOptions::default() };
    let supervisor = launch::start(&directory, &start).await?;
    let report = match &mut interrupt {
        None => wait_until_started(global, &supervisor, command.timeout).await?,
        Some(interrupt) => tokio::select! {
            report = wait_until_started(global, &supervisor, command.timeout) => report?,
            () = interrupt.wait() => return take_down(global, &directory).await,
        },
    };
    if global.output == Format::Table {
        output::note(match (running, new) {
            (_, true) => format!("created and started the cluster `{}`", global.name),
            (true, false) => {
                format!("the cluster `{}` is already running; nothing was changed", global.name)
            }
            (false, false) => format!("started the cluster `{}`", global.name),
        });
    }
    if global.output == Format::Table && output::terminal_size().is_some() {
        status::print_table(global, &report, Addresses::Omitted)?;
        suggest_first_steps(global, &report);
    } else {
        status::print(global, &report)?;
    }
    match interrupt {
        None => Ok(0),
        Some(mut interrupt) => {
            output::note("running in the foreground: Ctrl-C takes the cluster down");
            interrupt.wait().await;
            take_down(global, &directory).await
        }
    }
}

/// A cluster with a problem has just got its remedy as the next step.
fn suggest_first_steps(global: &Global, report: &ClusterStatus) {
    if Diagnosis::of(report).is_healthy() {
        output::hint(Advice::new(
            "write a key, watch the cluster in your browser, or list its ports",
            ["put greeting hello", "console", "status"].map(|words| global.command(words)),
        ));
    }
}

/// Refuses `--timeouts` for a cluster, new or existing, whose nodes would ignore it.
fn check_has_timeout_modes(
    directory: &ClusterDirectory,
    options: &EngineOptions,
    requested: Algorithm,
) -> Result<(), Failure> {
    let existing = ClusterConfig::read(&directory.cluster_toml());
    let engines = [options.engine(), engine::of(directory.path())];
    if let Some(engine) = engines.into_iter().find(|it| !it.supports(Feature::TimeoutModes)) {
        let name = engine.name();
        Err(Failure::usage(format!(
            "--timeouts does not apply to {name}, whose timeouts are always fixed"
        )))
    } else if existing.map_or(requested, |config| config.consensus) == Algorithm::Bft {
        Err(Failure::usage("--timeouts does not apply to bft, whose timeouts always adapt"))
    } else {
        Ok(())
    }
}

fn choose_timeouts(
    global: &Global,
    directory: &ClusterDirectory,
    current: TimeoutMode,
    mode: TimeoutMode,
    is_running: bool,
) -> Result<(), Failure> {
    if mode == current {
        return Ok(());
    }
    if is_running {
        let name = &global.name;
        return Err(Failure::failed(format!(
            "the cluster `{name}` is running with {current} timeouts"
        ))
        .suggest("take it down first", global.command("cluster down")));
    }
    let mut file = EditedFile::open(&directory.cluster_toml())?;
    let changed = format!("timeouts={mode}").parse().and_then(|edit: Edit| file.change(&[edit]));
    changed.map_err(|error| Failure::failed(format!("cannot change the timeouts: {error}")))?;
    Ok(file.save()?)
}

/// Returns the number of nodes of a new cluster. `default` applies if nodes do not lie.
pub fn initial_nodes(
    requested: Option<u32>,
    algorithm: Algorithm,
    default: u32,
) -> Result<u32, Failure> {
    let least = algorithm.min_nodes();
    match requested {
        None => Ok(if least > 1 { least } else { default }),
        Some(nodes) if nodes >= least => Ok(nodes),
        Some(_) => Err(Failure::usage(format!(
            "fewer than {least} nodes tolerate no liar, so --consensus {algorithm} needs {least}"
        ))),
    }
}

/// Warns if one voter fewer would tolerate as many faults, because the additional one only makes
/// the quorum larger.
pub fn warn_about_size(voters: usize, model: FaultModel) {
    let tolerated = model.tolerated(voters);
    if voters > 1 && tolerated == model.tolerated(voters - 1) {
        let better = match model {
            FaultModel::Crash => "an odd number",
            FaultModel::Byzantine => "one more than a multiple of three",
        };
        output::warn(format!(
            "{voters} nodes tolerate the loss of {tolerated}, no more than {} nodes do: {better} \
             is better",
            voters - 1
        ));
    }
}

/// Waits until every node follows a leader. Shows what is missing meanwhile and, on failure, the
/// last message of the failing node.
async fn wait_until_started(
    global: &Global,
    supervisor: &SupervisorClient,
    timeout: Duration,
) -> Result<ClusterStatus, Failure> {
    let progress = Progress::spinner("starting");
    let show = |status: &ClusterStatus| {
        let running = status.nodes.iter().filter(|node| node.state == State::Running).count();
        let leader = if status.leader.is_some() { "a leader" } else { "no leader yet" };
        progress.message(format!("{running} of {} nodes running, {leader}", status.nodes.len()));
    };
    let waited = launch::wait_for(supervisor, timeout, |report| {
        show(report);
        launch::has_started(report)
    });
    let failure = match waited.await {
        Ok(report) => return Ok(report),
        Err(LaunchError::NotReady { why, .. }) => {
            let time = short_duration(timeout);
            Failure::new(Exit::NoQuorum, format!("not ready after {time}: {why}"))
        }
        Err(other) => other.into(),
    };
    Err(failure
        .caused_by(Cause::Unready)
        .suggest("check the logs", global.command("cluster logs"))
        .suggest("the cluster was left as is; to stop it", global.command("cluster down")))
}

async fn take_down(global: &Global, directory: &ClusterDirectory) -> CommandResult {
    output::note("taking the cluster down");
    let receipt = launch::down(directory, None).await?;
    down::print(global, &receipt, None)
}
