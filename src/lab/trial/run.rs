//! Trial: the clients and the monitor of an experiment, from the start to the record.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt;
use tokio::task::JoinSet;

use super::check::TrialCheck;
use super::connector::Connector;
use super::etcd_workloads::groups::Compaction;
use super::experiment::cluster::RunningCluster;
use super::experiment::{ExperimentError, FaultLog, Load, STAGE_LIMIT};
use super::exposure::{self, Coverage, Exposure};
use super::final_checks::{self, CheckedNodes, EQUAL_REPLICAS, FinalChecks};
use super::foreign_etcd::ForeignEtcd;
use super::history_handle::HistoryHandle;
use super::leader_monitor::LeaderMonitor;
use super::load_generator::{LoadGenerator, LoadOptions};
use super::node_endpoints::NodeEndpoints;
use super::prefixes::KeyPrefixes;
use super::quota::QuotaGuard;
use super::rare_states::{SnapshotSource, rare_states};
use super::recorder::Recorder;
use super::replay_steps::ReplaySteps;
use super::verdict::{self, ClusterDescription, TrialRecording};
use super::workload::Workload;
use kvraft_checker::history::message::{Id, Note};
use kvraft_config::Address;
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

/// Average time that the final checks may take for each key. Slow links may outlast the run.
const TIME_PER_FINAL_READ: Duration = Duration::from_secs(2);

/// Number of requests for which the last operation of a client, such as an append, gets time.
const REQUESTS_PER_OPERATION: u32 = 10;

/// Settings of a trial.
pub struct TrialOptions {
    pub seed: u64,
    pub workload: Workload,
    /// Additional destination of the history.
    pub history: Option<Box<dyn Write>>,
    /// Beginning of the keys on a cluster with a supervisor.
    pub prefix: &'static str,
    /// Number of nodes that may join. The final reads include them.
    pub joins: u64,
    /// Whether the workload `kubernetes` may compact.
    pub compaction: Compaction,
    /// Report beside which the caller copies the evidence against liars. Checks name the copies.
    pub evidence_beside: Option<PathBuf>,
    /// True to give each node a reader, and to use nodes that join.
    pub covers_every_node: bool,
    /// True if nothing but faults can harm the nodes, because nobody else knows the cluster.
    pub checks_soundness: bool,
    /// The default lets the clients fill the store.
    pub quota: QuotaGuard,
}

impl TrialOptions {
    /// Returns the settings for faults that neither add nodes nor compact.
    pub fn new(seed: u64, workload: Workload, history: Option<Box<dyn Write>>) -> TrialOptions {
        let compaction = Compaction::Never;
        TrialOptions {
            seed,
            workload,
            history,
            prefix: "verify/",
            joins: 0,
            compaction,
            evidence_beside: None,
            covers_every_node: false,
            checks_soundness: false,
            quota: QuotaGuard::default(),
        }
    }

    fn start_history(&mut self, nodes: &[NodeEndpoints]) -> HistoryHandle {
        let readers = nodes.len() as u64 + self.joins;
        HistoryHandle::start(u64::from(self.workload.clients) + readers, self.history.take())
    }

    fn start_quota_guard(&mut self, load: &LoadGenerator) -> JoinSet<TrialCheck> {
        let guard = std::mem::take(&mut self.quota);
        let stop_clients = load.stopper();
        let mut task = JoinSet::new();
        task.spawn_local(guard.watch().inspect(|_| stop_clients()));
        task
    }

    fn for_load<'a>(
        &'a self,
        prefixes: KeyPrefixes,
        nodes: &'a [NodeEndpoints],
        connector: Connector,
        members: Vec<Id>,
        history_handle: &HistoryHandle,
    ) -> LoadOptions<'a> {
        let recorder = Some(Recorder::start(history_handle, prefixes.keys.clone(), members));
        let connector = Connector { recorder, ..connector };
        let TrialOptions { workload, seed, compaction, .. } = self;
        // A client of nodes that may lie asks them all, and so cannot stay with one.
        let has_readers = self.covers_every_node && connector.credentials.witnesses.is_empty();
        LoadOptions {
            workload,
            seed: *seed,
            prefixes,
            nodes,
            connector,
            compaction: *compaction,
            has_readers,
            room: self.quota.room(),
        }
    }
}

