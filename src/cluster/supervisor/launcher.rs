//! Start, adoption and exit of a `kvnode` process.
//!
//! # Races
//!
//! A stop can overtake a start:
//!
//! 1. The supervisor begins to start a node and runs `kvnode init`, which takes a moment.
//! 2. An operator stops the node.
//! 3. `kvnode init` ends, and the outdated start would run the node.
//!
//! So each start has a number and gives up if another request came in. Only one start per node runs
//! at a time.
//!
//! A node must not be initialised twice:
//!
//! 1. A node is initialised and votes in a term.
//! 2. The supervisor forgets this and initialises an empty directory again.
//! 3. The node votes a second time in the same term.
//!
//! So the fact that a node was initialised is on disk before its first run.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;
use std::{fs, io};

use tokio::sync::mpsc::UnboundedReceiver;

use super::cluster::Cluster;
use super::engine::node_processes;
use super::fault_distribution::FaultDistributor;
use super::leadership::Leadership;
use super::node_actions::remove_sockets;
use super::nodes::{Nodes, Start};
use super::offline_log::is_unreadable;
use super::process_faults::ProcessFaults;
use super::progress::{self, StartError};
use super::rescue;
use super::tls::ClusterTls;
use kvraft_config::node_flags::STANDALONE_VARIABLES;
use kvraft_config::{NodeDirectory, applied, rescue_directory, rescued_files};
use kvraft_control::{Action, MembershipIntent};
use kvraft_host::process::lifecycle::{EXIT_REFUSED, LifecycleAction, StartReason};
use kvraft_host::process::program::Program;
use kvraft_host::process::spawn::{
    detached, last_lines, last_lines_from, last_lines_of, open_stderr_file,
};
use kvraft_host::process::{self as process, Exit, Process, ProcessList, port_holder};
use kvraft_types::NodeId;

/// Timeout of `kvnode init`, which writes one small file.
const INIT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Launcher {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub tls: Rc<ClusterTls>,
    pub leadership: Rc<Leadership>,
    pub distributor: Rc<FaultDistributor>,
    pub effects: Rc<ProcessFaults>,
    pub kvnode: Program,
}

impl Launcher {
    /// Carries out the starts that the lifecycles decide on. Runs forever.
    pub async fn run_starts(self: Rc<Self>, mut starts: UnboundedReceiver<Start>) {
        while let Some((id, start, reason)) = starts.recv().await {
            tokio::task::spawn_local(self.clone().start(id, start, reason));
        }
    }

