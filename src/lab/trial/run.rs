//! Whole trial: clients, nemesis and monitor, from the start to the record.

use std::io::Write;
use std::time::Duration;

use super::check::{TrialCheck, TrialError, Unmet};
use super::credentials::ClientCredentials;
use super::final_checks::{self, FinalChecks};
use super::history_handle::HistoryHandle;
use super::history_writer::TrialProgress;
use super::kubernetes::Compaction;
use super::leader_monitor::LeaderMonitor;
use super::load_generator::{LoadGenerator, add_kubernetes};
use super::nemesis::admin_faults::AdminFaultKind;
use super::nemesis::fault_kinds::NemesisFaultKind;
use super::nemesis::plan::NemesisPlan;
use super::nemesis::{InjectedFault, Nemesis};
use super::node_endpoints::NodeEndpoints;
use super::verdict::{ClusterDescription, TrialRecording};
use super::workload::Workload;
use kvraft_chaos::Fault;
use kvraft_config::{Address, ClusterConfig, ClusterDirectory};
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient};
use kvraft_net::login::Login;
use kvraft_types::NodeId;

/// Settings of a trial.
pub struct TrialOptions {
    pub seed: u64,
    pub workload: Workload,
    /// Kinds of fault to inject. May be empty.
    pub faults: Vec<&'static NemesisFaultKind>,
    /// Address of the supervisor.
    pub supervisor: Address,
    /// Allows faults that take away the majority of a protected cluster.
    pub yes: bool,
    /// Additional destination of the history.
    pub history: Option<Box<dyn Write>>,
}

/// Trial in progress.
pub struct Trial {
    seed: u64,
    workload: Workload,
    faults: Vec<String>,
    supervisor: Address,
    nodes: Vec<NodeEndpoints>,
    watcher_lanes: u64,
    about: ClusterDescription,
    history_handle: HistoryHandle,
    load: LoadGenerator,
    nemesis: Nemesis,
    monitor: LeaderMonitor,
}

/// Same as [`Trial::start_as`], with operators' requests as further faults, and optionally the
/// workload `kubernetes`. The handle gives that workload's lines at the end.
pub async fn start_with_admin_faults(
    setup: TrialOptions,
    login: Option<Login>,
    admin_kinds: &[AdminFaultKind],
    has_kubernetes: bool,
) -> Result<(Trial, HistoryHandle), TrialError> {
    let mut trial = Trial::start_with(setup, login, admin_kinds).await?;
    if has_kubernetes {
        let compaction = match admin_kinds.contains(&AdminFaultKind::Compact) {
            true => Compaction::Allowed,
            false => Compaction::Never,
        };
        add_kubernetes(&mut trial.load, compaction);
    }
    let history_handle = trial.history_handle.clone();
    Ok((trial, history_handle))
}

/// Reads the cluster's settings, if its directory has valid ones.
pub fn cluster_config(status: &ClusterStatus) -> Option<ClusterConfig> {
    ClusterConfig::read(&ClusterDirectory::at(&status.directory).ok()?.cluster_toml()).ok()
}

impl Trial {
    /// Starts the trial. Must run on a `LocalSet`.
    pub async fn start(setup: TrialOptions) -> Result<Trial, TrialError> {
        Trial::start_as(setup, None).await
    }

    /// Same as [`Trial::start`], but the clients log in.
    pub async fn start_as(setup: TrialOptions, login: Option<Login>) -> Result<Trial, TrialError> {
        Trial::start_with(setup, login, &[]).await
    }

