//! `kvctl verify`: runs clients and faults, and checks the results.
//!
//! This module configures an [experiment](kvraft_trial::experiment) with random faults, and prints
//! the results.

mod faults;
mod new_cluster;
mod own_keys;
mod progress;
mod scenario_file;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::OptionFuture;
use serde::Serialize;

use self::faults::{Remote, Target};
use self::new_cluster::NewCluster;
use crate::experiment::accept::AcceptArgs;
use crate::experiment::no_room;
use crate::experiment::verdict::{Verdict, VerdictJson};
use crate::experiment::{Terminal, Wording, on_new_cluster, start};
use kvraft_chaos::FaultKind;
use kvraft_chaos::scenario::{ExpectationResult, UnknownWorkload};
use kvraft_checker::judge;
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::{
    self, FileKind, OutputFileArgs, OutputFiles, check_writable,
};
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::common::units;
use kvraft_cli::common::{browser, health};
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format, Progress};
use kvraft_config::retention::Retention;
use kvraft_config::{ClusterDirectory, Home};
use kvraft_control::{ClusterStatus, SupervisorClient, VerdictReport};
use kvraft_core_api::Algorithm;
use kvraft_handle::TrialScope;
use kvraft_kv::protocol::unsupported;
use kvraft_supervisor::consent::Consent;
use kvraft_supervisor::engine::{self, Feature};
use kvraft_supervisor::launch::StartOptions;
use kvraft_trial::experiment::cluster::{RunningCluster, cluster_config, has_lease_reads};
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::experiment::watchdog::SupervisorWatchdog;
use kvraft_trial::experiment::{End, Experiment};
use kvraft_trial::nemesis::random_faults::{RandomFaultOptions, RandomFaults, Selection};
use kvraft_trial::users::{LOGIN_FILE, UserTrial};
use kvraft_trial::workload::with_default;
use kvraft_trial::{Trial, TrialCheck, TrialOptions, Workload, WorkloadKind, WorkloadReads};
use kvraft_types::Random;

/// Inject random faults while clients use the cluster, and verify its guarantees
///
/// Concurrent clients read, write, swap and append through every node with the native protocol.
/// They use transactions, leases and locks through etcd's API, and watches observe all of that.
/// Each client records its requests and their responses. Meanwhile, faults derived from the seed
/// begin and end. Many are aimed at the moment after an acknowledgement, an election or a snapshot.
/// Each fault ends by itself, even if this command is killed. You may inject faults of your own
/// during the run: they become part of it, and it does not heal them.
///
/// At the end, the cluster must recover and serve every kind of request, leases must expire, and
/// every watch must reach the last revision. The command then reads every key through every node,
/// compares the replicas, and checks every field of every response against a model of the store. It
/// also says what the run did not test. Ctrl-C heals all faults and checks the history so far; a
/// second Ctrl-C exits. The keys verify/… are kept.
///
/// If the endpoints belong to an etcd, all workloads use its API and no faults are injected. The
/// command uses only a new prefix below verify/, and deletes its keys at the end.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl verify
  kvctl verify --duration 5m --seed 7 --report report.html --history history.jsonl
  kvctl verify --faults partition,kill,disk --workloads cas --clients 20
  kvctl verify --faults all --yes               also compact, defragment and change the members
  kvctl verify --faults all --yes --accept all   on an etcd: fail only for an unknown bug
  kvctl verify --faults none --rate 5000 -o json
  kvctl verify --faults none                    judge the faults that you inject meanwhile
  kvctl verify --up --durability none --open    on a temporary cluster that loses writes
  kvctl verify --users                          also check the rights of users while roles change
  kvctl verify --up --faults liar               breaks Raft, but not --consensus bft
  kvctl verify --duration 10s --reads stale     stale reads are not linearizable: see the violation
  kvctl verify --endpoints h1,h2,h3             on other machines; faults need --ssh or --exec