/// Trial in progress.
pub struct Trial {
    options: TrialOptions,
    target: Target,
    description: ClusterDescription,
    versions: BTreeMap<NodeId, String>,
    nodes: Vec<NodeEndpoints>,
    history_handle: HistoryHandle,
    load: LoadGenerator,
    monitor: LeaderMonitor,
    snapshots: SnapshotSource,
    /// Task that ends if it has stopped the clients.
    quota_guard: JoinSet<TrialCheck>,
}

/// Way to the cluster, for the final checks.
enum Target {
    Supervisor(Address),
    Foreign(Box<ForeignEtcd>),
}

impl Trial {
    /// Starts the clients. Must run on a `LocalSet`.
    pub async fn start(
        cluster: &RunningCluster,
        mut options: TrialOptions,
    ) -> Result<Trial, Failure> {
        let RunningCluster { supervisor, status, nodes, credentials } = cluster;
        options.workload.validate().map_err(|why| Failure::usage(why.to_string()))?;
        if let Some(endpoints) = nodes.iter().find(|endpoints| endpoints.grpc.is_none())
            && let Some(kind) = options.workload.kinds.iter().find(|kind| kind.needs_etcd_api())
        {
            let node = endpoints.node;
            let why = format!("node {node} does not serve etcd's API, which workload {kind} needs");
            return Err(Failure::failed(why));
        }
        credentials.test(nodes, options.prefix).await?;
        let history_handle = options.start_history(nodes);
        let prefix = format!("{}{}/", options.prefix, history_handle.began_unix_millis());
        let connector = Connector::new(credentials.clone());
        let load_options = options.for_load(
            KeyPrefixes::of(&prefix),
            nodes,
            connector,
            Vec::new(),
            &history_handle,
        );
        let load = LoadGenerator::start(load_options, &history_handle);
        let description = ClusterDescription::of(status);
        Ok(Trial {
            snapshots: match description.etcd_versions().into_iter().min() {
                None if cluster.can_force_snapshots() => SnapshotSource::Run,
                None => SnapshotSource::KvraftSettings,
                oldest => SnapshotSource::Etcd(oldest),
            },
            monitor: LeaderMonitor::start(supervisor, &history_handle),
            quota_guard: options.start_quota_guard(&load),
            load,
            target: Target::Supervisor(supervisor.clone()),
            description,
            versions: verdict::versions(status),
            nodes: nodes.clone(),
            options,
            history_handle,
        })
    }

    /// Starts the clients on an etcd that somebody else runs. Must run on a `LocalSet`.
    pub fn start_on_foreign(etcd: ForeignEtcd, mut options: TrialOptions) -> Trial {
        let nodes = etcd.nodes();
        let history_handle = options.start_history(&nodes);
        let load_options = options.for_load(
            etcd.prefixes(),
            &nodes,
            etcd.connector(),
            etcd.members.clone(),
            &history_handle,
        );
        let load = LoadGenerator::start(load_options, &history_handle);
        Trial {
            snapshots: SnapshotSource::Etcd(etcd.description.etcd_versions().into_iter().min()),
            quota_guard: options.start_quota_guard(&load),
            load,
            monitor: LeaderMonitor::start_on_etcd(etcd.voters.clone(), &history_handle),
            description: etcd.description.clone(),
            versions: etcd.versions(),
            target: Target::Foreign(Box::new(etcd)),
            nodes,
            options,
            history_handle,
        }
    }

    pub fn history_handle(&self) -> &HistoryHandle {
        &self.history_handle
    }

