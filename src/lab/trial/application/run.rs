//! One run of a program on a fresh cluster.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::pin::pin;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::time::{Instant, sleep, timeout};

use super::record::{Change, FaultRecord, RunRecord};
use crate::experiment::cluster::RunningCluster;
use crate::experiment::{Experiment, ExperimentError, FaultLog, Faults, Frontend, Load, Observed};
use crate::scenario_faults::ScenarioFaults;
use crate::scenario_runner::TimedMessage;
use crate::{HistoryHandle, LiveScenarioRunner, TrialError};
use kvraft_chaos::client::ClientFault;
use kvraft_config::ClusterDirectory;
use kvraft_control::call_record::{MAX_RECORDING_BYTES, recorded_text, unix_micros};
use kvraft_control::named_clients;
use kvraft_control::relay::calls_file;
use kvraft_etcd_client::{Client, Options, WatchError, WatchOptions, WatchResponse, is_delete};
use kvraft_process::spawn::program;
use kvraft_process::{Exit, Process, Signal};
use kvraft_scenario::Scenario;
use kvraft_scenario::action::StepAction;
use kvraft_supervisor::launch::{self, StartOptions};
use kvraft_types::Revision;

/// Time for the last output to arrive after the program has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_LINES: usize = 5_000;
const MAX_LINE_BYTES: u64 = 2_000;
const MAX_CHANGES: usize = 200_000;

/// Returns the command that runs `words` under a [reaper](kvraft_process::reaper).
pub fn reaped(words: &[OsString]) -> io::Result<Command> {
    let mut command = Command::new(program("kvsupd").map_err(io::Error::other)?);
    command.arg("--reap").args(words).stdin(Stdio::null()).process_group(0);
    Ok(command)
}

/// Program under test, as the workload of an experiment.
struct Application<'a> {
    directory: &'a ClusterDirectory,
    start_options: &'a StartOptions,
    timeout: Duration,
    store: Client,
    process: Process,
    output: Option<pipe::Receiver>,
    has_exited: bool,
    record: RunRecord,
}

/// Runs a [`reaped`] command until it exits or `timeout` is over. The relay must be recording.
pub async fn run(
    directory: &ClusterDirectory,
    start_options: &StartOptions,
    scenario: &Arc<Scenario>,
    command: Command,
    timeout: Duration,
    frontend: &impl Frontend,
    interrupt: impl AsyncFnMut(),
) -> Result<RunRecord, ExperimentError> {
    let cluster = RunningCluster::connect(&directory.supervisor_address(), None).await?;
    let endpoints = cluster.status.nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
    let store = Client::with_tls(endpoints, Options::default(), cluster.credentials.tls.as_ref());
    let store = store.map_err(TrialError::NotNow)?;
    let clock = HistoryHandle::start(1, None);
    let mut faults =
        ScenarioFaults::start(scenario, &cluster.supervisor, true, None, &clock).await?;
    let scenario_micros = unix_micros();
    begin_due_steps(&mut faults).await?;

    let (process, output) = spawn(command)?;
    let load = Application {
        directory,
        start_options,
        timeout,
        store,
        process,
        output: Some(output),
        has_exited: false,
        record: RunRecord { began_micros: unix_micros(), ..RunRecord::default() },
    };
    let experiment = Experiment { load, faults, watchdog: None };
    let Observed { observations, faults, .. } = experiment.run(frontend, interrupt).await?;
    let (mut record, of_clients) = observations;
    record.faults = fault_records(scenario, &faults.runner, clock.began_unix_millis(), &of_clients);
    let timed = |(at, text): TimedMessage| (scenario_micros + at.as_micros() as u64, text);
    record.events = faults.messages.into_iter().map(timed).collect();
    Ok(record)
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

/// Starts the command, and returns its output. That ends only after the command is dropped.
fn spawn(mut command: Command) -> io::Result<(Process, pipe::Receiver)> {
    let (reader, writer) = io::pipe()?;
    let process = Process::of_child(command.stdout(writer.try_clone()?).stderr(writer).spawn()?)?;
    Ok((process, pipe::Receiver::from_owned_fd(reader.into())?))
}

impl Load for Application<'_> {
    /// The record without its faults, and all faults of clients.
    type Observations = (RunRecord, Vec<ClientFault>);

    const POLL_INTERVAL: Duration = Duration::from_millis(20);
    const ENDS_WITH_FAULTS: bool = false;

    async fn run(&mut self) -> Result<(), ExperimentError> {
        let Some(output) = self.output.take() else { return Ok(()) };
        let Application { store, process, record, .. } = self;
        let began = Instant::now();
        let mut dropped_lines = 0;
        {
            let output = read_lines(output, &mut record.output, &mut dropped_lines).shared();
            let changes = watch_store(store, &mut record.changes, &mut record.omissions);
            let observe = async {
                tokio::join!(output.clone(), changes);
                std::future::pending().await
            };
            let mut ended = pin!(process.ended().fuse());
            record.exit_code = tokio::select! {
                exit = &mut ended => Some(if let Exit::Code(code) = exit? { code } else { 1 }),
                () = sleep(self.timeout) => None,
                never = observe => never,
            };
            record.lasted = began.elapsed();
            if record.exit_code.is_none() {
                process.send(Signal::Terminate)?;
                ended.await?;
            }
            self.has_exited = true;
            let _ = timeout(DRAIN_TIMEOUT, output).await;
        }
        if dropped_lines > 0 {
            record.omissions.push(format!("the first {dropped_lines} lines of output"));
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if !self.has_exited && self.process.send(Signal::Terminate).is_ok() {
            // The reaper ends all of the program's processes.
            let _ = self.process.ended().await;
        }
    }

    async fn observe(self, _: FaultLog) -> Result<Self::Observations, ExperimentError> {
        let mut record = self.record;
        // The program may have restarted the supervisor, which has then ended with it.
        let supervisor = launch::start(self.directory, self.start_options).await?;
        // A fault of the nodes that cannot be healed does not change what the program did.
        let _ = supervisor.heal(&[]).await;
        let named = named_clients::status(&supervisor).await?;
        let connected = named.clients.into_iter().filter(|(_, traffic)| traffic.connections > 0);
        record.clients = connected.map(|(name, _)| name).collect();
        let lines = std::fs::read(calls_file(self.directory)).unwrap_or_default();
        if lines.len() as u64 >= MAX_RECORDING_BYTES {
            record.omissions.push("the calls after the recording was full".to_owned());
        }
        record.calls =
            lines.split(|byte| *byte == b'\n').flat_map(serde_json::from_slice).collect();
        Ok((record, named.client_faults))
    }
}

async fn read_lines(pipe: pipe::Receiver, lines: &mut VecDeque<(u64, String)>, dropped: &mut u64) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut pipe).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await {
        let text =
            anstream::adapter::strip_str(String::from_utf8_lossy(&line).trim_end()).to_string();
        lines.push_back((unix_micros(), text));
        line.clear();
        if lines.len() > MAX_LINES {
            lines.pop_front();
            *dropped += 1;
        }
        // A flood of output must not delay the steps or the time limit.
        tokio::task::coop::consume_budget().await;
    }
}