    async fn start(self: Rc<Self>, id: NodeId, start: u64, reason: StartReason) {
        let lock = self.nodes.get(id).map(|node| node.starting.clone());
        let Some(lock) = lock else { return };
        let _one_at_a_time = lock.lock().await;
        self.cluster.reload_config();
        self.tls.prepare_tls().await;
        // Without its directory, the cluster is about to go down.
        if !self.nodes.is_current_start(id, start) || !self.cluster.has_directory() {
            return;
        }
        self.cluster.claim_ports();
        // The addresses of the other nodes may have changed since the last run.
        let config = self.tls.current_config();
        let written = self.cluster.state().write_node_config(&config, &self.cluster.directory, id);
        if let Err(error) = written {
            tracing::warn!(node = %id, "{error}");
        }
        self.distributor.write_faults(id);
        if let Err((why, permanent)) = self.initialise(id).await {
            self.nodes.transition(id, |node, now| node.spawn_failed(now, &why, permanent));
            return;
        }
        if !self.nodes.is_current_start(id, start) {
            return;
        }
        if let Err(error) = progress::prepare_start(&self.cluster, id) {
            let is_permanent = matches!(error, StartError::WentBack);
            let why = error.to_string();
            self.nodes.transition(id, |node, now| node.spawn_failed(now, &why, is_permanent));
            return;
        }
        rescue::prepare(&self.cluster, id);
        let node_directory = self.cluster.directory.node(id);
        let stderr_offset =
            open_stderr_file(&node_directory.stderr()).and_then(|file| Ok(file.metadata()?.len()));
        if let Err(error) = applied::record_start(&self.cluster.directory, id, &config) {
            tracing::warn!(node = %id, "cannot record its settings: {error}");
        }
        let spawn = |mut command: Command| {
            command
                .arg(self.cluster.engine.run_command())
                .arg("--config")
                .arg(node_directory.node_toml())
                .current_dir(node_directory.path());
            for variable in STANDALONE_VARIABLES {
                command.env_remove(variable);
            }
            if self.cluster.state().chaos.memory_limit(id).is_some() {
                // A backtrace without memory deadlocks, and the node cannot prevent one before
                // `main`.
                command.env("RUST_BACKTRACE", "0");
            }
            detached(command, &node_directory.stderr())
        };
        self.nodes.table.borrow_mut().entry(id).and_modify(|node| node.has_lost_data = false);
        let spawned = self.kvnode.spawn(spawn).and_then(Process::of_child);
        match spawned {
            Ok(process) => self.started(id, Rc::new(process), reason, stderr_offset.unwrap_or(0)),
            Err(error) => {
                let why = match node_directory.path().exists() {
                    true => format!("cannot start {}: {error}", self.kvnode.path().display()),
                    false => {
                        self.lost_data(id, &format!("{} is gone", node_directory.path().display()))
                    }
                };
                let permanent = matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
                );
                self.nodes.transition(id, |node, now| node.spawn_failed(now, &why, permanent));
            }
        }
    }

    /// Runs `kvnode init` unless the node was initialised before. The flag in the error is true if
    /// a retry cannot help.
    async fn initialise(self: &Rc<Self>, id: NodeId) -> Result<(), (String, bool)> {
        if self.cluster.state().nodes.get(&id).is_some_and(|record| record.initialised) {
            return Ok(());
        }
        let node_directory = self.cluster.directory.node(id);
        let joins = self.cluster.state().nodes.get(&id).is_some_and(|record| !record.founder);
        // An earlier supervisor may have died after it created the log and before it recorded that.
        // The log contains its owner's identity, which the node checks.
        if !has_log(&node_directory) && self.cluster.engine.needs_init() {
            let spawn = |mut command: Command| {
                command.arg("init").arg("--config").arg(node_directory.node_toml());
                match joins {
                    true => command.arg("--join"),
                    false => command.arg("--initial").arg(self.cluster.directory.members_toml()),
                };
                command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
                tokio::process::Command::from(command).kill_on_drop(true).spawn()
            };
            let run = async { self.kvnode.spawn(spawn)?.wait_with_output().await };
            let output = tokio::time::timeout(INIT_TIMEOUT, run).await;
            let failed = |why: String| format!("cannot initialise its data directory: {why}");
            match output {
                Err(_) => {
                    return Err((failed(format!("timed out after {INIT_TIMEOUT:?}")), false));
                }
                Ok(Err(error)) => {
                    let program = self.kvnode.path().display();
                    return Err((failed(format!("cannot start {program}: {error}")), true));
                }
                Ok(Ok(output)) if !output.status.success() => {
                    let stderr_tail = last_lines_of(&output.stderr, 3);
                    let permanent = matches!(output.status.code(), Some(2 | EXIT_REFUSED));
                    return Err((failed(format!("{}: {stderr_tail}", output.status)), permanent));
                }
                Ok(Ok(_)) => {}
            }
        }
        self.cluster.update_record(id, |record| record.initialised = true);
        self.cluster.mark_dirty();
        // This must be on disk before the first run: see the module's documentation.
        self.cluster.wait_until_saved().await;
        Ok(())
    }

    /// Handles a process of node `id` that this supervisor spawned.
    fn started(
        self: &Rc<Self>,
        id: NodeId,
        process: Rc<Process>,
        reason: StartReason,
        stderr_offset: u64,
    ) {
        let pid = process.pid();
        self.cluster.state_mut().chaos.starts += 1;
        self.watch_process(id, process, false, stderr_offset);
        self.cluster.metrics.started(id, reason);
        self.nodes.transition(id, |node, _| node.spawned(pid, reason));
        self.effects.enforce(id);
    }

    /// Adopts a process of node `id` that was found running.
    pub fn adopt(self: &Rc<Self>, id: NodeId, process: Process) {
        let paused = process.is_paused() && !self.cluster.state().chaos.may_be_throttled(id);
        let stderr_offset =
            fs::metadata(self.cluster.directory.node(id).stderr()).map_or(0, |it| it.len());
        self.watch_process(id, Rc::new(process), true, stderr_offset);
        self.cluster.update_record(id, |record| record.initialised = true);
        self.nodes.transition(id, |node, _| node.adopted(paused));
    }

    fn watch_process(
        self: &Rc<Self>,
        id: NodeId,
        process: Rc<Process>,
        adopted: bool,
        stderr_offset: u64,
    ) {
        let now = self.nodes.now();
        if let Some(node) = self.nodes.table.borrow_mut().get_mut(&id) {
            node.process = Some(process.clone());
            node.report = None;
            node.last_response = now;
            node.adopted = adopted;
        }
        let this = self.clone();
        tokio::task::spawn_local(async move {
            let exit = process.ended().await.unwrap_or_else(|error| {
                tracing::error!(node = %id, %error, "cannot wait for the node's process to exit");
                Exit::Unknown
            });
            this.cluster.engine.wait_for_helpers(&this.cluster.directory.node(id)).await;
            if this.cluster.engine.exits_when_removed() {
                this.expect_exit_if_leaving(id);
            }
            this.exited(id, exit, stderr_offset);
        });
    }

    /// Treats the exit of a node that is being removed as a stop.
    fn expect_exit_if_leaving(&self, id: NodeId) {
        if self.nodes.standing(id) == MembershipIntent::Leaving {
            let grace = self.cluster.config().supervisor.stop_grace();
            self.nodes
                .transition(id, |node, now| node.act(now, Action::Stop, grace).unwrap_or_default());
        }
    }

    fn exited(self: &Rc<Self>, id: NodeId, exit: Exit, stderr_offset: u64) {
        if let Some(node) = self.nodes.table.borrow_mut().get_mut(&id) {
            node.process = None;
            node.report = None;
        }
        progress::record_exit(&self.cluster, id);
        // The ports of an adopted node could not be reserved while it listened.
        self.cluster.claim_ports();
        self.cluster.state_mut().chaos.consume_one_shot_faults(id);
        let node_directory = self.cluster.directory.node(id);
        let mut stderr_tail = last_lines_from(&node_directory.stderr(), stderr_offset, 3);
        if let Some(rescue) = rescue_directory(node_directory.path())
            && stderr_tail.is_empty()
        {
            // A node that has lost its directory leaves its last output with the rescued files.
            stderr_tail = last_lines(&rescued_files(&rescue).join("node.stderr"), 1);
        }
        // The status forgets the reason after a restart, so the event quotes it.
        let quotation = stderr_tail.clone();
        if stderr_tail.is_empty() {
            stderr_tail = last_lines_from(&node_directory.log_file(), 0, 3);
        }
        let has_lost_log =
            || !has_log(&node_directory) || is_unreadable(&node_directory.log_directory());
        if exit == Exit::Code(EXIT_REFUSED) && self.cluster.engine.needs_init() && has_lost_log() {
            stderr_tail = self.lost_data(id, stderr_tail.trim_start_matches("error: "));
        }
        let stderr_tail = with_port_holder(stderr_tail);
        self.nodes.transition(id, |node, now| {
            let mut actions = node.exited(now, exit, &stderr_tail);
            if let Some(LifecycleAction::Record(event)) = actions.first_mut() {
                event.quote(&quotation);
            }
            actions
        });
        self.leadership.update_leader();
    }

    /// Records that a node cannot start without its files, and returns its problem.
    fn lost_data(&self, id: NodeId, why: &str) -> String {
        self.nodes.table.borrow_mut().entry(id).and_modify(|node| node.has_lost_data = true);
        format!("its data is missing: {why}")
    }
}

