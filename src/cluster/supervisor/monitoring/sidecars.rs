//! Tasks that start, watch and stop the sidecars, one task per program.
//!
//! ```text
//!             wanted                     responds
//!   nothing ─────────► Starting ─────────────────────► Running
//!      ▲                  │ exited                       │ exited
//!      │                  ▼                              ▼
//!      │  not wanted  BackingOff: 1 s, 2 s, … 30 s ◄─────┘
//!      └──────────── Stopping: SIGTERM, SIGKILL after 5 s ◄── not wanted, or new settings
//! ```
//!
//! The next supervisor finds a running program as it finds nodes: by the identity in the state
//! file, or by the program's name and a path of the cluster among its arguments.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{LocalBoxFuture, join_all};

use super::alerts::{self, Firing, firing};
use super::command::command;
use super::files::{MonitoringPaths, Targets};
use super::{
    MonitoringAddresses, MonitoringSettings, Sidecar, SidecarRecord, container, load_check, probe,
};
use kvraft_config::ClusterDirectory;
use kvraft_control::{MonitoringRequest, MonitoringStatus, SidecarState, SidecarStatus};
use kvraft_host::process::port_holder::is_taken;
use kvraft_host::process::spawn::{detached_with_stdout, last_lines_from, open_stderr_file};
use kvraft_host::process::{self as process, Notifier, Process, descendants};
use kvraft_types::NodeId;

/// Maximum wait for a program to be ready. After that, the client gets the current status.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum wait for Prometheus to load its targets. It checks their files every five seconds, so
/// this covers several checks.
const LOAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Running time after which the next restart uses the shortest delay again.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(60);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Interval between requests for alerts. Prometheus evaluates its rules once per second.
const ALERT_INTERVAL: Duration = Duration::from_secs(2);

/// State of a program that is not in the state file.
#[derive(Clone, Debug)]
struct SidecarRuntime {
    state: SidecarState,
    problem: Option<String>,
}

/// Cluster beside which the programs run.
pub trait MonitoredCluster {
    /// Returns the settings in the cluster's state file.
    fn settings(&self) -> RefMut<'_, Option<MonitoringSettings>>;
    /// Returns the addresses in the cluster's state file.
    fn addresses(&self) -> RefMut<'_, MonitoringAddresses>;
    /// Has the settings and the addresses written. The future ends when they are on disk, and may
    /// be dropped.
    fn save_settings(&self) -> LocalBoxFuture<'_, ()>;
    /// Returns `None` once the cluster is going down.
    fn targets(&self) -> Option<Targets>;
    /// False once the cluster's directory is gone. No file may bring it back.
    fn has_directory(&self) -> bool;
    fn record_firing_alert(&self, node: Option<NodeId>, description: &str);
    fn record_ended_alert(&self, node: Option<NodeId>, name: &str);
}

/// Supervisor of the sidecars.
pub struct Monitoring {
    cluster: Rc<dyn MonitoredCluster>,
    directory: ClusterDirectory,
    updates: Notifier,
    /// Sidecars that are running or are being stopped.
    sidecars: RefCell<BTreeMap<Sidecar, SidecarRuntime>>,
}

impl Monitoring {
    pub fn new(
        cluster: Rc<dyn MonitoredCluster>,
        directory: &ClusterDirectory,
        updates: &Notifier,
    ) -> Rc<Monitoring> {
        // A state file of an older version has the addresses only in the records.
        let settings = cluster.settings().clone();
        for sidecar in Sidecar::ALL {
            if let Some(record) = settings.as_ref().and_then(|it| it.record(sidecar)) {
                cluster.addresses().set(sidecar, record.at);
            }
        }
        let (directory, updates) = (directory.clone(), updates.clone());
        Rc::new(Monitoring { cluster, directory, updates, sidecars: RefCell::default() })
    }

    /// Runs forever.
    pub async fn run(self: Rc<Self>) {
        let sidecars = join_all(Sidecar::ALL.map(|it| self.supervise_sidecar(it)));
        futures::join!(self.maintain_targets(), self.poll_alerts(), sidecars);
    }

    fn record(&self, sidecar: Sidecar) -> Option<SidecarRecord> {
        self.cluster.settings().as_ref()?.record(sidecar).cloned()
    }

    fn state(&self, sidecar: Sidecar) -> Option<SidecarState> {
        Some(self.sidecars.borrow().get(&sidecar)?.state)
    }

    /// Returns the address of Prometheus if it is running.
    fn prometheus(&self) -> Option<SocketAddr> {
        self.state(Sidecar::Prometheus).filter(|state| *state == SidecarState::Running)?;
        Some(self.record(Sidecar::Prometheus)?.at)
    }