/// Collects all changes. No call shows an expiry, or the write of a client without a name.
async fn watch_store(store: &Client, changes: &mut Vec<Change>, omissions: &mut Vec<String>) {
    let all = WatchOptions { key: "\0".into(), range_end: "\0".into(), ..WatchOptions::default() };
    let watch = |start| store.watch(WatchOptions { start: Some(start), ..all.clone() });
    let mut watcher = watch(Revision(1));
    while changes.len() < MAX_CHANGES {
        match watcher.next().await {
            Ok(WatchResponse::Events { events, .. }) => {
                changes.extend(events.iter().filter_map(|event| {
                    let item = event.kv.as_ref()?;
                    let micros = unix_micros();
                    let key = recorded_text(&item.key);
                    let is_delete = is_delete(event);
                    Some(Change {
                        micros,
                        revision: item.mod_revision,
                        key,
                        lease: item.lease,
                        is_delete,
                    })
                }));
            }
            Ok(_) => {}
            Err(WatchError::Compacted { compacted, .. }) => watcher = watch(compacted),
            Err(error) => {
                return omissions.push(format!("findings about leases and watches: {error}"));
            }
        }
    }
    omissions.push(format!("findings about leases and watches after {MAX_CHANGES} changes"));
}

/// Returns the scenario's faults, and those that the program has injected into clients itself.
fn fault_records(
    scenario: &Scenario,
    runner: &LiveScenarioRunner,
    began_millis: u64,
    of_clients: &[ClientFault],
) -> Vec<FaultRecord> {
    let micros = |nanos: u64| began_millis * 1000 + nanos / 1000;
    let of_nodes = runner.injected_faults().into_iter().filter(|it| it.kind != "client");
    let mut faults: Vec<_> = of_nodes
        .map(|it| FaultRecord {
            what: it.what,
            fired: true,
            span: Some((micros(it.begun), micros(it.ended))),
        })
        .collect();
    faults.extend(of_clients.iter().map(|it| FaultRecord {
        what: it.to_string(),
        fired: it.fired > 0,
        span: it.ended_millis.map(|end| (it.since_millis * 1000, end * 1000)),
    }));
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
        faults.push(FaultRecord { what, fired: index < next, span: None });
    }
    faults
}
