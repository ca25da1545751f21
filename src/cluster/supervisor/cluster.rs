//! Settings, state file and history of the cluster, which all parts of the supervisor share.
//!
//! One task writes `supervisor.json`, on another thread, and only in its latest version.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;
use std::time::SystemTime;
use std::{fs, io};

use futures::future::LocalBoxFuture;
use tokio::sync::watch;

use crate::engine::{self, Driver};
use crate::events::{EventLog, new_event};
use crate::metrics::Metrics;
use crate::monitoring::files::{Labels, Target, Targets};
use crate::monitoring::{MonitoredCluster, MonitoringAddresses, MonitoringSettings};
use crate::refusal::Refusal;
use crate::remote::cluster::RemoteCluster;
use crate::settings_check::check_files;
use crate::state::{NodeRecord, StateFile, addresses_in};
use kvraft_config::{Address, ClusterConfig, ClusterDirectory, applied};
use kvraft_control::{Event, EventKind, Stopped, VerdictReport};
use kvraft_host::process::Notifier;
use kvraft_host::process::port_reservation::PortClaims;
use kvraft_types::NodeId;

/// Maximum number of violations that an event lists.
const MAX_VIOLATIONS: usize = 8;

/// Phase of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Up,
    GoingDown,
    Down(Vec<Stopped>),
}

pub struct Cluster {
    pub directory: ClusterDirectory,
    config: RefCell<Rc<ClusterConfig>>,
    /// `cluster.toml` as this supervisor last read it.
    config_file: Cell<Option<FileVersion>>,
    pub engine: &'static dyn Driver,
    pub metrics: Metrics,
    /// Set if the nodes run on other machines.
    pub remote: Option<Rc<RemoteCluster>>,
    pub events: RefCell<EventLog>,
    pub phase: RefCell<Phase>,
    pub ports: RefCell<PortClaims>,
    /// Signals any visible change.
    pub updates: Notifier,
    state: RefCell<StateFile>,
    /// Latest version of the state that is on disk.
    saved: watch::Sender<u64>,
    version: Cell<u64>,
    /// Device and inode of the directory.
    inode: Option<(u64, u64)>,
    /// The state file as this supervisor left it.
    written: Cell<Option<FileVersion>>,
}

/// Inode and time of the last write. Together they change whenever a file is replaced.
type FileVersion = (u64, SystemTime);

fn version_of(path: &Path) -> Option<FileVersion> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.ino(), metadata.modified().ok()?))
}

impl Cluster {
    pub fn new(
        directory: ClusterDirectory,
        config: ClusterConfig,
        state: StateFile,
        events: EventLog,
        metrics: Metrics,
    ) -> Cluster {
        let (state, events, phase) = (state.into(), events.into(), Phase::Up.into());
        let (remote, ports, updates, saved, version) = Default::default();
        Cluster {
            engine: engine::driver_of(directory.path()),
            inode: kvraft_host::process::inode(directory.path()),
            written: version_of(&directory.supervisor_json()).into(),
            directory,
            config: Rc::new(config).into(),
            config_file: None.into(),
            metrics,
            remote,
            events,
            phase,
            ports,
            updates,
            state,
            saved,
            version,
        }
    }

    pub fn config(&self) -> Rc<ClusterConfig> {
        self.config.borrow().clone()
    }

    /// Takes over an edit of `cluster.toml`, unless a start would refuse it.
    pub fn reload_config(&self) {
        let path = self.directory.cluster_toml();
        let version = version_of(&path);
        if self.remote.is_some() || self.config_file.replace(version) == version {
            return;
        }
        let Ok(edited) = ClusterConfig::read(&path) else { return };
        let config = applied::usable_part(&self.config(), edited);
        let is_valid = self.engine.check_config(&config).is_ok() && check_files(&config).is_ok();
        if config == *self.config() || !is_valid || !self.has_directory() {
            return;
        }
        if let Err(error) = applied::record(&self.directory, &config) {
            tracing::warn!("cannot record the applied settings: {error}");
        }
        tracing::info!("cluster.toml has changed: nodes now start with it");
        self.config.replace(Rc::new(config));
        self.updates.notify();
    }

