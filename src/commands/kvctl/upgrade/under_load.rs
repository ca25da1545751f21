//! An upgrade as an experiment: its restarts take the place of the faults.

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::{describe, summarize};
use crate::experiment::impact::{ClientImpact, other_violations};
use crate::experiment::no_room;
use crate::experiment::{Terminal, Wording};
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::output_files::{OutputFileArgs, OutputFiles, runs_directory};
use kvraft_cli::failure::Failure;
use kvraft_cli::output;
use kvraft_handle::upgrade::Rollout;
use kvraft_trial::experiment::cluster::RunningCluster;
use kvraft_trial::experiment::{
    Experiment, ExperimentError, FaultLog, Faults, STAGE_LIMIT, TimedMessage,
};
use kvraft_trial::{HistoryHandle, InjectedFault, Trial, TrialOptions, drill};

/// Time for which the clients use each mixture of versions.
const DWELL_TIME: Duration = Duration::from_secs(1);

/// Experience of the clients during an upgrade.
#[derive(Serialize)]
pub struct LoadResult {
    #[serde(flatten)]
    pub impact: ClientImpact,
    history: PathBuf,
    report: PathBuf,
    #[serde(skip)]
    loss: String,
    #[serde(skip)]
    violations: Vec<String>,
}

impl LoadResult {
    pub fn print(&self) -> Result<(), Failure> {
        output::line(format!("writes: {}", self.impact.describe_writes()))?;
        output::line(format!("lost: {}", self.loss))?;
        self.violations.iter().try_for_each(|it| output::line(format!("violated: {it}")))?;
        output::line(format!("history: {}", self.history.display()))?;
        output::line(format!("report: {}", self.report.display()))
    }
}

/// Runs the `rollout` while clients work, and checks their history.
pub async fn run(
    global: &Global,
    rollout: &mut Rollout<'_>,
    files: &OutputFileArgs,
    interrupt: &mut Interrupt,
) -> Result<LoadResult, Failure> {
    let directory = global.cluster().directory()?;
    let seed = rand::random::<u32>().into();
    let files = OutputFiles::choose(files, &runs_directory(&directory), seed)?;
    let mut options = TrialOptions::new(seed, drill::workload(), Some(files.create_history()?));
    let supervisor = directory.supervisor_address();
    let cluster = RunningCluster::connect(&supervisor, global.login.get()?).await?;
    let guarded = cluster.guard_quota(options.workload.rate).await;
    options.quota = guarded.map_err(|full| no_room(full).next("or add --no-load"))?;
    let trial = Trial::start(&cluster, options).await?;
    let clock = trial.history_handle().clone();
    let faults = Restarts { rollout, clock, last: Instant::now(), records: Vec::new() };
    let wording = Wording {
        running: Some(Box::new(Option::unwrap_or_default)),
        ending: Some("reading every key through every member"),
        command: "kvctl cluster upgrade",
        prints_steps: true,
        ..Wording::default()
    };
    let terminal = Terminal::new(global, wording, Some(&files));
    let experiment = Experiment { load: trial, faults, watchdog: None };
    let observed = terminal.run(experiment, interrupt).await?;
    let judgement = terminal.judge(observed.observations, Duration::MAX, interrupt).await?;
    let impact = ClientImpact::of(&judgement);
    let loss = impact.describe_loss(&judgement.record);
    let violations = other_violations(&judgement.record);
    let OutputFiles { history, report, .. } = &files;
    Ok(LoadResult { impact, history: history.clone(), report: report.clone(), loss, violations })
}

struct Restarts<'a, 'g> {
    rollout: &'a mut Rollout<'g>,
    clock: HistoryHandle,
    /// End of the last restart, or the start of the clients.
    last: Instant,
    /// The restarts, for the report.
    records: Vec<InjectedFault>,
}

impl Faults for Restarts<'_, '_> {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        if self.rollout.is_over() || self.last.elapsed() < DWELL_TIME {
            return Ok(Vec::new());
        }
        let begun = self.clock.now();
        let Some(step) = self.rollout.advance().await else { return Ok(Vec::new()) };
        self.last = Instant::now();
        self.records.push(InjectedFault {
            kind: "upgrade".to_owned(),
            kinds: Vec::new(),
            what: describe(step),
            id: None,
            begun,
            ended: self.clock.now(),
            refused: None,
            is_users: false,
        });
        Ok(vec![(self.clock.elapsed(), describe(step))])
    }

    fn is_over(&self) -> bool {
        self.rollout.is_over() && self.last.elapsed() >= DWELL_TIME
    }

    fn stage_limit(&self) -> Duration {
        STAGE_LIMIT + self.rollout.longest_step()
    }

    fn summary(&self) -> Option<String> {
        Some(summarize(self.rollout))
    }

    async fn heal(&mut self) {}

    async fn log(&mut self) -> FaultLog {
        FaultLog { injected: std::mem::take(&mut self.records), ..FaultLog::default() }
    }
}
