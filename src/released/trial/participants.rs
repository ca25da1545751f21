//! The parts of a trial that write to a history of the released shape.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::history::HistoryHandle;
use super::nemesis::plan::NemesisPlan;
use super::operations::KeyPool;
use super::recording::InjectedFault;
use super::workload::Workload;
use crate::scenario::{Scenario, Timeline};
use kvraft_checker::History;
use kvraft_config::Address;
use kvraft_control::ControlError;
use kvraft_sim::released_scenario::to_current;
use kvraft_trial::connector::Connector;
use kvraft_trial::credentials::ClientCredentials;
use kvraft_trial::disruptions::Disruptions;
use kvraft_trial::final_checks::{self, FinalChecks};
use kvraft_trial::generator::KeyPrefixes;
use kvraft_trial::kubernetes::Compaction;
use kvraft_trial::load_generator::LoadOptions;
use kvraft_trial::scenario_runner::TimedMessage;
use kvraft_trial::watchers::{self, Aim, WatchObservations};
use kvraft_trial::{Leadership, NodeEndpoints, TrialCheck};
use kvraft_types::Revision;

/// Interval at which a [`LiveScenarioRunner`] should be polled.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Running clients. If this value is dropped, they are aborted.
pub struct LoadGenerator(kvraft_trial::LoadGenerator);

/// Remains of the load after the clients have ended.
pub struct StoppedLoad {
    /// Prefix of all keys.
    pub prefix: String,
    /// True if the clients may have left leases.
    pub has_leases: bool,
    /// First unused lane of the history.
    pub lane: u64,
    pub onlookers: Option<Watchers>,
}

impl LoadGenerator {
    pub fn start(
        workload: &Workload,
        seed: u64,
        prefix: &str,
        nodes: &[NodeEndpoints],
        history_handle: &HistoryHandle,
    ) -> LoadGenerator {
        LoadGenerator::start_with(workload, seed, prefix, nodes, history_handle, Default::default())
    }

    pub fn start_with(
        workload: &Workload,
        seed: u64,
        prefix: &str,
        nodes: &[NodeEndpoints],
        history_handle: &HistoryHandle,
        credentials: ClientCredentials,
    ) -> LoadGenerator {
        let options = LoadOptions {
            workload: &workload.to_current(),
            seed,
            prefixes: KeyPrefixes::of(prefix),
            nodes,
            connector: Connector::new(credentials),
            compaction: Compaction::Never,
            has_readers: false,
            room: None,
        };
        LoadGenerator(kvraft_trial::LoadGenerator::start(options, &history_handle.0))
    }

    pub fn lanes(workload: &Workload, nodes: &[NodeEndpoints]) -> (u64, u64) {
        kvraft_trial::LoadGenerator::lanes(&workload.to_current(), nodes)
    }

    pub async fn stop(self) -> StoppedLoad {
        let stopped = self.0.stop().await;
        StoppedLoad {
            prefix: stopped.prefix,
            has_leases: stopped.has_leases,
            lane: stopped.lane,
            onlookers: stopped.watchers.map(|watchers| Watchers(Some(watchers))),
        }
    }
}

/// All watch clients. If this value is dropped, they are aborted.
pub struct Watchers(Option<watchers::Watchers>);

impl Watchers {
    pub fn lanes(nodes: &[NodeEndpoints]) -> u64 {
        watchers::Watchers::lanes(nodes)
    }

    pub fn start(
        seed: u64,
        prefix: &str,
        keys: &Rc<RefCell<KeyPool>>,
        nodes: &[NodeEndpoints],
        lane: u64,
        history_handle: &HistoryHandle,
    ) -> Watchers {
        let keys = Rc::clone(keys);
        let aim: Aim = Rc::new(move |random| keys.borrow().aim(random));
        let connector = Connector::new(ClientCredentials::default());
        let history = &history_handle.0;
        Watchers(Some(watchers::Watchers::start(
            seed, prefix, &aim, nodes, lane, history, &connector,
        )))
    }

    pub async fn finish(
        mut self,
        last: Result<Revision, String>,
    ) -> (WatchObservations, TrialCheck) {
        self.0.take().expect("only this method takes the watchers").finish(last).await
    }
}

/// Observer of the leaders and of the disruptions of the nodes.
pub struct LeaderMonitor(kvraft_trial::LeaderMonitor);