    async fn start_with(
        setup: TrialOptions,
        login: Option<Login>,
        admin_kinds: &[AdminFaultKind],
    ) -> Result<Trial, TrialError> {
        let TrialOptions { seed, workload, faults, supervisor, yes, history } = setup;
        workload.validate().map_err(TrialError::Invalid)?;
        let status = SupervisorClient::connect(&supervisor).await?.status().await?;
        let nodes = NodeEndpoints::running(&status);
        if nodes.is_empty() {
            return Err(TrialError::Invalid("no node of the cluster is running".to_owned()));
        }
        if let Some(endpoints) = nodes.iter().find(|endpoints| endpoints.grpc.is_none())
            && let Some(kind) = workload.kinds.iter().find(|kind| kind.is_etcd())
        {
            let node = endpoints.node;
            let why = format!("node {node} does not serve etcd's API, which workload {kind} needs");
            return Err(TrialError::NotNow(why));
        }
        let credentials = ClientCredentials::of(&status, login)?;
        credentials.test(&nodes, "verify/").await?;
        let (clients, watchers) = LoadGenerator::lanes(&workload, &nodes);
        // The final reads include an added voter that could not be removed.
        let readers = nodes.len() as u64 + u64::from(admin_kinds.contains(&AdminFaultKind::Member));
        let lanes = clients + watchers + readers;
        let history_handle = HistoryHandle::start(lanes, history);
        let members: Vec<NodeId> = nodes.iter().map(|endpoints| endpoints.node).collect();
        let timings = cluster_config(&status).map(|config| config.timings).unwrap_or_default();
        let plan = NemesisPlan::new(seed, &faults, &members)
            .with_timings(&timings)
            .with_admin_kinds(admin_kinds);
        let admin_names = admin_kinds.iter().map(|kind| kind.name());
        let prefix = format!("verify/{}/", history_handle.began_unix_millis());
        Ok(Trial {
            monitor: LeaderMonitor::start(&supervisor, &history_handle),
            load: LoadGenerator::start_with(
                &workload,
                seed,
                &prefix,
                &nodes,
                &history_handle,
                credentials.clone(),
            ),
            nemesis: Nemesis::start_with(
                plan,
                &supervisor,
                format!("verify, seed {seed}"),
                yes,
                &history_handle,
                credentials,
            ),
            faults: faults
                .iter()
                .map(|row| row.name)
                .chain(admin_names)
                .map(String::from)
                .collect(),
            about: ClusterDescription::of(&status),
            seed,
            workload,
            supervisor,
            nodes,
            watcher_lanes: watchers,
            history_handle,
        })
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.history_handle.now())
    }

    pub fn progress(&self) -> TrialProgress {
        self.history_handle.progress()
    }

    /// Returns the reason why the history is incomplete, if it is. There is no use in continuing
    /// then.
    pub fn trouble(&self) -> Option<String> {
        self.history_handle.trouble()
    }

    /// Returns the number of faults injected so far, and descriptions of the active ones.
    pub fn in_force(&self) -> (usize, Vec<String>) {
        self.nemesis.in_force()
    }

    /// Stops injecting faults, and heals the active ones. The clients continue.
    pub async fn heal(&mut self) -> Result<(), ControlError> {
        self.nemesis.stop().await
    }

    /// Records an active fault that this trial has not injected, so that the report shows it.
    fn fault_of_another(&self, fault: &Fault) -> InjectedFault {
        let millis = fault.since_millis.saturating_sub(self.history_handle.began_unix_millis());
        InjectedFault {
            kind: fault.kinds().join(", "),
            what: fault.to_string(),
            id: Some(fault.id),
            begun: millis * 1_000_000,
            ended: self.history_handle.now(),
            refused: None,
        }
    }

    /// Heals all faults, waits until the cluster has recovered, stops the clients, reads every key
    /// through every node, and compares the replicas.
    pub async fn finish(mut self) -> Result<TrialRecording, TrialError> {
        let healed = self.heal().await;
        let active = async { SupervisorClient::connect(&self.supervisor).await?.faults().await };
        let others = match healed {
            Ok(()) => active.await,
            Err(error) => Err(error),
        };
        let mut injuries = self.nemesis.injected_faults();
        injuries.extend(others.iter().flatten().map(|fault| self.fault_of_another(fault)));
        let healed = others.map(|others| match &others[..] {
            [] => "all faults have ended".to_owned(),
            others => {
                let names: Vec<_> = others.iter().map(ToString::to_string).collect();
                format!("the faults of this run have ended; still active: {}", names.join("; "))
            }
        });
        let mut expectations = vec![TrialCheck::new("healing", healed.map_err(Unmet::from))];
        let (nodes, history_handle) = (&self.nodes, &self.history_handle);
        let concluded = final_checks::run_final_checks(
            &self.supervisor,
            nodes,
            self.load,
            history_handle,
            &self.monitor,
        )
        .await;
        let FinalChecks { worked, expectations: final_expectations, seen } = concluded;
        expectations.extend(final_expectations);
        let recording = self.history_handle.finish().map_err(TrialError::Recording)?;
        expectations.extend(final_checks::check_history_complete(&recording));
        Ok(TrialRecording {
            seed: self.seed,
            workload: self.workload,
            faults: self.faults,
            about: self.about,
            began_unix_millis: self.history_handle.began_unix_millis(),
            worked,
            lanes: self.history_handle.lanes(),
            onlookers: self.watcher_lanes,
            seen,
            recording,
            injuries,
            leaderships: self.monitor.seen(),
            casualties: self.monitor.disruptions(),
            expectations,
        })
    }
}
