//! `kvnode`: one node of a cluster, under a supervisor or on a host of its own.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{BoolishValueParser, RangedI64ValueParser};
use clap::{Args, Parser, Subcommand, value_parser};

use kvraft_config::clients::MAX_THREADS;
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_config::node_flags::{self, NodeFlags};
use kvraft_config::{ConfigError, Members, NodeConfig, TimeoutMode};
use kvraft_host::discovery::PeerSource;
use kvraft_host::node_files::DataDirectory;
use kvraft_host::observe::build_info;
use kvraft_node::RunOptions;
use kvraft_node::standalone::{self, HostError, HostOptions, Security};
use kvraft_node::{EXIT_CONFIGURATION, NodeError};
use kvraft_node::{LostLog, MIN_CLIENT_MEMORY, StartRecord};
use kvraft_text::units::parse_size;
use kvraft_types::limits::Limits;

/// Memory allocator. Each turn of a busy node's event loop allocates and frees thousands of small
/// blocks. jemalloc does this with about a tenth less CPU time than the system allocator, and holds
/// less memory.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const EXAMPLES: &str = "\
Examples:
  kvnode run --peers h1,h2,h3 --tls /etc/kvraft/tls
      The same on every host: founds a cluster, joins it or resumes. It logs to standard error.
  kvnode init --config nodes/1/node.toml --initial members.toml
      Run once per node: creates its log, which starts with the list of members.
  kvnode init --config nodes/6/node.toml --join
      The same for a node that joins a running cluster: its log is empty, and it waits for a
      leader to send it the missing data.
  kvnode run --config nodes/1/node.toml
      Runs the node until SIGTERM or SIGINT. It logs to node.log in its directory; KVRAFT_LOG
      sets the log filter (such as `debug`). The node restricts itself to its own files and
      ports, unless KVRAFT_SANDBOX is `off`.

Exit codes:
  0   stopped on request
  1   failed; the reason is the last line of the log
  2   usage error
  78  the configuration, a certificate file or the log cannot be used; a restart will not help";

/// One node of a kvraft cluster: on a host of its own (--peers), or under kvsupd (--config).
#[derive(Parser)]
#[command(version, long_version = build_info::long_version(), after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create the log of a new node; fail if one exists, or if the node has run before.
    Init {
        /// Configuration of the node: node.toml.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Initial members of a new cluster: members.toml.
        #[arg(long, value_name = "FILE", required_unless_present = "join")]
        initial: Option<PathBuf>,
        /// Create an empty log, for a node that joins a running cluster.
        #[arg(long, conflicts_with = "initial")]
        join: bool,
        /// Version of the state machine with which a new cluster begins [default: the newest].
        #[arg(long, value_name = "N", env = "KVRAFT_MAX_VERSION",
              value_parser = value_parser!(u16).range(1..))]
        max_version: Option<u16>,
    },
    /// Run the node until SIGTERM or SIGINT.
    Run(Box<Run>),
    /// Become a member of a real etcd, for `kvctl cluster up --engine etcd`.
    #[command(hide = true)]
    Etcd {
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Connect standard input and output to the node's control socket, for `kvctl --ssh`.
    Control {
        /// Directory of the node.
        #[arg(long, value_name = "DIR", env = "KVRAFT_DATA",
              default_value = DataDirectory::DEFAULT)]
        data: PathBuf,
    },
}

#[derive(Args)]
#[command(after_help = "\
Examples:
  kvnode run --peers h1,h2,h3 --tls /etc/kvraft/tls
  kvnode run --peers-file /etc/kvraft/peers --insecure --data /srv/kvraft
  kvnode run --config nodes/1/node.toml")]
