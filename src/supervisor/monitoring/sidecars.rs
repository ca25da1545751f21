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

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use super::files::{Labels, MonitoringPaths, Target, Targets};
use super::{MonitoringSettings, Sidecar, SidecarRecord, alerts, load_check, probe};
use crate::daemon::{DaemonState, Phase, Supervisor};
use crate::lifecycle::Signal;
use crate::process::{self, Process};
use crate::spawn::{detached, last_lines_from};
use crate::state::{free_port, is_taken};
use kvraft_api::control::{MonitoringRequest, MonitoringStatus, SidecarState, SidecarStatus};

const LOG_TARGET: &str = "kvraft::supervisor::ops::keep";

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

/// State of a program that is not in the state file.
#[derive(Clone, Debug)]
pub struct SidecarRuntime {
    pub(super) state: SidecarState,
    problem: Option<String>,
}

/// Reason why a program is not being watched.
enum WatchOutcome {
    Exited(String),
    Unwanted,
}

impl Supervisor {
    /// Carries out a request. The error contains the reason for a refusal.
    pub(crate) async fn handle_monitoring_request(
        self: &Rc<Self>,
        request: MonitoringRequest,
    ) -> Result<MonitoringStatus, String> {
        if self.inner.borrow().phase != Phase::Up {
            return Err("the cluster is going down".to_owned());
        }
        match request {
            MonitoringRequest::Look => return Ok(self.probe_monitoring_status().await),
            MonitoringRequest::Down => {
                self.inner.borrow_mut().state.ops = None;
                self.mark_dirty();
                self.wait_for_sidecars_stopped().await;
            }
            MonitoringRequest::Up { prometheus, grafana, windows } => {
                let mut programs = vec![&prometheus];
                programs.extend(&grafana);
                if let Some(missing) = programs.iter().find(|program| !program.is_file()) {
                    return Err(format!("there is no program {}", missing.display()));
                }
                let last = self.inner.borrow().state.ops.clone();
                let record = |sidecar, program| -> Result<SidecarRecord, String> {
                    match last.as_ref().and_then(|ops| ops.record(sidecar)).cloned() {
                        Some(last) => Ok(SidecarRecord { program, ..last }),
                        None => {
                            let at = free_port().map_err(|error| error.to_string())?;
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
        self.wait_until_saved().await;
        Ok(self.probe_monitoring_status().await)
    }

    fn start_monitoring(&self, ops: MonitoringSettings) -> io::Result<()> {
        let paths = MonitoringPaths::of(&self.directory);
        paths.write(&ops)?;
        let mut inner = self.inner.borrow_mut();
        for sidecar in Sidecar::ALL {
            if ops.record(sidecar).is_some() {
                let beside = SidecarRuntime { state: SidecarState::Starting, problem: None };
                inner.sidecars.insert(sidecar, beside);
            }
        }
        inner.state.ops = Some(ops);
        drop(inner);
        self.mark_dirty();
        Ok(())
    }

    /// Waits until each wanted program is running or backing off.
    async fn wait_for_sidecars_started(&self) {
        let settled = || {
            let inner = self.inner.borrow();
            let wanted = Sidecar::ALL.into_iter().filter(|sidecar| is_wanted(&inner, *sidecar));
            let mut states = wanted.map(|sidecar| Some(inner.sidecars.get(&sidecar)?.state));
            states.all(|it| matches!(it, Some(SidecarState::Running | SidecarState::BackingOff)))
        };
        self.wait_until(READY_TIMEOUT, settled).await;
    }

    /// Waits until Prometheus, if it runs, has loaded all targets and rules.
    async fn wait_for_prometheus_loaded(&self) {
        let end = tokio::time::Instant::now() + LOAD_TIMEOUT;
        while tokio::time::Instant::now() < end
            && let Some(at) = self.prometheus()
            && !load_check::problems(at, &self.targets()).await.is_empty()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the status, including problems and alerts of a running Prometheus.
    async fn probe_monitoring_status(&self) -> MonitoringStatus {
        let mut status = self.monitoring_status();
        if let Some(at) = self.prometheus() {
            let targets = self.targets();
            (status.problems, status.alerts) =
                futures::join!(load_check::problems(at, &targets), alerts::firing_at(at));
        }
        status
    }

    /// Waits until all unwanted programs have stopped.
    async fn wait_for_sidecars_stopped(&self) {
        let gone = || self.inner.borrow().sidecars.is_empty();
        self.wait_until(GRACE * 2, gone).await;
    }

    fn monitoring_status(&self) -> MonitoringStatus {
        let (inner, paths) = (self.inner.borrow(), MonitoringPaths::of(&self.directory));
        let Some(ops) = &inner.state.ops else { return MonitoringStatus::default() };
        let status = |sidecar: Sidecar| {
            let (record, beside) = (ops.record(sidecar)?, inner.sidecars.get(&sidecar));
            Some(SidecarStatus {
                name: sidecar.name().to_owned(),
                state: beside.map_or(SidecarState::Starting, |it| it.state),
                address: record.at,
                pid: record.process.as_ref().map(|process| process.pid),
                restarts: record.restarts,
                problem: beside.and_then(|it| it.problem.clone()),
                log: paths.log(sidecar),
            })
        };
        let side_cars = Sidecar::ALL.into_iter().filter_map(status).collect();
        let (windows, dashboards) = (ops.windows, paths.dashboards());
        MonitoringStatus { windows, side_cars, dashboards, ..MonitoringStatus::default() }
    }

    /// Returns the targets for Prometheus.
    fn targets(&self) -> Targets {
        if self.inner.borrow().phase != Phase::Up {
            return Targets::default();
        }
        let (inner, cluster) = (self.inner.borrow(), self.config.name.to_string());
        let target = |at: SocketAddr, node: Option<String>| Target {
            targets: [at.to_string()],
            labels: Labels { cluster: cluster.clone(), node },
        };
        let nodes = inner.state.live().map(|(id, node)| target(node.http, Some(id.to_string())));
        Targets { nodes: nodes.collect(), supervisor: vec![target(inner.state.http, None)] }
    }

    fn write_targets(&self, targets: &Targets) {
        if let Err(error) = MonitoringPaths::of(&self.directory).write_targets(targets) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot write the Prometheus targets");
        }
    }

    /// Waits until all programs have stopped, and clears the targets.
    pub(crate) async fn stop_monitoring(&self) {
        self.wait_for_sidecars_stopped().await;
        self.write_targets(&Targets::default());
    }

    /// Writes the targets after each change of the members. Runs forever.
    pub(crate) async fn maintain_targets(self: Rc<Self>) {
        let mut updates = self.updates();
        let mut written = None;
        loop {
            updates.borrow_and_update();
            let targets = self.targets();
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
    pub(crate) async fn supervise_sidecar(self: Rc<Self>, sidecar: Sidecar) {
        let mut updates = self.updates();
        let mut backoff = MIN_BACKOFF;
        loop {
            let Some(version) = self.wanted_version(sidecar) else {
                // An earlier supervisor may have left the program running. Searching all processes
                // is expensive, so this is done once and not after every change.
                if let Ok(Some(process)) = self.find_sidecar_process(sidecar) {
                    self.stop_sidecar(&process).await;
                }
                self.remove_sidecar(sidecar);
                backoff = MIN_BACKOFF;
                while self.wanted_version(sidecar).is_none() {
                    if updates.changed().await.is_err() {
                        return;
                    }
                }
                continue;
            };
            let began = tokio::time::Instant::now();
            // Taken before the start, so that the output of a program that exits at once is
            // included.
            let log = MonitoringPaths::of(&self.directory).log(sidecar);
            let logged = std::fs::metadata(log).map_or(0, |it| it.len());
            let over = match self.adopt_or_start(sidecar) {
                Ok(process) => self.watch_sidecar(sidecar, version, &process, logged).await,
                Err(error) => WatchOutcome::Exited(format!("cannot be started: {error}")),
            };
            let WatchOutcome::Exited(why) = over else { continue };
            if began.elapsed() >= BACKOFF_RESET_AFTER {
                backoff = MIN_BACKOFF;
            }
            tracing::warn!(target: LOG_TARGET, program = sidecar.name(), "{why}");
            self.set_sidecar_state(sidecar, SidecarState::BackingOff, Some(why));
            self.set_process(sidecar, None, 1);
            let unwanted = self.wait_until_unwanted(sidecar, version);
            let _ = tokio::time::timeout(backoff, unwanted).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Returns the version of the settings if the program is wanted.
    fn wanted_version(&self, sidecar: Sidecar) -> Option<u64> {
        let inner = self.inner.borrow();
        let version = inner.state.ops.as_ref().map(|ops| ops.version);
        version.filter(|_| is_wanted(&inner, sidecar))
    }

    async fn wait_until_unwanted(&self, sidecar: Sidecar, version: u64) {
        let mut updates = self.updates();
        while self.wanted_version(sidecar) == Some(version) && updates.changed().await.is_ok() {}
    }

    fn set_sidecar_state(&self, sidecar: Sidecar, state: SidecarState, problem: Option<String>) {
        self.inner.borrow_mut().sidecars.insert(sidecar, SidecarRuntime { state, problem });
        self.notify_update();
    }

    fn remove_sidecar(&self, sidecar: Sidecar) {
        if self.inner.borrow_mut().sidecars.remove(&sidecar).is_some() {
            self.set_process(sidecar, None, 0);
        }
    }

    fn set_process(&self, sidecar: Sidecar, process: Option<&Process>, restarts: u32) {
        if let Some(ops) = &mut self.inner.borrow_mut().state.ops
            && let Some(record) = ops.record_mut(sidecar)
        {
            record.process = process.map(|process| process.identity.clone());
            record.restarts += restarts;
        }
        self.mark_dirty();
    }

    /// Returns the recorded process, or one with the cluster's path among its arguments.
    fn find_sidecar_process(&self, sidecar: Sidecar) -> io::Result<Option<Process>> {
        let recorded = {
            let inner = self.inner.borrow();
            let record = inner.state.ops.as_ref().and_then(|ops| ops.record(sidecar));
            record.and_then(|it| it.process.clone())
        };
        if let Some(identity) = recorded
            && let Some(process) = Process::of_identity(&identity)?
        {
            return Ok(Some(process));
        }
        let mark = MonitoringPaths::of(&self.directory).mark(sidecar);
        for program in sidecar.programs() {
            for identity in process::running(program, &mark)? {
                if let Some(process) = Process::of_identity(&identity)? {
                    return Ok(Some(process));
                }
            }
        }
        Ok(None)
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
        let record = {
            let mut inner = self.inner.borrow_mut();
            let ops = inner.state.ops.as_mut().and_then(|ops| ops.record_mut(sidecar));
            let record = ops.ok_or_else(|| io::Error::other("it is no longer enabled"))?;
            if is_taken(record.at) {
                record.at = free_port().map_err(io::Error::other)?;
            }
            record.clone()
        };
        let paths = MonitoringPaths::of(&self.directory);
        // A port may have changed since the files were written.
        if let Some(ops) = &self.inner.borrow().state.ops {
            paths.write(ops)?;
        }
        let mut command = Command::new(&record.program);
        match sidecar {
            Sidecar::Prometheus => {
                let config = paths.config(sidecar);
                // Prometheus joins relative paths in the configuration to the path of that file and
                // then treats them as patterns. So the file is given relative to the working
                // directory.
                command.current_dir(config.parent().unwrap_or(Path::new("/")));
                command
                    .arg("--config.file")
                    .args(config.file_name())
                    .arg("--storage.tsdb.path")
                    .arg(paths.data(sidecar))
                    .arg(format!("--web.listen-address={}", record.at))
                    // By default, pages of every origin may read the metrics.
                    .arg("--web.cors.origin=none")
                    .args(["--storage.tsdb.retention.time=7d"])
                    // Every target is scraped once per second, so a value that is older than this
                    // is outdated. With the default, old values would count for five minutes after
                    // a restart.
                    .arg("--query.lookback-delta=15s")
                    .args(["--storage.tsdb.retention.size=1GB", "--log.level=warn"]);
            }
            Sidecar::Grafana => {
                // The program `grafana` has several subcommands.
                if record.program.file_name().is_some_and(|name| name == "grafana") {
                    command.arg("server");
                }
                command.arg("--config").arg(paths.config(sidecar));
                if let Some(home) = grafana_home(&record.program) {
                    command.arg("--homepath").arg(home);
                }
            }
        }
        detached(command, &paths.log(sidecar))
    }

    /// Watches the program until it exits, or stops it when it is unwanted or its settings change.
    /// Its own output begins after the first `logged` bytes of its log.
    async fn watch_sidecar(
        &self,
        sidecar: Sidecar,
        version: u64,
        process: &Process,
        logged: u64,
    ) -> WatchOutcome {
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
                return WatchOutcome::Exited(format!("exited, {how}{output}"));
            }
            () = self.wait_until_unwanted(sidecar, version) => {}
            () = ready => {}
        }
        self.set_sidecar_state(sidecar, SidecarState::Stopping, None);
        self.stop_sidecar(process).await;
        self.set_process(sidecar, None, 0);
        WatchOutcome::Unwanted
    }

    async fn is_sidecar_ready(&self, sidecar: Sidecar) -> bool {
        let at = {
            let inner = self.inner.borrow();
            let ops = inner.state.ops.as_ref();
            ops.and_then(|ops| ops.record(sidecar)).map(|record| record.at)
        };
        match at {
            Some(at) => probe::is_ready(at, sidecar.readiness()).await,
            None => false,
        }
    }

    async fn stop_sidecar(&self, process: &Process) {
        for signal in [Signal::Terminate, Signal::Kill] {
            if let Err(error) = process.send(signal) {
                tracing::warn!(
                    target: LOG_TARGET, %error, pid = process.pid(),
                    "cannot send a signal"
                );
            }
            if tokio::time::timeout(GRACE, process.ended()).await.is_ok() {
                return;
            }
        }
    }
}

/// Returns the directory with Grafana's defaults and web pages: beside the `bin` of an unpacked
/// archive, or where packages and containers install it.
fn grafana_home(program: &Path) -> Option<PathBuf> {
    let above = program.parent().and_then(Path::parent);
    let beside = above.into_iter().flat_map(|above| [above.into(), above.join("share/grafana")]);
    let usual = ["/usr/share/grafana", "/usr/local/share/grafana"].map(PathBuf::from);
    beside.chain(usual).find(|home| home.join("conf/defaults.ini").is_file())
}

fn is_wanted(inner: &DaemonState, sidecar: Sidecar) -> bool {
    let ops = inner.state.ops.as_ref();
    inner.phase == Phase::Up && ops.is_some_and(|ops| ops.record(sidecar).is_some())
}
