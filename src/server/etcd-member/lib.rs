//! A member of a real etcd as a node of the supervisor.
//!
//! The supervisor starts `kvnode etcd`, which forks a *sidecar* and then becomes etcd. Signals,
//! limits and exit codes therefore concern etcd itself. The sidecar does the rest of a node's job:
//!
//! ```text
//!   supervisor ─► control_server ─► status, admin ─► ┌──────┐ ─► proxy ─► other members
//!                       │         clients ─► port ─► │ etcd │ ─► syncs ─► disk
//!   Prometheus ─► exporter     faults                └──────┘ ─► log   ─► node.log
//! ```
//!
//! The sidecar exits when etcd's output ends, after a last look at etcd's files (`data_watch`). If
//! the sidecar dies first, etcd exits at its next log line or sync, and the supervisor starts both
//! again.

mod admin;
mod client_probe;
mod command;
mod condition;
mod control_server;
mod data_watch;
mod exporter;
mod faults;
mod file_upkeep;
mod http;
mod joining;
mod log;
mod member_files;
mod metrics;
mod peers;
mod port;
mod proxy;
mod seccomp;
mod status;
mod syncs;
mod token;

use std::convert::Infallible;
use std::io::PipeReader;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::rc::Rc;
use std::{fs, io, process, thread};

use anyhow::{Context, Result};
use nix::unistd::fork;
use tokio::task::{LocalSet, spawn_local};

use file_upkeep::FileUpkeep;
use kvraft_config::etcd::{CLIENT_SOCKET, PEER_SOCKET, sync_filter_error_file};
use kvraft_config::{Address, NodeConfig, ignore_not_found};
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_net::local_users::LocalUsers;
use kvraft_node::LogFile;
use kvraft_rpc::{KeptSocket, Limits, Server, ServerOptions, listen};
use kvraft_schema::control_capnp::node;
use peers::{Peers, tcp};
use port::Port;
use seccomp::SyncFilter;

/// Replaces this process with etcd.
///
/// # Safety
/// The process must have only one thread, because it forks.
#[expect(unsafe_code, reason = "forks")]
pub unsafe fn run(config: NodeConfig) -> Result<Infallible> {
    data_watch::check_start(&config.directory)?;
    kvraft_config::steady_clock::follow(&config.directory.join("../.."));
    // etcd has no native API, so the proxy gets that port.
    let address = tcp(&config.client)?;
    let listeners = Listeners {
        proxy: bind(address)?,
        clients: bind(config.grpc.context("the node has no port for clients")?)?,
        peers: bind(tcp(&config.peer)?)?,
    };
    // A killed etcd leaves its sockets behind, and 3.4 does not replace them.
    for name in [CLIENT_SOCKET, PEER_SOCKET] {
        ignore_not_found(fs::remove_file(config.directory.join(name)))?;
    }
    let (mut etcd, (output, pipe)) = (command::etcd(&config, address)?, io::pipe()?);
    let (filter, note) = (SyncFilter::install(), sync_filter_error_file(&config.directory));
    match &filter {
        Ok(_) => ignore_not_found(fs::remove_file(note))?,
        Err(error) => fs::write(note, error.to_string())?,
    }
    let pid = process::id();
    // SAFETY: no other thread exists that could hold a lock.
    if unsafe { fork() }?.is_parent() {
        let error = etcd.stderr(pipe).exec();
        return Err(error).context(format!("cannot start {}", etcd.get_program().display()));
    }
    drop(pipe);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, sidecar(config, pid, listeners, filter.ok(), output))
}

/// The sidecar's ports. They are opened first, so that etcd does not start if one is taken.
struct Listeners {
    proxy: TcpListener,
    clients: TcpListener,
    peers: TcpListener,
}

fn bind(address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).with_context(|| format!("cannot listen at {address}"))
}

async fn sidecar(
    config: NodeConfig,
    pid: u32,
    listeners: Listeners,
    filter: Option<SyncFilter>,
    output: PipeReader,
) -> Result<Infallible> {
    let (node, format) = (config.node, config.log_format);
    let file = LogFile::open(&config.directory.join("node.log"), format)?;
    let files = FileUpkeep::start(&config, pid, file.clone())?;
    let at_exit = files.clone();
    thread::spawn(move || {
        // The supervisor reports the end of standard error as the reason for an exit.
        log::copy(output, node, format, &file).inspect(|reason| eprintln!("{reason}"));
        at_exit.finish(node, format).inspect(|report| eprintln!("{report}"));
        process::exit(0)
    });
    let socket = |name| Address::Unix(config.directory.join(name));
    let users = LocalUsers::for_clients(&config.clients);
    let port = Port::new(socket(CLIENT_SOCKET), users, OriginPolicy::new(&config.clients));
    spawn_local(port.serve(listeners.clients));
    let port = Port::new(socket(PEER_SOCKET), LocalUsers::owner(), OriginPolicy::default());
    spawn_local(port.serve(listeners.peers));
    let peers = Rc::new(Peers::new(&config)?);
    let faults = Rc::new(faults::Faults::new(node, peers.clone())?);
    if let Some(filter) = filter {
        let tables = faults.subscribe();
        thread::spawn(move || syncs::serve(&filter, node, &tables));
    }
    let proxy = Rc::new(proxy::Proxy::new(node, peers.clone(), faults.subscribe()));
    let member = Rc::new(status::Member::new(&config, pid, peers, faults, proxy.clone())?);
    let _exporter = exporter::start(config.http, member.clone())?;
    spawn_local(client_probe::run(member.clone()));
    let limits = Limits::default();
    let options = ServerOptions { whom: "operators", max_connections: 64, limits };
    let mut control = Server::new(listen(&config.control)?, options);
    spawn_local(files.run(member.clone(), KeptSocket::of(&mut control)));
    spawn_local(control.run(move |_| {
        let server = control_server::ControlServer(member.clone());
        capnp_rpc::new_client::<node::Client, _>(server).client
    }));
    Ok(proxy.serve(listeners.proxy).await?)
}