Workloads: register (reads, writes), cas (compare-and-swap) and multi-key (appends, deletes) use the
native protocol. txn (transactions on several keys), lease (keys attached to leases that are kept
alive, revoked or left to expire), lock (locks built from leases and transactions; some holders
crash) and lock-service (the same with etcd's lock service, where clients wait for their turn) use
etcd's API. So do watch (of the other workloads, on each node) and kubernetes (the requests of its
API server, and all others of etcd's data API). These six run beside register, unless one of the
first three is selected. With the fault compact, kubernetes also compacts, and ends with a
transaction that makes etcd's members diverge: see `kvctl help docs verification`. all selects every
workload.

Faults: partition, isolate, one-way, rings, bridge, cut, stall, delay, loss, dup, reorder, rate,
pause, kill, terminate, crash-loop, slow-cpu, memory, clock, disk, corrupt (see kvctl chaos --help),
power-cut (all nodes are killed and lose unsynced writes). default selects those that the cluster
can take. all adds compact (discards the past revisions of ALL keys), defrag and member (a new voter
joins and is removed again; it stays if this command is killed). none selects no fault. Most faults
outlast the cluster's election timeout, and some also a lease.

With --up, the seed also lowers the limits of kvraft's nodes and chooses their number of client
threads, unless KVRAFT_LIMITS or KVRAFT_CLIENT_THREADS is set. default then includes compact, defrag
and member, leaves out a few other kinds, and implies --users for every fourth seed.

A cluster with --engine etcd cannot take loss, dup, reorder, clock, corrupt, power-cut or liar. Its
disk faults are slow, stalled and failing syncs. A violation that matches a known bug of that
version says so. With --accept, it is still reported, but the verdict ignores it.

With Raft, default and all exclude the fault liar. With --consensus bft, they include liar unless a
node lies already, and the workloads with leases are excluded.

Unless the cluster is temporary, liar, compact and member need --yes, and with --durability none so
do disk and power-cut. Without --yes, default leaves them out.

Without --history and --report, both files are written to the cluster's directory (verify/…), or
with --up to .verify/… next to the clusters. So is scenario.toml, which repeats the faults in
`kvctl chaos run` or `kvctl sim --scenario`. The files of the last five runs are kept.
`kvctl check HISTORY` checks a history again, and explains one violation of each kind.

Exit codes: 0 valid; 4 a contradiction, or a failed expectation (no recovery, a lease that survives
without keep-alives, a watch that does not reach the last revision, an unanswered final read,
replicas that differ, two leaders in one term, a convicted honest node, a wrong decision about a
right, a node that exits without a fault, requests that stop working, and with --up a damaged file
or an invalid message between nodes that no fault explains); 5 unknown (no acknowledged write, a
kind of request that keeps failing, out of time or steps, too little room in the quota, no quorum
because of your own fault, or the cluster is gone).")]
pub struct Verify {
    /// Time for which clients and faults are active
    #[arg(long, default_value = "60s", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub duration: Duration,
    /// Kinds of faults to inject
    #[arg(long, default_value = "default", value_delimiter = ',', value_name = "KIND,…")]
    pub faults: Vec<String>,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 10, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// Kinds of workloads to run
    #[arg(long, default_value = "all", value_delimiter = ',', value_name = "KIND,…")]
    pub workloads: Vec<String>,
    /// Maximum number of operations per second, for all clients together
    #[arg(long, default_value_t = 500, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: u32,
    /// Consistency of the clients' reads
    #[arg(long, value_enum, default_value_t = ReadConsistencyArg::Linearizable)]
    pub reads: ReadConsistencyArg,
    /// Also run users whose roles keep changing, and check every answer and refusal. Enables
    /// authentication for the run, if it is disabled
    #[arg(long)]
    pub users: bool,
    /// Seed for faults and operations [default: a new one each time, which is printed]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub accept: AcceptArgs,
    #[command(flatten)]
    pub files: OutputFileArgs,
    /// Open the report in a browser
    #[arg(long)]
    pub open: bool,
    /// File for the run's faults as a scenario, for `chaos run` and `sim --scenario`
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Time limit for checking; keys that are not checked by then are unknown
    #[arg(long, default_value = "5m", value_name = "TIME",
          value_parser = units::parse_positive_duration)]
    pub check_timeout: Duration,
    /// Allow faults that outlast the run, and those that take away a protected cluster's majority
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub cluster: NewCluster,
}