    /// Waits until the cluster has recovered, stops the clients, reads every key through every
    /// node, and compares the replicas. The faults must have ended.
    pub async fn finish(self, mut faults: FaultLog) -> Result<TrialRecording, Failure> {
        let Trial {
            options,
            target,
            description,
            versions,
            nodes,
            history_handle,
            load,
            monitor,
            snapshots,
            mut quota_guard,
        } = self;
        monitor.add_claims(&faults.leaders);
        let probes = load.probes.clone();
        let (FinalChecks { worked, expectations: final_checks, seen }, checked) = match &target {
            Target::Supervisor(supervisor) => {
                let evidence_beside = options.evidence_beside.as_deref();
                final_checks::run_final_checks(
                    supervisor,
                    &nodes,
                    load,
                    &history_handle,
                    &monitor,
                    evidence_beside,
                )
                .await
            }
            Target::Foreign(etcd) => {
                // The operator may have stopped a member, so its silence is no violation.
                let nodes = nodes.clone();
                let checked = CheckedNodes { count: nodes.len(), omitted: None, hindered: None };
                let mut done =
                    final_checks::stop_and_read(load, nodes, &history_handle, &monitor, false)
                        .await;
                let compared = etcd.compare_replicas().await;
                done.expectations.push(TrialCheck::new(EQUAL_REPLICAS, compared));
                (done, checked)
            }
        };
        for period in monitor.calm_periods() {
            history_handle.tell_model(Note::Calm { from: period.start, to: period.end });
        }
        let disturbances = monitor.disturbances();
        for period in disturbances.wrong_clocks() {
            let to = period.end.min(history_handle.now());
            history_handle.tell_model(Note::ClockFault { from: period.start, to });
        }
        let users_faults =
            disturbances.of_users(&faults.injected, &faults.requests, history_handle.now());
        exposure::review(&mut faults.injected, &disturbances);
        let disruptions = monitor.disruptions();
        let installed = disruptions.totals(&[]).snapshots_installed;
        let has_ended =
            || Failure::failed("there is nothing to check: the recording has already ended");
        let recording = history_handle.finish().ok_or_else(has_ended)?;
        let mut checks = Vec::from_iter(faults.healing);
        checks.extend(final_checks);
        checks.extend(final_checks::check_history_complete(&recording));
        let counters = monitor.counters();
        if options.checks_soundness {
            checks.extend(counters.check_soundness(&disturbances));
        }
        checks.extend(faults.unfired);
        checks.extend(quota_guard.try_join_next().and_then(Result::ok));
        let ids = Vec::from_iter(nodes.iter().map(|it| it.node));
        let leaderships = monitor.seen();
        let replay = ReplaySteps {
            disturbances: &disturbances,
            requests: &faults.requests,
            nodes: ids.clone(),
            has_leader: !leaderships.is_empty(),
            end: worked.as_nanos() as u64,
        };
        let coverage = Coverage {
            exposure: Exposure::of(&recording.history, &disturbances, &ids),
            missed_faults: [
                exposure::missed_faults(&faults.requested, &faults.injected, ids.len()),
                faults.omitted,
            ]
            .concat(),
            omitted_nodes: checked.omitted,
            hindered_check: checked.hindered,
            has_one_replica: checked.count == 1,
        };
        Ok(TrialRecording {
            coverage,
            first_broken_check: monitor.first_violation(),
            seed: options.seed,
            rare_states: rare_states(&options.workload, &probes, installed, snapshots, &counters),
            workload: options.workload,
            allowed_faults: faults.allowed,
            cluster: description,
            versions,
            began_unix_millis: history_handle.began_unix_millis(),
            worked,
            lanes: history_handle.lanes(),
            watches: seen,
            recording,
            injected_faults: [faults.injected, users_faults].concat(),
            steps: replay.collect(),
            actions: disturbances.actions,
            leaderships,
            disruptions,
            checks,
        })
    }
}

impl Load for Trial {
    type Observations = TrialRecording;

    const POLL_INTERVAL: Duration = Duration::from_millis(50);
    const ENDS_WITH_FAULTS: bool = true;

    /// Returns if the history is incomplete or the store is too full to continue.
    async fn run(&mut self) -> Result<(), ExperimentError> {
        while self.history_handle.trouble().is_none() && !self.load.is_stopped() {
            if self.options.covers_every_node {
                self.load.follow(&self.monitor.members());
            }
            tokio::time::sleep(Trial::POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn observation_limit(&self) -> Duration {
        let reads = TIME_PER_FINAL_READ * self.history_handle.keys().len() as u32;
        STAGE_LIMIT + self.options.workload.timeout() * REQUESTS_PER_OPERATION + reads
    }

    async fn observe(self, faults: FaultLog) -> Result<TrialRecording, ExperimentError> {
        Ok(self.finish(faults).await?)
    }
}
