//! One run of a program on a fresh cluster.

use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::kubernetes::record::KubernetesRecord;
use crate::kubernetes::resource::concerns_tested_object;
use crate::program::{Program, RunningProgram};
use crate::record::{FaultRecord, RunRecord};
use crate::services::{Service, Services};
use crate::store_changes;
use kvraft_chaos::client::{ClientFault, ClientFaultKind};
use kvraft_config::ClusterDirectory;
use kvraft_control::call_record::{CallRecord, MAX_RECORDING_BYTES, unix_micros};
use kvraft_control::named_clients;
use kvraft_control::relay::calls_file;
use kvraft_etcd_client::{Client, Options};
use kvraft_kube_apiserver::audit;
use kvraft_scenario::Scenario;
use kvraft_scenario::action::StepAction;
use kvraft_supervisor::launch::{self, StartOptions};
use kvraft_trial::experiment::cluster::RunningCluster;
use kvraft_trial::experiment::{
    Experiment, ExperimentError, FaultLog, Faults, Frontend, Load, Observed,
};
use kvraft_trial::program_link::ProgramLink;
use kvraft_trial::scenario_faults::ScenarioFaults;
use kvraft_trial::scenario_runner::TimedMessage;
use kvraft_trial::{HistoryHandle, InjectedFault, LiveScenarioRunner, TrialError};
use kvraft_types::Revision;

/// Everything that a run starts.
pub struct Application {
    pub services: Vec<Service>,
    pub command: Program,
    /// Runs after the command has passed and the faults have ended, while the services still run.
    pub final_check: Option<Program>,
    /// Time limit of the command, and of the final check.
    pub timeout: Duration,
    /// Set if the programs use an API server that is already running.
    pub kubernetes: Option<Kubernetes>,
}

pub struct Kubernetes {
    /// User of the command and of the final check.
    pub command_user: String,
    pub audit_log: PathBuf,
}

impl Application {
    /// Returns the test for the calls that belong to the program.
    fn call_filter(&self) -> fn(&CallRecord) -> bool {
        if self.kubernetes.is_some() { concerns_tested_object } else { |_| true }
    }
}

/// Program under test, as the workload of an experiment.
struct ApplicationLoad<'a> {
    application: &'a Application,
    directory: &'a ClusterDirectory,
    start_options: &'a StartOptions,
    command: Option<RunningProgram>,
    began: Instant,
    /// Without faults, a service has no reason to exit, and doing so ends the run.
    has_faults: bool,
    link: Rc<ProgramLink>,
    record: Rc<RefCell<RunRecord>>,
}

/// Runs the application until its command exits or its time is over. The relay must be recording.
pub async fn run(
    directory: &ClusterDirectory,
    start_options: &StartOptions,
    scenario: &Arc<Scenario>,
    application: &Application,
    frontend: &impl Frontend,
    interrupt: impl AsyncFnMut(),
) -> Result<RunRecord, ExperimentError> {
    let cluster = RunningCluster::connect(&directory.supervisor_address(), None).await?;
    let endpoints = cluster.status.nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
    let store = Client::with_tls(endpoints, Options::default(), cluster.credentials.tls.as_ref());
    let store = store.map_err(TrialError::NotNow)?;
    // The writes of an API server's start, and of the setup, are no part of the run.
    let first_revision = match application.kubernetes {
        Some(_) => store_changes::next_revision(&store).await.map_err(io::Error::other)?,
        None => Revision(1),
    };
    let clock = HistoryHandle::start(1, None);
    let mut faults =
        ScenarioFaults::start(scenario, &cluster.supervisor, true, None, &clock).await?;
    let names = application.services.iter().map(|(name, _)| name.clone());
    let link = Rc::new(ProgramLink::new(calls_file(directory), application.call_filter(), names));
    faults.runner.link(link.clone());
    let scenario_micros = unix_micros();
    begin_due_steps(&mut faults).await?;

    let began = Instant::now();
    let mut record = RunRecord { began_micros: unix_micros(), ..RunRecord::default() };
    let mut watcher = JoinSet::new();
    if let Some(kubernetes) = &application.kubernetes {
        record.kubernetes = Some(KubernetesRecord::new(&kubernetes.command_user));
        if compacts_a_watch(scenario) {
            watcher.spawn_local(store_changes::keep_writing(store.clone()));
        }
    }
    let record = Rc::new(RefCell::new(record));
    watcher.spawn_local(store_changes::collect(
        store,
        first_revision,
        link.clone(),
        record.clone(),
    ));
    let services = Services::start(&application.services, &link, &record)?;
    let command = Some(application.command.start(None, &record)?);
    let load = ApplicationLoad {
        application,
        directory,
        start_options,
        command,
        began,
        has_faults: !scenario.steps.is_empty(),
        link,
        record: record.clone(),
    };
    let observed = Experiment { load, faults, watchdog: None }.run(frontend, interrupt).await;
    // What the services do while they stop is no part of the run.
    watcher.shutdown().await;
    let mut record = record.take();
    services.stop().await?;

    let Observed { observations: of_clients, faults, .. } = observed?;
    record.faults = fault_records(scenario, &faults.runner, clock.began_unix_millis(), &of_clients);
    let timed = |(at, text): TimedMessage| (scenario_micros + at.as_micros() as u64, text);
    record.events = faults.messages.into_iter().map(timed).collect();
    record.events.extend(record.service_exits.iter().map(|it| (it.micros, it.to_string())));
    record.note_dropped_lines();
    Ok(record)
}