/// Consistency of the clients' reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ReadConsistencyArg {
    /// Latest state, as a quorum confirms it
    Linearizable,
    /// Local state of a replica, possibly outdated; causes violations on purpose
    Stale,
}

#[derive(Serialize)]
struct VerifyJson<'a> {
    #[serde(flatten)]
    verdict: VerdictJson<'a>,
    expectations: &'a [TrialCheck],
}

/// Time allowed for the cluster to become ready before the trial.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// On a temporary cluster, one in this many seeds has users without `--users`.
const SEEDS_PER_RUN_WITH_USERS: u64 = 4;

const USE_TEMPORARY_CLUSTER: &str = "or add --up, which starts a temporary cluster for the run";

impl Verify {
    /// Creates the files of the run. Also returns the history's writer.
    fn create_files(
        &self,
        runs: &Path,
        seed: u64,
    ) -> Result<(OutputFiles, Box<dyn Write>), Failure> {
        let files = OutputFiles::choose(&self.files, runs, seed)?;
        output::note(format!("seed {seed}, history in {}", files.history.display()));
        self.save.iter().try_for_each(|path| check_writable(path, FileKind::Scenario))?;
        let history = files.create_history()?;
        Ok((files, history))
    }

    fn workload(&self, algorithm: Algorithm) -> Result<Workload, Failure> {
        let workload = Workload {
            clients: self.clients,
            kinds: self.kinds(algorithm)?,
            rate: self.rate,
            reads: match self.reads {
                ReadConsistencyArg::Linearizable => WorkloadReads::Linearizable,
                ReadConsistencyArg::Stale => WorkloadReads::Stale,
            },
            ..Workload::default()
        };
        workload.validate().map_err(|why| Failure::usage(why.to_string()))?;
        Ok(workload)
    }

    fn kinds(&self, algorithm: Algorithm) -> Result<Vec<WorkloadKind>, Failure> {
        let is_possible =
            |kind: &WorkloadKind| algorithm.capabilities().leases || !kind.needs_leases();
        if self.workloads == ["all"] {
            return Ok(WorkloadKind::ALL.iter().copied().filter(is_possible).collect());
        }
        let kinds: Result<_, UnknownWorkload> =
            self.workloads.iter().map(|it| it.parse()).collect();
        let kinds = with_default(kinds.map_err(|why| Failure::usage(why.to_string()))?);
        match kinds.iter().find(|kind| !is_possible(kind)) {
            Some(kind) => Err(Failure::usage(unsupported(&format!(
                "leases, which the workload {kind} needs"
            )))),
            None => Ok(kinds),
        }
    }

    /// Prints the verdict, and opens its report on request.
    async fn show(
        &self,
        global: &Global,
        judgement: &Judgement,
        output_files: &OutputFiles,
        end: End,
        saved_scenario: Option<&Path>,
    ) -> Result<(), Failure> {
        let mut verdict = Verdict::new(judgement, output_files, end);
        verdict.saved_scenario = saved_scenario;
        match global.output {
            Format::Json => {
                let expectations = &judgement.record.checks;
                output::json(&VerifyJson { verdict: verdict.to_json(), expectations })?;
            }
            Format::Name => output::verbatim(judgement.result.verdict.name())?,
            Format::Table => verdict.print_text()?,
        }
        if self.open {
            browser::open_file(&output_files.report).await;
        }
        Ok(())
    }

    async fn select_faults(
        &self,
        global: &Global,
        supervisor: &SupervisorClient,
        status: &ClusterStatus,
    ) -> Result<Selection, Failure> {
        let target = Target {
            algorithm: status.consensus(),
            engine: engine::of_status(status),
            has_liar: supervisor
                .faults()
                .await?
                .iter()
                .any(|it| it.spec.kinds().contains(&FaultKind::Liar)),
            is_protected: !self.yes && cluster_config(status).is_some_and(|it| it.protected),
            consent: Consent::of(&ClusterDirectory::at(&status.directory)?, self.yes),
            keeps_history: cluster_config(status)
                .is_some_and(|it| it.storage.history == Retention::All),
            trusts_clocks: has_lease_reads(status),
            is_own: self.cluster.up && engine::of_status(status).supports(Feature::NodeSettings),
            remote: global.cluster().hosts().map(|hosts| Remote { can_inject: hosts.can_inject() }),
        };
        let selection = target.select(&self.faults)?;
        if let Some(remote) = target.remote {
            if self.faults.iter().any(|name| name == "default" || name == "all") {
                output::note(remote.limit());
            }
            if !selection.kinds.is_empty() && !self.yes {
                let what =
                    "from time to time, the faults will take away the majority of this cluster";
                return Err(Failure::usage(what).next("pass --yes to proceed"));
            }
        }
        Ok(selection)
    }
}