struct Run {
    /// Configuration of a node under a supervisor: node.toml. It replaces the options of a host.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["peers", "peers_file"])]
    config: Option<PathBuf>,
    /// Highest version of the state machine to agree to; keeps a downgrade possible.
    #[arg(long, value_name = "N", env = "KVRAFT_MAX_VERSION",
          value_parser = value_parser!(u16).range(1..))]
    max_version: Option<u16>,
    /// Whether election timeouts grow while links or disks are slow, and a slow leader hands over
    /// [default: adaptive].
    #[arg(long, value_name = "adaptive|fixed", env = node_flags::TIMEOUTS_VARIABLE)]
    timeouts: Option<TimeoutMode>,
    /// Memory for all clients [default: a quarter of what the data leaves, at most 1GiB].
    #[arg(long, value_name = "SIZE", env = "KVRAFT_CLIENT_MEMORY", value_parser = client_memory)]
    client_memory: Option<usize>,
    /// Threads that serve etcd's API [default: one for each core, at most 8; none on one core].
    #[arg(long, value_name = "N", env = node_flags::CLIENT_THREADS_VARIABLE,
          value_parser = value_parser!(u16).range(..=i64::from(MAX_THREADS)))]
    client_threads: Option<u16>,
    /// Limit of the operations in each branch of a transaction, as in etcd [default: 128].
    #[arg(long, value_name = "N", env = node_flags::MAX_TXN_OPS_VARIABLE)]
    max_txn_ops: Option<usize>,
    /// Limit of a write's size, as in etcd; at most 10MiB [default: 1536KiB].
    #[arg(long, value_name = "SIZE", env = node_flags::MAX_REQUEST_BYTES_VARIABLE,
          value_parser = parse_size)]
    max_request_bytes: Option<usize>,
    /// Lower limits, with which tests reach them.
    #[arg(long, value_name = "NAME=N,…", env = node_flags::LIMITS_VARIABLE)]
    limits: Option<Limits>,
    /// Version of etcd whose errors the JSON gateway sends [default: 3.5].
    #[arg(long, value_name = "3.5|3.6", env = node_flags::GATEWAY_ERRORS_VARIABLE)]
    gateway_errors: Option<GatewayErrors>,
    #[command(flatten)]
    host: HostArguments,
}

fn client_memory(text: &str) -> Result<usize, String> {
    match parse_size(text).map_err(|error| error.to_string())? {
        ..MIN_CLIENT_MEMORY => Err(format!("the minimum is {}MiB", MIN_CLIENT_MEMORY >> 20)),
        bytes => Ok(bytes),
    }
}

#[derive(Args)]
#[command(next_help_heading = "Options of a host")]
struct HostArguments {
    /// All hosts of the cluster, including this one: HOST, or HOST:PORT if the port is not 2380.
    #[arg(long, value_name = "HOST,…", env = "KVRAFT_PEERS")]
    peers: Option<String>,
    /// File with the hosts, instead of --peers. Changes apply without a restart.
    #[arg(long, value_name = "FILE", env = "KVRAFT_PEERS_FILE")]
    peers_file: Option<PathBuf>,
    /// This host's entry among the peers [default: the one with its name or its address].
    #[arg(long, value_name = "HOST", env = "KVRAFT_HOST")]
    host: Option<String>,
    /// Directory of the node.
    #[arg(long, value_name = "DIR", env = "KVRAFT_DATA", default_value = DataDirectory::DEFAULT)]
    data: PathBuf,
    /// File outside the data volume in which the host remembers its cluster [default: DIR.cluster].
    #[arg(long, value_name = "FILE", env = "KVRAFT_CLUSTER_FILE")]
    cluster_file: Option<PathBuf>,
    /// Directory with ca.crt, tls.crt and tls.key, as from `kvctl certs hosts`.
    #[arg(long, value_name = "DIR", env = "KVRAFT_TLS")]
    tls: Option<PathBuf>,
    /// Serve clients that have no certificate. Peers always need one.
    #[arg(long, env = "KVRAFT_NO_CLIENT_CERTIFICATES", value_parser = BoolishValueParser::new())]
    no_client_certificates: bool,
    /// Use no TLS, even with --tls: any program that reaches a port has full access.
    #[arg(long, env = "KVRAFT_INSECURE", value_parser = BoolishValueParser::new())]
    insecure: bool,
    /// Address to listen at [default: 0.0.0.0; :: for IPv6; the entry itself if it is loopback].
    #[arg(long, value_name = "IP", env = "KVRAFT_LISTEN")]
    listen: Option<IpAddr>,
    /// Port to listen at for peers [default: that of this host's entry].
    #[arg(long, value_name = "PORT", env = "KVRAFT_LISTEN_PEER_PORT", value_parser = port())]
    peer_port: Option<u16>,
    /// Port for clients of both APIs [default: the peer port minus one, 2379].
    #[arg(long, value_name = "PORT", env = "KVRAFT_LISTEN_CLIENT_PORT", value_parser = port())]
    client_port: Option<u16>,
    /// Port of /health, /ready and /metrics [default: the peer port plus one, 2381].
    #[arg(long, value_name = "PORT", env = "KVRAFT_LISTEN_HTTP_PORT", value_parser = port())]
    http_port: Option<u16>,
    /// Address that clients should use [default: this host's entry, with the client port].
    #[arg(long, value_name = "HOST[:PORT]", env = "KVRAFT_ADVERTISE_CLIENT")]
    advertise_client: Option<String>,
    /// File with further settings, such as timeouts and the quota, named as in node.toml. Flags
    /// and variables replace its values.
    #[arg(long, value_name = "FILE", env = "KVRAFT_SETTINGS")]
    settings: Option<PathBuf>,
}

fn port() -> RangedI64ValueParser<u16> {
    value_parser!(u16).range(1..)
}