    /// Returns the version of the settings if the program is wanted.
    fn wanted_version(&self, sidecar: Sidecar) -> Option<u64> {
        self.record(sidecar).and_then(|_| self.cluster.targets())?;
        Some(self.cluster.settings().as_ref()?.version)
    }

    async fn wait_until_unwanted(&self, sidecar: Sidecar, version: u64) {
        self.updates.wait_for(|| self.wanted_version(sidecar) != Some(version)).await;
    }

    async fn is_sidecar_ready(&self, sidecar: Sidecar) -> bool {
        let Some(record) = self.record(sidecar) else { return false };
        probe::is_ready(record.at, sidecar.readiness()).await
    }

    fn find_sidecar_process(&self, sidecar: Sidecar) -> io::Result<Option<Process>> {
        let recorded = self.record(sidecar).and_then(|record| record.process);
        let mark = MonitoringPaths::of(&self.directory).mark(sidecar);
        process::find(recorded.as_ref(), sidecar.programs(), &mark)
    }

    /// Carries out a request. The error contains the reason for a refusal.
    pub async fn handle(&self, request: MonitoringRequest) -> Result<MonitoringStatus, String> {
        self.cluster.targets().ok_or("the cluster is going down")?;
        match request {
            MonitoringRequest::Look => return Ok(self.probe_monitoring_status().await),
            MonitoringRequest::Down => {
                *self.cluster.settings() = None;
                drop(self.cluster.save_settings());
                self.wait_for_sidecars_stopped().await;
            }
            MonitoringRequest::Up { prometheus, grafana, windows } => {
                let mut programs = vec![&prometheus];
                programs.extend(&grafana);
                if let Some(missing) = programs.iter().find(|program| !program.is_file()) {
                    return Err(format!("there is no program {}", missing.display()));
                }
                self.assign_grafana_address().await.map_err(|error| error.to_string())?;
                let last = self.cluster.settings().clone();
                let record = |sidecar, program| -> Result<SidecarRecord, String> {
                    match last.as_ref().and_then(|ops| ops.record(sidecar)).cloned() {
                        Some(last) => Ok(SidecarRecord { program, ..last }),
                        None => {
                            let at = self.cluster.addresses().get_or_choose(sidecar);
                            let at = at.map_err(|error| error.to_string())?;
                            Ok(SidecarRecord { program, at, process: None, restarts: 0 })
                        }
                    }
                };
                let ops = MonitoringSettings {
                    windows,
                    version: last.as_ref().map_or(0, |last| last.version) + 1,
                    prometheus: record(Sidecar::Prometheus, prometheus)?,
                    grafana: grafana.map(|it| record(Sidecar::Grafana, it)).transpose()?,
                };
                self.start_monitoring(ops).map_err(|error| {
                    let place = self.directory.path().display();
                    format!("cannot write the configuration in {place}/ops: {error}")
                })?;
                self.wait_for_sidecars_started().await;
                self.wait_for_prometheus_loaded().await;
            }
        }
        self.cluster.save_settings().await;
        Ok(self.probe_monitoring_status().await)
    }

    /// Gives Grafana an address even if it is not installed, because its container needs one.
    async fn assign_grafana_address(&self) -> io::Result<()> {
        let at = self.cluster.addresses().get_or_choose(Sidecar::Grafana)?;
        // The container itself may hold the port. A sidecar's port is checked when it starts.
        let is_lost = self.record(Sidecar::Grafana).is_none()
            && is_taken(at)
            && !probe::is_ready(at, Sidecar::Grafana.readiness()).await;
        if is_lost {
            self.cluster.addresses().choose(Sidecar::Grafana)?;
        }
        Ok(())
    }

    fn write_files(&self, ops: &MonitoringSettings) -> io::Result<()> {
        let paths = MonitoringPaths::of(&self.directory);
        paths.write(ops)?;
        let grafana = self.cluster.addresses().get_or_choose(Sidecar::Grafana)?;
        container::write(&paths, grafana, ops.prometheus.at)
    }

    fn start_monitoring(&self, ops: MonitoringSettings) -> io::Result<()> {
        self.write_files(&ops)?;
        for sidecar in Sidecar::ALL {
            if ops.record(sidecar).is_some() {
                self.set_sidecar_state(sidecar, SidecarState::Starting, None);
            }
        }
        *self.cluster.settings() = Some(ops);
        drop(self.cluster.save_settings());
        Ok(())
    }

    /// Waits until each wanted program is running or backing off.
    async fn wait_for_sidecars_started(&self) {
        let settled = || {
            let wanted = Sidecar::ALL.into_iter().filter(|it| self.wanted_version(*it).is_some());
            let mut states = wanted.map(|sidecar| self.state(sidecar));
            states.all(|it| matches!(it, Some(SidecarState::Running | SidecarState::BackingOff)))
        };
        self.updates.wait_until(READY_TIMEOUT, settled).await;
    }