pub fn job(command: Verify) -> Job {
    let may_last = command.yes;
    match command.cluster.up {
        true => Job::new(Needs::NoCluster, command, run).with_own_cluster(),
        false => Job::new(Needs::Session, command, run).also_on_any_etcd().destructive(may_last),
    }
}

async fn run(global: &Global, command: Verify) -> CommandResult {
    // A misspelt name is reported even if there is no cluster.
    Target::default().select(&command.faults).and(command.workload(Algorithm::default()))?;
    let seed = command.seed.unwrap_or_else(|| rand::random::<u32>().into());
    if let Some(config) = command.cluster.config(global)? {
        let nodes = config.nodes;
        let cluster = command.cluster.create(config, seed).await?;
        let runs = output_files::temporary_runs_directory(&Home::from_environment()?);
        let work = async |cluster: &TemporaryCluster, _, interrupt: &mut Interrupt| {
            let start_options = TemporaryCluster::start_options();
            let watchdog = SupervisorWatchdog { directory: &cluster.directory, start_options };
            verify(global, &command, seed, watchdog, &runs, interrupt).await
        };
        return on_new_cluster(cluster, nodes, &mut Interrupt::new()?, work).await;
    }
    if let TrialScope::OwnKeys(access) = global.cluster().trial_scope().await? {
        return own_keys::run(global, &access, command, seed).await;
    }
    let directory = global.cluster().directory()?;
    let running = global.cluster().supervisor().await;
    running.map_err(|failure| failure.next(USE_TEMPORARY_CLUSTER))?;
    let watchdog =
        SupervisorWatchdog { directory: &directory, start_options: StartOptions::default() };
    let runs = output_files::runs_directory(&directory);
    verify(global, &command, seed, watchdog, &runs, &mut Interrupt::new()?).await
}