fn compacts_a_watch(scenario: &Scenario) -> bool {
    scenario.steps.iter().any(|step| match &step.action {
        StepAction::ClientFault(injection) => {
            injection.clients.iter().any(|spec| spec.kind == ClientFaultKind::CompactWatch)
        }
        _ => false,
    })
}

/// Steps that are due at the start must be in place before the first call.
async fn begin_due_steps(faults: &mut ScenarioFaults) -> Result<(), ExperimentError> {
    let next_step = |faults: &ScenarioFaults| faults.runner.waits_for().map(|(step, _)| step);
    loop {
        let before = next_step(faults);
        faults.poll().await?;
        if next_step(faults) == before {
            return Ok(());
        }
    }
}

impl Load for ApplicationLoad<'_> {
    /// All faults of clients. Everything else is in the record.
    type Observations = Vec<ClientFault>;

    const POLL_INTERVAL: Duration = Duration::from_millis(20);
    const ENDS_WITH_FAULTS: bool = false;

    async fn run(&mut self) -> Result<(), ExperimentError> {
        let Some(command) = &mut self.command else { return Ok(()) };
        let has_service_exited = || !self.record.borrow().service_exits.is_empty();
        let exit_code = tokio::select! {
            ended = timeout(self.application.timeout, command.ended()) => ended.ok().transpose()?,
            () = self.link.changes.wait_for(has_service_exited), if !self.has_faults => Some(1),
        };
        let mut record = self.record.borrow_mut();
        record.exit_code = exit_code;
        record.lasted = self.began.elapsed();
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(command) = self.command.take() {
            // An error leaves the processes to the reaper, which ends with this process.
            let _ = command.stop().await;
        }
    }

    async fn observe(mut self, _: FaultLog) -> Result<Self::Observations, ExperimentError> {
        // The program may have restarted the supervisor, which has then ended with it.
        let supervisor = launch::start(self.directory, self.start_options).await?;
        // A fault of the nodes that cannot be healed does not change what the program did.
        let _ = supervisor.heal(&[]).await;
        let has_passed = self.record.borrow().exit_code == Some(0);
        if let Some(check) = self.application.final_check.as_ref().filter(|_| has_passed) {
            self.command = Some(check.start(None, &self.record)?);
            self.run().await?;
            self.stop().await;
        }
        if self.application.kubernetes.is_some() {
            store_changes::settle(&self.link).await;
        }

        let named = named_clients::status(&supervisor).await?;
        let mut record = self.record.borrow_mut();
        let connected = named.clients.into_iter().filter(|(_, traffic)| traffic.connections > 0);
        record.clients = connected.map(|(name, _)| name).collect();
        let lines = std::fs::read(calls_file(self.directory)).unwrap_or_default();
        if lines.len() as u64 >= MAX_RECORDING_BYTES {
            record.omissions.push("the calls after the recording was full".to_owned());
        }
        let calls = lines.split(|byte| *byte == b'\n').flat_map(serde_json::from_slice);
        record.calls = calls.filter(self.application.call_filter()).collect();
        let record = &mut *record;
        if let Some((setup, seen)) =
            self.application.kubernetes.as_ref().zip(record.kubernetes.as_mut())
        {
            seen.requests = audit::read(&setup.audit_log)?;
            seen.requests.retain(|request| request.began_micros >= record.began_micros);
            record.clients = seen.users();
        }
        Ok(named.client_faults)
    }
}

/// Returns the scenario's faults, and those that the program has injected into clients itself.
fn fault_records(
    scenario: &Scenario,
    runner: &LiveScenarioRunner,
    began_millis: u64,
    of_clients: &[ClientFault],
) -> Vec<FaultRecord> {
    let micros = |nanos: u64| began_millis * 1000 + nanos / 1000;
    // A service's fault has no id, because the supervisor does not know it.
    let is_of_process = |fault: &InjectedFault| fault.id.is_none() || !fault.kinds.is_empty();
    let of_processes = runner.injected_faults().into_iter().filter(is_of_process);
    let mut faults: Vec<_> = of_processes
        .map(|it| FaultRecord {
            what: it.what,
            fired: true,
            span: Some((micros(it.begun), micros(it.ended))),
            of_client: None,
        })
        .collect();
    faults.extend(of_clients.iter().map(|it| FaultRecord {
        what: it.to_string(),
        fired: it.fired > 0,
        span: it.ended_millis.map(|end| (it.since_millis * 1000, end * 1000)),
        of_client: Some(it.spec.clone()),
    }));
    faults.sort_by_key(|fault| fault.span);
    let (next, why) = runner.waits_for().unwrap_or((usize::MAX, String::new()));
    for (index, step) in scenario.steps.iter().enumerate() {
        let what = match step.action {
            StepAction::Admin(_) if index < next => step.text.clone(),
            _ if index < next || step.text.is_empty() || step.action == StepAction::Heal => {
                continue;
            }
            _ if index == next => format!("{} (never began: {why})", step.text),
            _ => format!("{} (never began)", step.text),
        };
        faults.push(FaultRecord { what, fired: index < next, span: None, of_client: None });
    }
    faults
}
