//! One run of a program on a fresh cluster.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::experiment::cluster::RunningCluster;
use crate::experiment::{
    Experiment, ExperimentError, FaultLog, Faults, Frontend, Load, Observed, STAGE_LIMIT,
    TimedMessage,
};
use crate::program_link::ProgramLink;
use crate::scenario_faults::ScenarioFaults;
use crate::search::client_processes::{self, ClientProcesses};
use crate::search::failed_calls::EXIT_TIME;
use crate::search::hold::HeldTest;
use crate::search::kubernetes::record::KubernetesRecord;
use crate::search::kubernetes::resource::concerns_tested_object;
use crate::search::kubernetes::silence;
use crate::search::program::{Program, RunningProgram};
use crate::search::record::{FaultRecord, RunRecord, parse_calls};
use crate::search::runner::RunRequest;
use crate::search::services::{Service, Services};
use crate::search::{operator, store_changes};
use crate::suite::{Hook, ResultsSource};
use crate::{HistoryHandle, InjectedFault, StepRunner};
use kvraft_chaos::client::{ClientFault, ClientFaultKind};
use kvraft_chaos::scenario::Scenario;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::scenario::program::{ServiceFault, ServiceFaultKind};
use kvraft_config::ClusterDirectory;
use kvraft_control::call_record::{CallRecord, MAX_RECORDING_BYTES, unix_micros};
use kvraft_control::relay::calls_file;
use kvraft_control::{SupervisorClient, named_clients};
use kvraft_etcd_client::{Client, Options};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::kube_apiserver::CLIENT;
use kvraft_supervisor::launch::{self, StartOptions};
use kvraft_types::Revision;

/// Time without a call after which a run without faults shows its output.
const SILENCE: Duration = Duration::from_secs(15);

/// Number of lines that it then shows.
const SHOWN_LINES: usize = 10;

/// Interval at which a run without faults looks for the processes of its clients.
const PROCESS_INTERVAL: Duration = Duration::from_millis(700);

/// Time in which services must reach the expected end state, and the interval of the comparison.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// Everything that a run starts.
pub struct Application {
    pub services: Vec<Service>,
    pub command: Program,
    /// Name of the command's own client.
    pub client: String,
    pub results: Option<ResultsSource>,
    pub hook: Option<Hook>,
    /// Shows the last lines of a program that has made no call for some time.
    pub show_silence: fn(Duration, &[String]),
    /// Runs after the command has passed and the faults have ended, while the services still run.
    pub final_check: Option<Program>,
    /// True if the programs use an API server that is already running.
    pub uses_kubernetes: bool,
}

impl Application {
    /// Returns the test for the calls that belong to the program.
    fn call_filter(&self) -> fn(&CallRecord) -> bool {
        if self.uses_kubernetes {
            |call| call.is_to_api_server() || concerns_tested_object(call)
        } else {
            |_| true
        }
    }
}

/// Program under test, as the workload of an experiment.
struct ApplicationLoad<'a> {
    application: &'a Application,
    request: &'a RunRequest,
    directory: &'a ClusterDirectory,
    start_options: &'a StartOptions,
    command: Option<RunningProgram>,
    began: Instant,
    /// Without faults, a service has no reason to exit, and doing so ends the run.
    has_faults: bool,
    supervisor: &'a SupervisorClient,
    /// Clients that the scenario pauses, although they are no services.
    paused_clients: &'a BTreeSet<String>,
    /// Those of them that had no process of their own.
    missed_pauses: &'a RefCell<BTreeSet<String>>,
    link: Rc<ProgramLink>,
    record: Rc<RefCell<RunRecord>>,
}