impl HostArguments {
    fn into_options(self, flags: NodeFlags) -> Result<HostOptions, HostError> {
        let refused = |why: &str| Err(HostError::Refused(why.to_owned()));
        let peers = match (self.peers, self.peers_file) {
            (Some(list), None) => PeerSource::List(list),
            (None, Some(path)) => PeerSource::File(path),
            _ => return refused("give either --peers or --peers-file, not both"),
        };
        let client_certificates = !self.no_client_certificates;
        let security = match self.tls {
            _ if self.insecure => Security::Insecure,
            Some(directory) => Security::Tls { directory, client_certificates },
            None => {
                return refused(
                    "give --tls DIR with certificates from `kvctl certs hosts`, or --insecure to \
                     let any program that reaches this host read and change the store",
                );
            }
        };
        Ok(HostOptions {
            peers,
            data: self.data,
            security,
            host: self.host,
            cluster_file: self.cluster_file,
            listen: self.listen,
            peer_port: self.peer_port,
            client_port: self.client_port,
            http_port: self.http_port,
            advertise_client: self.advertise_client,
            settings: self.settings,
            flags,
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    LostLog(#[from] LostLog),
    #[error("{0:#}")]
    Etcd(anyhow::Error),
}

fn main() -> ExitCode {
    kvraft_host::process::inherited::take_over_signals();
    let commit = option_env!("KVRAFT_PROGRAM_COMMIT").or(option_env!("KVRAFT_COMMIT"));
    build_info::init(env!("KVRAFT_PROFILE"), commit.unwrap_or("unknown"));
    if cfg!(target_feature = "crt-static") {
        kvraft_net::resolver::avoid_nss_modules();
    }
    let Err(failure) = execute(Arguments::parse().command) else { return ExitCode::SUCCESS };
    eprintln!("error: {failure}");
    match failure {
        Failure::Config(_) | Failure::LostLog(_) => ExitCode::from(EXIT_CONFIGURATION),
        Failure::Etcd(_) => ExitCode::FAILURE,
        Failure::Node(error) => ExitCode::from(error.exit_code()),
        Failure::Host(error) => ExitCode::from(error.exit_code()),
    }
}

#[expect(unsafe_code, reason = "the sidecar of an etcd forks")]
fn execute(command: Command) -> Result<(), Failure> {
    match command {
        Command::Init { config: file, initial, max_version, .. } => {
            let config = NodeConfig::read(&file)?;
            StartRecord::of(&config, &file).check_first_log()?;
            Ok(match initial {
                Some(initial) => {
                    kvraft_node::init(&config, &Members::read(&initial)?, &initial, max_version)
                }
                None => kvraft_node::join(&config),
            }?)
        }
        Command::Run(arguments) => run(*arguments),
        Command::Etcd { config } => {
            let config = NodeConfig::read(&config)?;
            // SAFETY: no other thread is running yet.
            let Err(error) = unsafe { kvraft_etcd_member::run(config) };
            Err(Failure::Etcd(error))
        }
        Command::Control { data } => {
            let data = DataDirectory::at(&data).map_err(HostError::from)?;
            Ok(standalone::relay_control_socket(&data)?)
        }
    }
}

fn run(arguments: Run) -> Result<(), Failure> {
    let Run { config, max_version, client_memory, host, .. } = arguments;
    let options = RunOptions { max_version, client_memory };
    let flags = NodeFlags {
        timeouts: arguments.timeouts,
        gateway_errors: arguments.gateway_errors,
        max_txn_ops: arguments.max_txn_ops,
        max_request_bytes: arguments.max_request_bytes,
        limits: arguments.limits,
        client_threads: arguments.client_threads,
    };
    let Some(file) = config else {
        return Ok(standalone::run(host.into_options(flags)?, options)?);
    };
    let mut config = NodeConfig::read(&file)?;
    flags.apply_to(&mut config).map_err(HostError::Refused)?;
    if let Err(error) = StartRecord::of(&config, &file).save() {
        eprintln!("warning: {error}; `kvnode init` cannot tell that this node has run");
    }
    export_former_paths(&config);
    Ok(kvraft_node::run(config, options)?)
}

/// Passes on the former paths of the cluster's directory if it was moved: the log names the other
/// members' sockets by the paths they had when they were added. The supervisor keeps the list.
#[expect(unsafe_code, reason = "changes the environment")]
fn export_former_paths(config: &NodeConfig) {
    // `<directory>/nodes/<id>`
    let Some(cluster) = config.directory.ancestors().nth(2) else { return };
    let Ok(former) = std::fs::read_to_string(cluster.join("former-places")) else { return };
    let paths = format!("{}\n{former}", cluster.display());
    // SAFETY: no other thread that could read the environment is running yet.
    unsafe { std::env::set_var("KVRAFT_PLACES", paths) };
}