    /// Waits until Prometheus, if it runs, has loaded all targets and rules.
    async fn wait_for_prometheus_loaded(&self) {
        let end = tokio::time::Instant::now() + LOAD_TIMEOUT;
        while tokio::time::Instant::now() < end
            && let Some(at) = self.prometheus()
            && !load_check::problems(at, &self.cluster.targets().unwrap_or_default())
                .await
                .is_empty()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the status, including problems and alerts of a running Prometheus.
    async fn probe_monitoring_status(&self) -> MonitoringStatus {
        let mut status = self.monitoring_status();
        if let Some(at) = self.prometheus() {
            let targets = self.cluster.targets().unwrap_or_default();
            (status.problems, status.alerts) =
                futures::join!(load_check::problems(at, &targets), alerts::firing_at(at));
        }
        status
    }

    /// Waits until all unwanted programs have stopped.
    async fn wait_for_sidecars_stopped(&self) {
        let gone = || self.sidecars.borrow().is_empty();
        self.updates.wait_until(GRACE * 2, gone).await;
    }

    fn monitoring_status(&self) -> MonitoringStatus {
        let (sidecars, paths) = (self.sidecars.borrow(), MonitoringPaths::of(&self.directory));
        let Some(ops) = &*self.cluster.settings() else { return MonitoringStatus::default() };
        let status = |sidecar: Sidecar| {
            let (record, runtime) = (ops.record(sidecar)?, sidecars.get(&sidecar));
            Some(SidecarStatus {
                name: sidecar.name().to_owned(),
                state: runtime.map_or(SidecarState::Starting, |it| it.state),
                address: record.at,
                pid: record.process.as_ref().map(|process| process.pid),
                restarts: record.restarts,
                problem: runtime.and_then(|it| it.problem.clone()),
                log: paths.log(sidecar),
            })
        };
        let side_cars = Sidecar::ALL.into_iter().filter_map(status).collect();
        let (windows, dashboards) = (ops.windows, paths.dashboards());
        MonitoringStatus { windows, side_cars, dashboards, ..MonitoringStatus::default() }
    }

    fn write_targets(&self, targets: &Targets) {
        if self.cluster.has_directory()
            && let Err(error) = MonitoringPaths::of(&self.directory).write_targets(targets)
        {
            tracing::warn!(%error, "cannot write the Prometheus targets");
        }
    }

    /// Waits until all programs have stopped, and clears the targets.
    pub async fn stop(&self) {
        self.wait_for_sidecars_stopped().await;
        self.write_targets(&Targets::default());
    }

    /// Writes the targets after each change of the members. Runs forever.
    async fn maintain_targets(&self) {
        let mut updates = self.updates.subscribe();
        let mut written = None;
        loop {
            updates.borrow_and_update();
            let targets = self.cluster.targets().unwrap_or_default();
            if written.as_ref() != Some(&targets) {
                self.write_targets(&targets);
                written = Some(targets);
            }
            if updates.changed().await.is_err() {
                return;
            }
        }
    }

    /// Keeps `sidecar` running while it is wanted. Runs forever.
    async fn supervise_sidecar(&self, sidecar: Sidecar) {
        let mut backoff = MIN_BACKOFF;
        loop {
            let Some(version) = self.wanted_version(sidecar) else {
                // An earlier supervisor may have left the program running. Searching all processes
                // is expensive, so this is done once and not after every change.
                if let Ok(Some(process)) = self.find_sidecar_process(sidecar) {
                    stop(&process).await;
                }
                self.remove_sidecar(sidecar);
                backoff = MIN_BACKOFF;
                self.updates.wait_for(|| self.wanted_version(sidecar).is_some()).await;
                continue;
            };
            let began = tokio::time::Instant::now();
            // Taken before the start, so that the output of a program that exits at once is
            // included. Opening the log may empty it.
            let log = MonitoringPaths::of(&self.directory).log(sidecar);
            let logged =
                open_stderr_file(&log).and_then(|it| it.metadata()).map_or(0, |it| it.len());
            let exit = match self.adopt_or_start(sidecar) {
                Ok(process) => self.watch_sidecar(sidecar, version, &process, logged).await,
                Err(error) => Some(format!("cannot be started: {error}")),
            };
            let Some(why) = exit else { continue };
            if began.elapsed() >= BACKOFF_RESET_AFTER {
                backoff = MIN_BACKOFF;
            }
            tracing::warn!(program = sidecar.name(), "{why}");
            self.set_sidecar_state(sidecar, SidecarState::BackingOff, Some(why));
            self.set_process(sidecar, None, 1);
            let unwanted = self.wait_until_unwanted(sidecar, version);
            let _ = tokio::time::timeout(backoff, unwanted).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    fn set_sidecar_state(&self, sidecar: Sidecar, state: SidecarState, problem: Option<String>) {
        self.sidecars.borrow_mut().insert(sidecar, SidecarRuntime { state, problem });
        self.updates.notify();
    }

    fn remove_sidecar(&self, sidecar: Sidecar) {
        if self.sidecars.borrow_mut().remove(&sidecar).is_some() {
            self.set_process(sidecar, None, 0);
        }
    }

    fn set_process(&self, sidecar: Sidecar, process: Option<&Process>, restarts: u32) {
        if let Some(ops) = &mut *self.cluster.settings()
            && let Some(record) = ops.record_mut(sidecar)
        {
            record.process = process.map(|process| process.identity.clone());
            record.restarts += restarts;
        }
        drop(self.cluster.save_settings());
    }

    fn adopt_or_start(&self, sidecar: Sidecar) -> io::Result<Process> {
        let process = match self.find_sidecar_process(sidecar)? {
            Some(process) => process,
            None => Process::of_child(self.start_sidecar(sidecar)?)?,
        };
        self.set_process(sidecar, Some(&process), 0);
        self.set_sidecar_state(sidecar, SidecarState::Starting, None);
        Ok(process)
    }

    fn start_sidecar(&self, sidecar: Sidecar) -> io::Result<std::process::Child> {
        let disabled = || io::Error::other("it is no longer enabled");
        // A copy, because the settings and the addresses cannot be borrowed together.
        let mut ops = self.cluster.settings().clone().ok_or_else(disabled)?;
        let record = ops.record_mut(sidecar).ok_or_else(disabled)?;
        let must_move = is_taken(record.at);
        if must_move {
            record.at = self.cluster.addresses().choose(sidecar)?;
        }
        let paths = MonitoringPaths::of(&self.directory);
        let command = command(sidecar, record, &paths);
        let grafana_runs = ops.grafana.as_ref().is_some_and(|it| it.process.is_some());
        if must_move && sidecar == Sidecar::Prometheus && grafana_runs {
            // Grafana reads the address of its data source only when it starts.
            ops.version += 1;
        }
        // A port may have changed since the files were written.
        self.write_files(&ops)?;
        *self.cluster.settings() = Some(ops);
        // Grafana writes its log and its fatal errors to standard output.
        detached_with_stdout(command, &paths.log(sidecar))
    }

    /// Watches the program until it exits, or stops it when it is unwanted or its settings change.
    /// Its own output begins after the first `logged` bytes of its log.
    /// Returns how the program has exited, or `None` if it was stopped.
    async fn watch_sidecar(
        &self,
        sidecar: Sidecar,
        version: u64,
        process: &Process,
        logged: u64,
    ) -> Option<String> {
        let log = MonitoringPaths::of(&self.directory).log(sidecar);
        let ready = async {
            while !self.is_sidecar_ready(sidecar).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // The program may already be stopping.
            if self.wanted_version(sidecar) == Some(version) {
                self.set_sidecar_state(sidecar, SidecarState::Running, None);
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ended = process.ended() => {
                let how = ended.map_or_else(|error| error.to_string(), |exit| exit.to_string());
                let output = last_lines_from(&log, logged, 3);
                let output = if output.is_empty() { output } else { format!(": {output}") };
                return Some(format!("exited, {how}{output}"));
            }
            () = self.wait_until_unwanted(sidecar, version) => {}
            () = ready => {}
        }
        self.set_sidecar_state(sidecar, SidecarState::Stopping, None);
        stop(process).await;
        self.set_process(sidecar, None, 0);
        None
    }

    /// Records in the history which alerts begin and end while Prometheus runs. Runs forever.
    async fn poll_alerts(&self) {
        let mut known: Option<Firing> = None;
        loop {
            tokio::time::sleep(ALERT_INTERVAL).await;
            let Some(at) = self.prometheus() else {
                known = None;
                continue;
            };
            let response = probe::get(at, "/api/v1/alerts").await;
            // Without a response, it is unknown which alerts fire.
            let Some(now) = response.and_then(|response| firing(&response)) else { continue };
            if let Some(before) = &known {
                for (_, alert) in now.iter().filter(|(labels, _)| !before.contains_key(*labels)) {
                    self.cluster.record_firing_alert(alert.node(), &alert.describe());
                }
                for (_, alert) in before.iter().filter(|(labels, _)| !now.contains_key(*labels)) {
                    self.cluster.record_ended_alert(alert.node(), alert.name());
                }
            }
            known = Some(now);
        }
    }
}

/// Stops the descendants too, because the program may be a script whose child is the server.
async fn stop(process: &Process) {
    let identities = descendants::with(&process.identity).unwrap_or(vec![process.identity.clone()]);
    match process::stop(&identities, GRACE).await {
        // This reaps a child.
        Ok(_) => drop(process.ended().await),
        Err(error) => tracing::warn!(%error, pid = process.pid(), "cannot stop a sidecar"),
    }
}