fn has_log(node: &NodeDirectory) -> bool {
    let mut files = fs::read_dir(node.log_directory()).into_iter().flatten().flatten();
    files.any(|file| file.path().extension() == Some("seg".as_ref()))
}

/// If the node failed because its port is in use, adds the process that holds the port.
fn with_port_holder(stderr_tail: String) -> String {
    let address = |word: &str| {
        let word = word.trim_end_matches(':');
        word.strip_prefix("tcp:").unwrap_or(word).parse::<SocketAddr>().ok()
    };
    match stderr_tail.split_ascii_whitespace().find_map(address) {
        Some(address) if stderr_tail.to_lowercase().contains("address already in use") => {
            let (port, who) = (address.port(), port_holder::holder(address));
            format!("{stderr_tail}; {who} has port {port}: stop it, and the node starts by itself")
        }
        _ => stderr_tail,
    }
}

fn kill(id: NodeId, stray: &process::Identity) {
    let killed = stray.kill();
    tracing::warn!(node = %id, pid = stray.pid, ?killed, "killed a stray process");
}

/// Removes the sockets of nodes that have exited, because a killed node cannot. Also kills
/// processes that run as nodes of this cluster but are missing from the state.
pub fn clean_up(nodes: &Nodes) {
    for id in nodes.ids().iter().filter(|id| nodes.process(**id).is_none()) {
        let node_directory = nodes.cluster.directory.node(*id);
        match ProcessList::read().and_then(|all| node_processes(&all, &node_directory)) {
            Ok(strays) => strays.iter().for_each(|stray| kill(*id, stray)),
            Err(error) => {
                tracing::warn!(node = %id, %error, "cannot list stray processes")
            }
        }
        remove_sockets(&node_directory);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_that_holds_a_nodes_port_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let who = format!("process {} (", std::process::id());
        for location in [format!("at tcp:{address}"), format!("on {address} for metrics")] {
            let stderr_tail =
                format!("error: cannot listen {location}: Address already in use (os error 98)");
            let message = with_port_holder(stderr_tail.clone());
            assert!(message.starts_with(&stderr_tail) && message.contains(&who), "{message}");
        }
        assert_eq!(with_port_holder("it fell over".to_owned()), "it fell over");
    }
}