impl LeaderMonitor {
    pub fn start(supervisor: &Address, history_handle: &HistoryHandle) -> LeaderMonitor {
        LeaderMonitor(kvraft_trial::LeaderMonitor::start(supervisor, &history_handle.0))
    }

    pub fn seen(&self) -> Vec<Leadership> {
        self.0.seen()
    }

    pub fn disruptions(&self) -> Disruptions {
        self.0.disruptions()
    }

    pub fn one_leader_a_term(&self) -> TrialCheck {
        self.0.one_leader_a_term()
    }
}

/// Injects faults until it is stopped. If it is dropped, it begins no more faults.
pub struct Nemesis(kvraft_trial::Nemesis);

impl Nemesis {
    pub fn start(
        plan: NemesisPlan,
        supervisor: &Address,
        by: String,
        yes: bool,
        history_handle: &HistoryHandle,
    ) -> Nemesis {
        let history = &history_handle.0;
        Nemesis(kvraft_trial::Nemesis::start(
            plan.0,
            supervisor,
            by,
            yes,
            history,
            Default::default(),
        ))
    }

    pub fn injected_faults(&self) -> Vec<InjectedFault> {
        self.0.injected_faults().into_iter().map(InjectedFault::from_current).collect()
    }

    pub fn in_force(&self) -> (usize, Vec<String>) {
        self.0.in_force()
    }

    pub async fn stop(&mut self) -> Result<(), ControlError> {
        self.0.stop().await
    }
}

/// Scenario in progress. Must run on a `LocalSet`.
pub struct LiveScenarioRunner(kvraft_trial::LiveScenarioRunner);

impl LiveScenarioRunner {
    pub async fn start(
        scenario: &Arc<Scenario>,
        supervisor: &Address,
        yes: bool,
        history_handle: &HistoryHandle,
    ) -> Result<LiveScenarioRunner, ControlError> {
        let scenario = Arc::new(to_current(scenario));
        let history = &history_handle.0;
        let runner =
            kvraft_trial::LiveScenarioRunner::start(&scenario, supervisor, yes, None, history);
        Ok(LiveScenarioRunner(runner.await?))
    }

    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    pub fn is_over(&self) -> bool {
        self.0.is_over()
    }

    pub async fn poll(&mut self) -> Vec<TimedMessage> {
        self.0.poll().await
    }

    pub async fn end(&mut self) -> Result<Vec<String>, ControlError> {
        self.0.end().await
    }

    pub fn injected_faults(&self) -> Vec<InjectedFault> {
        self.0.injected_faults().into_iter().map(InjectedFault::from_current).collect()
    }

    pub fn timeline(self, history: &History) -> (Timeline, Option<(usize, String)>) {
        let (timeline, never_began) = self.0.timeline(history);
        (Timeline::from_current(timeline), never_began)
    }
}

/// Performs the final checks, after the last fault has ended.
pub async fn run_final_checks(
    supervisor: &Address,
    known: &[NodeEndpoints],
    load: LoadGenerator,
    history_handle: &HistoryHandle,
    monitor: &LeaderMonitor,
) -> FinalChecks {
    final_checks::run_final_checks(supervisor, known, load.0, &history_handle.0, &monitor.0, None)
        .await
        .0
}

// The released types implement `Drop`. The values inside them do the work.

impl Drop for Watchers {
    fn drop(&mut self) {}
}

impl Drop for LeaderMonitor {
    fn drop(&mut self) {}
}

impl Drop for Nemesis {
    fn drop(&mut self) {}
}

#[doc(hidden)]
impl Nemesis {
    #[deprecated(note = "renamed to `injected_faults`")]
    pub fn injuries(&self) -> Vec<InjectedFault> {
        self.injected_faults()
    }
}

#[doc(hidden)]
impl LiveScenarioRunner {
    #[deprecated(note = "renamed to `poll`")]
    pub async fn glance(&mut self) -> Vec<TimedMessage> {
        self.poll().await
    }

    #[deprecated(note = "renamed to `injected_faults`")]
    pub fn injuries(&self) -> Vec<InjectedFault> {
        self.injected_faults()
    }
}

#[doc(hidden)]
impl LeaderMonitor {
    #[deprecated(note = "renamed to `disruptions`")]
    pub fn casualties(&self) -> Disruptions {
        self.disruptions()
    }
}