/// Runs the application until its command exits or its time is over. The relay must be recording.
pub async fn run(
    directory: &ClusterDirectory,
    start_options: &StartOptions,
    request: &RunRequest,
    application: &Application,
    frontend: &impl Frontend,
    interrupt: impl AsyncFnMut(),
) -> Result<RunRecord, ExperimentError> {
    let scenario = &Arc::new(request.scenario.clone());
    let login = operator::login(directory);
    let cluster = RunningCluster::connect(&directory.supervisor_address(), login.clone()).await?;
    let endpoints = cluster.status.nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
    let store = Client::with_tls(endpoints, Options::default(), cluster.credentials.tls.as_ref());
    let store = store.map_err(Failure::failed)?.with_login(login);
    // The writes of an API server's start, and of the setup, are no part of the run.
    let first_revision = if application.uses_kubernetes {
        store_changes::next_revision(&store).await.map_err(io::Error::other)?
    } else {
        Revision(1)
    };
    let supervisor = launch::connect(directory).await?;
    let clock = HistoryHandle::start(1, None);
    let mut faults = ScenarioFaults::start(scenario, &cluster, true, &clock).await?;
    let services = Vec::from_iter(application.services.iter().map(|(name, _)| name.clone()));
    let paused_clients = paused_clients(scenario, &services);
    let missed_pauses = RefCell::default();
    let names = services.iter().chain(&paused_clients).cloned();
    let link = Rc::new(ProgramLink::new(calls_file(directory), application.call_filter(), names));
    faults.runner.link(link.clone());
    let scenario_micros = unix_micros();
    begin_due_steps(&mut faults).await?;

    let began = Instant::now();
    let mut record = RunRecord { began_micros: unix_micros(), services, ..RunRecord::default() };
    record.is_hooked =
        application.hook.is_some() && record.services.is_empty() && !application.uses_kubernetes;
    let mut watcher = JoinSet::new();
    if application.uses_kubernetes {
        record.kubernetes = Some(KubernetesRecord::default());
        if compacts_the_store(scenario) {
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
    let services =
        Services::start(&application.services, scenario.starts_first.as_deref(), &link, &record)?;
    if record.borrow().is_hooked && !scenario.steps.is_empty() {
        application.hook.iter().try_for_each(Hook::hold)?;
    }
    let command = Some(application.command.start(None, &record)?);
    let load = ApplicationLoad {
        application,
        request,
        directory,
        start_options,
        command,
        began,
        has_faults: !scenario.steps.is_empty(),
        supervisor: &supervisor,
        paused_clients: &paused_clients,
        missed_pauses: &missed_pauses,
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
    for service in missed_pauses.take() {
        let what = ServiceFault { kind: ServiceFaultKind::Pause, service }.to_string();
        for fault in record.faults.iter_mut().filter(|fault| fault.what == what) {
            fault.what += " (never fired: it is no service, and has no process of its own)";
            fault.fired = false;
        }
    }
    if record.kubernetes.is_none() {
        record.cut_at_the_end();
    }
    let timed = |(at, text): TimedMessage| (scenario_micros + at.as_micros() as u64, text);
    record.events = faults.messages.into_iter().map(timed).collect();
    record.events.extend(record.service_exits.iter().map(|it| (it.micros, it.to_string())));
    record.note_dropped_lines();
    Ok(record)
}

fn paused_clients(scenario: &Scenario, services: &[String]) -> BTreeSet<String> {
    let names = scenario.steps.iter().filter_map(|step| match &step.action {
        StepAction::ServiceFault(fault) => Some(fault.service.clone()),
        _ => None,
    });
    names.filter(|name| !services.contains(name)).collect()
}

fn compacts_the_store(scenario: &Scenario) -> bool {
    scenario.steps.iter().any(|step| match &step.action {
        StepAction::ClientFault(injection) => {
            let mut beneath = injection.clients.iter().filter(|spec| spec.client == CLIENT);
            beneath.any(|spec| spec.kind == ClientFaultKind::CompactWatch)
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

impl ApplicationLoad<'_> {
    /// Pauses the processes of clients whenever the scenario says so.
    async fn pause_clients(&self, command: &RunningProgram) -> io::Result<Infallible> {
        let keep = async |client: &String| -> io::Result<Infallible> {
            loop {
                let on_miss = || self.missed_pauses.borrow_mut().extend([client.clone()]);
                client_processes::pause_next(command, self.supervisor, &self.link, client, on_miss)
                    .await?;
            }
        };
        try_join_all(self.paused_clients.iter().map(keep)).await?;
        pending().await
    }

    /// Notes the clients that a later run can pause. The command's own client would take the test's
    /// clock with it.
    async fn note_client_processes(&self, command: &RunningProgram) -> Infallible {
        let mut processes = ClientProcesses::default();
        loop {
            sleep(PROCESS_INTERVAL).await;
            // The program may have stopped the supervisor for a while.
            let _ = processes.update(command, self.supervisor).await;
            let clients = processes.exclusive().map(|(_, client)| client.clone());
            let others = clients.filter(|client| *client != self.application.client);
            self.record.borrow_mut().with_own_process = others.collect();
        }
    }

    fn holds(&self) -> bool {
        self.has_faults && self.record.borrow().is_hooked
    }

    fn usual_time(&self) -> Duration {
        self.request.reference.as_ref().map_or(self.request.timeout, |reference| reference.lasted)
    }

    async fn until_first_failure(&self, hook: Option<&Hook>) {
        while hook.is_none_or(|hook| hook.read().micros.is_none()) {
            sleep(Self::POLL_INTERVAL).await;
        }
    }

    /// Waits for the limit of the search. Meanwhile, it gives up the job of a run that is overdue.
    async fn until_cut(&self) {
        while self.request.limit.get().is_none_or(|limit| Instant::now() < limit) {
            if self.began.elapsed() > self.usual_time().saturating_add(EXIT_TIME) {
                self.request.job.take();
            }
            sleep(Self::POLL_INTERVAL).await;
        }
        self.record.borrow_mut().is_cut = true;
    }

    /// Shows the output of a program that makes no call, because it may wait for minutes otherwise.
    async fn report_silence(&self) -> Infallible {
        sleep(SILENCE).await;
        let status = named_clients::status(self.supervisor).await.unwrap_or_default();
        let mut tested = status.clients.iter().filter(|(name, _)| *name != CLIENT);
        if tested.all(|(_, traffic)| traffic.calls == 0) {
            let output = &self.record.borrow().output;
            let last = output.iter().skip(output.len().saturating_sub(SHOWN_LINES));
            (self.application.show_silence)(
                SILENCE,
                &Vec::from_iter(last.map(ToString::to_string)),
            );
        }
        pending().await
    }

    /// Gives the services time to react to what the faults have held back.
    async fn let_services_catch_up(&self) {
        let Application { services, uses_kubernetes, .. } = self.application;
        // The end states of runs without faults are what the others are compared with.
        if *uses_kubernetes || (!services.is_empty() && !self.has_faults) {
            store_changes::settle(&self.link).await;
        }
        let can_change = !services.is_empty() && self.record.borrow().has_passed();
        let Some(expected) = &self.request.expected_end else { return };
        if !can_change {
            return;
        }
        let caught_up = async {
            while expected.borrow().compare(&self.record.borrow()).is_some() {
                sleep(CATCH_UP_INTERVAL).await;
            }
        };
        let _ = timeout(CATCH_UP_TIMEOUT, caught_up).await;
    }
}

impl Load for ApplicationLoad<'_> {
    /// All faults of clients. Everything else is in the record.
    type Observations = Vec<ClientFault>;

    const POLL_INTERVAL: Duration = Duration::from_millis(20);
    const ENDS_WITH_FAULTS: bool = false;

    async fn run(&mut self) -> Result<(), ExperimentError> {
        let Some(command) = &self.command else { return Ok(()) };
        let has_service_exited = || !self.record.borrow().service_exits.is_empty();
        let hook = self.application.hook.as_ref();
        // pytest lists its tests without running any.
        let expects_calls = !self.has_faults && (hook.is_none() || self.request.test.is_some());
        let mut is_held = false;
        let exit_code = tokio::select! {
            ended = timeout(self.request.timeout, command.ended()) => ended.ok().transpose()?,
            () = self.until_cut() => None,
            () = self.until_first_failure(hook), if self.holds() => {
                is_held = true;
                Some(1)
            }
            () = self.link.changes.wait_for(has_service_exited), if !self.has_faults => Some(1),
            failed = self.pause_clients(command) => match failed? {},
            never = self.note_client_processes(command), if !self.has_faults => match never {},
            never = self.report_silence(), if expects_calls => match never {},
        };
        self.record.borrow_mut().exit_code = exit_code;
        self.record.borrow_mut().lasted = self.began.elapsed();
        if let (true, Some(hook)) = (is_held, hook) {
            let held = HeldTest {
                request: self.request,
                record: &self.record,
                supervisor: self.supervisor,
                calls_file: calls_file(self.directory),
                hook,
            };
            tokio::select! {
                () = held.wait_for_recovery() => {}
                () = self.until_cut() => {}
                _ = command.ended() => {}
            }
            self.record.borrow_mut().lasted = self.began.elapsed();
            hook.release()?;
            // The test has its verdict, and only its report is still missing.
            let ended = timeout(self.usual_time() + EXIT_TIME, command.ended()).await;
            self.record.borrow_mut().exit_code = ended.ok().transpose()?.or(exit_code);
        }
        if exit_code != Some(0) && self.application.uses_kubernetes && !self.request.hold.is_zero()
        {
            silence::observe(self.supervisor, &calls_file(self.directory), &self.record).await;
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(command) = self.command.take() {
            // An error leaves the processes to the reaper, which ends with this process.
            let _ = command.stop().await;
        }
    }

    /// The user's final check has the same time limit as the command.
    fn observation_limit(&self) -> Duration {
        STAGE_LIMIT.saturating_add(self.request.timeout)
    }

    async fn observe(mut self, _: FaultLog) -> Result<Self::Observations, ExperimentError> {
        // The program may have restarted the supervisor, which has then ended with it.
        let supervisor = launch::start(self.directory, self.start_options).await?;
        // A fault of the nodes that cannot be healed does not change what the program did.
        let _ = supervisor.heal(&[]).await;
        let output = std::mem::take(&mut self.record.borrow_mut().whole_output);
        if let Some(source) = &self.application.results {
            let mut record = self.record.borrow_mut();
            record.results = Some(source.read(&output));
            record.first_failure = source.first_failure(self.application.hook.as_ref(), &output);
        }
        let has_passed = self.record.borrow().has_passed();
        if let Some(check) = self.application.final_check.as_ref().filter(|_| has_passed) {
            self.record.borrow_mut().has_reached_final_check = true;
            self.record.borrow_mut().is_hooked = false;
            self.command = Some(check.start(None, &self.record)?);
            self.run().await?;
            self.stop().await;
        }
        self.let_services_catch_up().await;

        let named = named_clients::status(&supervisor).await?;
        let mut record = self.record.borrow_mut();
        let connected = named.clients.into_iter().filter(|(_, traffic)| traffic.connections > 0);
        record.clients = connected.map(|(name, _)| name).collect();
        let lines = std::fs::read(calls_file(self.directory)).unwrap_or_default();
        if lines.len() as u64 >= MAX_RECORDING_BYTES {
            record.omissions.push("the calls after the recording was full".to_owned());
        }
        record.calls = parse_calls(&lines).collect();
        if self.application.uses_kubernetes {
            record.calls.retain(CallRecord::is_to_api_server);
            let clients = BTreeSet::from_iter(record.calls.iter().map(|call| call.client.clone()));
            record.clients = Vec::from_iter(clients);
        }
        Ok(named.client_faults)
    }
}

/// Returns the scenario's faults, and those that the program has injected into clients itself.
fn fault_records(
    scenario: &Scenario,
    runner: &StepRunner,
    began_millis: u64,
    of_clients: &[ClientFault],
) -> Vec<FaultRecord> {
    let micros = |nanos: u64| began_millis * 1000 + nanos / 1000;
    // A service's fault has no id, because the supervisor does not know it.
    let is_of_process = |fault: &&InjectedFault| fault.id.is_none() || !fault.kinds.is_empty();
    let of_processes = runner.injected_faults().iter().filter(is_of_process).cloned();
    let mut faults: Vec<_> = of_processes
        .map(|it| FaultRecord {
            is_of_service: it.id.is_none(),
            what: it.what,
            fired: true,
            span: Some((micros(it.begun), micros(it.ended))),
            of_client: None,
        })
        .collect();
    faults.extend(of_clients.iter().map(FaultRecord::of_client));
    faults.sort_by_key(|fault| fault.span);
    let (next, why) = runner.waits_for().unwrap_or((usize::MAX, String::new()));
    for (index, step) in scenario.steps.iter().enumerate() {
        let what = match step.action {
            StepAction::Admin(_) if index < next => step.text.clone(),
            StepAction::Heal(_) => continue,
            _ if index < next || step.text.is_empty() => continue,
            _ if index == next => format!("{} (never began: {why})", step.text),
            _ => format!("{} (never began)", step.text),
        };
        faults.push(FaultRecord { what, fired: index < next, ..FaultRecord::default() });
    }
    faults
}