/// Runs the experiment on the watchdog's cluster. `runs` is the directory for the files of runs.
async fn verify(
    global: &Global,
    command: &Verify,
    seed: u64,
    watchdog: SupervisorWatchdog<'_>,
    runs: &Path,
    interrupt: &mut Interrupt,
) -> CommandResult {
    let directory = watchdog.directory;
    let address = directory.supervisor_address();
    let supervisor = SupervisorClient::connect(&address).await?;
    let status = supervisor.status().await?;
    let algorithm = status.consensus();
    let workload = command.workload(algorithm)?;
    let has_lease_reads = has_lease_reads(&status);
    let mut selection = command.select_faults(global, &supervisor, &status).await?;
    let is_up_to_seed = selection.owns_cluster && command.faults == ["default"];
    if is_up_to_seed {
        selection.leave_out_some(&mut Random::from_seed(seed));
    }
    let can_have_users = is_up_to_seed && algorithm.capabilities().users;
    let has_users =
        command.users || (can_have_users && seed.is_multiple_of(SEEDS_PER_RUN_WITH_USERS));
    if has_users {
        engine::of_status(&status).require(Feature::UserTrials, "--users")?;
    }
    if command.users && !algorithm.capabilities().users {
        return Err(Failure::usage(unsupported("users")));
    }
    tokio::select! {
        ready = start::wait_until_writable(global, &supervisor, READY_TIMEOUT) => ready?,
        () = interrupt.signalled() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
    }
    let (files, history) = command.create_files(runs, seed)?;
    let users = match has_users {
        true => Some(start_users(global, directory, &supervisor.status().await?, seed).await?),
        false => None,
    };
    if has_users && !command.cluster.up {
        let recovery = directory.path().join(LOGIN_FILE);
        output::note(format!("if this command is killed, log in with {}", recovery.display()));
    }
    let login =
        users.as_ref().map_or_else(|| global.login.get(), |users| Ok(Some(users.admin())))?;
    let options = TrialOptions {
        joins: selection.joins(),
        compaction: selection.compaction(),
        covers_every_node: true,
        checks_soundness: selection.owns_cluster && !command.cluster.loses_writes(),
        ..TrialOptions::new(seed, workload, Some(history))
    };
    let fault_options =
        RandomFaultOptions { seed, selection, duration: command.duration, yes: command.yes };
    let observed = async {
        let explain = async |failure| health::explain(global, failure).await;
        let cluster = match RunningCluster::connect(&address, login).await {
            Ok(cluster) => cluster,
            Err(error) => return Err(explain(error).await),
        };
        let guarded = cluster.guard_quota(command.rate).await;
        let quota = guarded.map_err(|full| no_room(full).next(USE_TEMPORARY_CLUSTER))?;
        let trial = match Trial::start(&cluster, TrialOptions { quota, ..options }).await {
            Ok(trial) => trial,
            Err(error) => return Err(explain(error).await),
        };
        let wording = Wording {
            ending: Some("healing the faults and reading every key through every node"),
            has_faults: true,
            ..progress::wording(trial.history_handle(), command.duration)
        };
        let faults = RandomFaults::start(&cluster, fault_options, trial.history_handle()).await?;
        let experiment = Experiment { load: trial, faults, watchdog: Some(watchdog) };
        let terminal =
            Terminal::new(global, wording, Some(&files)).accepting(command.accept.bugs());
        terminal.run(experiment, interrupt).await.map(|observed| (terminal, observed))
    };
    let observed = observed.await;
    // Even after an error, because the users' setup may lock out other clients.
    let user_checks = OptionFuture::from(users.map(UserTrial::finish)).await;
    let (terminal, observed) = observed?;
    let mut record = observed.observations;
    record.checks.extend(user_checks.into_iter().flatten());
    let saved =
        command.save.clone().or(files.directory.as_ref().map(|run| run.join("scenario.toml")));
    saved.iter().try_for_each(|path| scenario_file::save(&record, has_lease_reads, path))?;
    let judgement = terminal.judge(record, command.check_timeout, interrupt).await?;
    // Add the verdict to the cluster's history and metrics. A cluster that is gone has neither.
    if let Ok(supervisor) = SupervisorClient::connect(&address).await
        && let Err(error) = supervisor.judged(&verdict_report(&judgement)).await
    {
        output::warn(format!("cannot add the verdict to the cluster's history: {error}"));
    }
    command.show(global, &judgement, &files, observed.end, saved.as_deref()).await?;
    Ok(judgement.result.verdict.exit_code())
}

async fn start_users(
    global: &Global,
    directory: &ClusterDirectory,
    status: &ClusterStatus,
    seed: u64,
) -> Result<UserTrial, Failure> {
    let operator = global.login.get()?;
    let recovery = directory.path().join(LOGIN_FILE);
    let _progress = Progress::spinner("setting up users");
    UserTrial::start(status, operator, &recovery, seed).await
}

/// Converts the verdict into the form that the supervisor expects. Its violations raise an alert,
/// so it omits the accepted ones.
fn verdict_report(Judgement { record, result, known_bugs, .. }: &Judgement) -> VerdictReport {
    let mut violations = BTreeMap::<String, u64>::new();
    for subject in known_bugs.counted_subjects(&result.subjects) {
        if let judge::SubjectVerdict::Violated(violation) = &subject.verdict {
            *violations.entry(violation.property.name().to_owned()).or_default() += 1;
        }
    }
    let checks = known_bugs.counted_checks(&record.checks);
    let broken = checks.iter().filter(|it| it.held == ExpectationResult::No).count() as u64;
    if broken > 0 {
        violations.insert("expectation".to_owned(), broken);
    }
    VerdictReport {
        verdict: result.verdict.name().to_owned(),
        seed: record.seed,
        operations: record.history().calls().count() as u64,
        violations,
    }
}