    pub fn state(&self) -> Ref<'_, StateFile> {
        self.state.borrow()
    }

    pub fn state_mut(&self) -> RefMut<'_, StateFile> {
        self.state.borrow_mut()
    }

    /// Changes the record of a node, if it has one.
    pub fn update_record(&self, id: NodeId, update: impl FnOnce(&mut NodeRecord)) {
        self.state_mut().nodes.get_mut(&id).map(update);
    }

    /// Reserves the ports of the current nodes, clients and sidecars, and releases all others.
    pub fn claim_ports(&self) {
        self.ports.borrow_mut().set(&addresses_in(&self.state()));
    }

    pub fn check_up(&self) -> Result<(), Refusal> {
        (*self.phase.borrow() == Phase::Up).then_some(()).ok_or(Refusal::GoingDown)
    }

    /// False if the directory was deleted, emptied or moved. Its path may then belong to another
    /// cluster, so nothing must be written there.
    pub fn has_directory(&self) -> bool {
        let is_missing = |path: &Path| matches!(path.try_exists(), Ok(false));
        match fs::metadata(self.directory.path()) {
            Ok(found) if Some((found.dev(), found.ino())) != self.inode => false,
            Ok(_) => {
                !is_missing(&self.directory.cluster_toml()) || !is_missing(&self.directory.nodes())
            }
            // Other errors may pass.
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// True if another program has deleted or changed `supervisor.json`.
    pub fn is_state_file_lost(&self) -> bool {
        self.version.get() == *self.saved.borrow()
            && version_of(&self.directory.supervisor_json()) != self.written.get()
    }

    /// Address of a node's control socket.
    pub fn control_address(&self, id: NodeId) -> Address {
        Address::Unix(self.directory.node(id).socket("control"))
    }

    /// Writes the state after a change, and waits for that.
    pub async fn save(&self) {
        self.mark_dirty();
        self.wait_until_saved().await
    }

    /// Appends an event of `node`, or of the whole cluster, to the history.
    pub fn record(&self, node: Option<NodeId>, kind: EventKind, detail: impl ToString) {
        self.append_event(new_event(node, kind, detail));
    }

    /// Appends an event that may have a cause or a fault.
    pub fn append_event(&self, event: Event) {
        let kind = event.kind.to_string();
        tracing::info!(node = event.node.map(|node| node.0), kind, "{}", event.detail);
        self.events.borrow_mut().push(event);
        self.metrics.event(&kind);
        self.mark_dirty();
    }

    /// Signals a change of the persistent state, which is then written to disk.
    pub fn mark_dirty(&self) {
        self.version.set(self.version.get() + 1);
        self.updates.notify();
    }

    /// Writes `supervisor.json` after each change. Runs forever.
    pub async fn persist_state(self: Rc<Self>) {
        let mut updates = self.updates.subscribe();
        loop {
            updates.borrow_and_update();
            let version = self.version.get();
            if version != *self.saved.borrow() {
                let (state, events) = (self.state().clone(), self.events.borrow().to_sync());
                let path = self.directory.supervisor_json();
                if !self.has_directory() {
                    self.saved.send_replace(version);
                    continue;
                }
                let written = tokio::task::spawn_blocking(move || {
                    if let Some(Err(error)) = events.map(|events| events.sync_data()) {
                        tracing::warn!(%error, "cannot sync the history");
                    }
                    state.write(&path).map(|()| version_of(&path))
                });
                match written.await {
                    Ok(Ok(written)) => self.written.set(written),
                    Ok(Err(error)) => tracing::error!("{error}"),
                    Err(error) => {
                        tracing::error!(%error, "cannot write the state")
                    }
                }
                self.saved.send_replace(version);
                continue;
            }
            if updates.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until the current state is written. If the write fails, the error is logged and the
    /// wait ends too.
    pub async fn wait_until_saved(&self) {
        if self.remote.is_some() {
            return;
        }
        let version = self.version.get();
        // The sender belongs to `self`, so it cannot be closed.
        let _ = self.saved.subscribe().wait_for(|saved| *saved >= version).await;
    }

    /// Returns the refusal for a node that does not exist or was removed.
    pub fn no_such_node(&self, node: NodeId) -> Refusal {
        let state = self.state();
        let known = state.describe_nodes();
        if state.nodes.contains_key(&node) {
            Refusal::RemovedNode { node, known }
        } else {
            Refusal::NoSuchNode { node, known }
        }
    }

    /// Records the result of a trial of this cluster. Fails if the verdict is invalid.
    pub fn record_verdict(&self, report: &VerdictReport) -> Result<(), Refusal> {
        let kind = match report.verdict.as_str() {
            "valid" => EventKind::TrialValid,
            "violation" => EventKind::TrialViolation,
            "unknown" => EventKind::TrialUnknown,
            other => return Err(Refusal::UnknownVerdict(other.to_owned())),
        };
        self.metrics.record_verdict(report);
        let mut detail = format!("seed {}, {} operations", report.seed, report.operations);
        for (what, count) in report.violations.iter().take(MAX_VIOLATIONS) {
            detail += &format!(", {what} violated ({count})");
        }
        self.record(None, kind, detail);
        Ok(())
    }
}

impl MonitoredCluster for Cluster {
    fn settings(&self) -> RefMut<'_, Option<MonitoringSettings>> {
        RefMut::map(self.state_mut(), |state| &mut state.ops)
    }

    fn addresses(&self) -> RefMut<'_, MonitoringAddresses> {
        RefMut::map(self.state_mut(), |state| &mut state.ops_addresses)
    }

    fn save_settings(&self) -> LocalBoxFuture<'_, ()> {
        self.claim_ports();
        self.mark_dirty();
        Box::pin(self.wait_until_saved())
    }

    fn targets(&self) -> Option<Targets> {
        self.check_up().ok()?;
        let (state, cluster) = (self.state(), self.config().name.to_string());
        let target = |at: SocketAddr, node: Option<String>| Target {
            targets: [at.to_string()],
            labels: Labels { cluster: cluster.clone(), node },
        };
        let nodes = state.live().map(|(id, node)| target(node.http, Some(id.to_string())));
        Some(Targets { nodes: nodes.collect(), supervisor: vec![target(state.http, None)] })
    }

    fn has_directory(&self) -> bool {
        Cluster::has_directory(self)
    }

    fn record_firing_alert(&self, node: Option<NodeId>, description: &str) {
        self.record(node, EventKind::AlertFires, description);
    }

    fn record_ended_alert(&self, node: Option<NodeId>, name: &str) {
        self.record(node, EventKind::AlertOver, name);
    }
}
