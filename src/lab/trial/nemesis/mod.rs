//! Nemesis: injects random faults through the supervisor, one round after another.
//!
//! The nodes end each fault by themselves when its time is over. If this process is killed, its
//! faults are gone a few seconds later. [`Nemesis::stop`] ends the active faults at once, but only
//! those that this nemesis began. It also removes a voter that the nemesis has added, which does
//! not leave by itself.

pub mod admin_faults;
mod aim;
mod extra_voter;
pub mod fault_kinds;
mod forced_snapshots;
mod pace;
pub mod plan;
pub mod random_faults;
mod sequences;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use self::extra_voter::ExtraVoter;
use self::pace::Pace;
use self::plan::{NemesisPlan, PlannedFault};
use super::credentials::ClientCredentials;
use super::history_handle::{ClockFaultGuard, HistoryHandle};
use super::injected_fault::InjectedFault;
use super::leader_monitor::Leadership;
use super::replay_steps::TimedRequest;
use kvraft_chaos::catalog::Symptom;
use kvraft_chaos::{Fault, FaultId, Injection};
use kvraft_config::Address;
use kvraft_control::{ControlError, SupervisorClient};
use kvraft_scenario::action::AdminStep;

/// Time for which a refused fault is retried. For example, a fault that targets the leader is
/// refused while there is none.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Number of sequences before the first random round.
const OPENING_SEQUENCES: usize = 3;
/// Number of sequences before each later round. A minute then has time for all of them.
const SEQUENCES_PER_ROUND: usize = 2;

/// Injects faults until it is stopped. If it is dropped, it begins no more faults.
pub struct Nemesis {
    shared: Rc<Shared>,
    stop: watch::Sender<bool>,
    /// `None` after the nemesis was stopped.
    task: Option<JoinHandle<()>>,
}

struct Shared {
    supervisor: Address,
    by: String,
    yes: bool,
    pace: Pace,
    credentials: ClientCredentials,
    /// Voter that may have been added and is not yet removed.
    extra_voter: Cell<Option<ExtraVoter>>,
    history_handle: HistoryHandle,
    stopped: watch::Receiver<bool>,
    injected: RefCell<Vec<InjectedFault>>,
    requests: RefCell<Vec<TimedRequest>>,
    /// Leaders that sequences have waited for. Some lead too briefly for the monitor to see them.
    leaders: RefCell<Vec<Leadership>>,
    /// Clock faults that are still active when the nemesis stops.
    clock_faults: RefCell<Vec<ClockFaultGuard>>,
}

impl Nemesis {
    /// Starts the nemesis. Every status shows `by` as the owner of the faults. With `yes`, faults
    /// are allowed even on a protected cluster. `credentials` are for compaction and
    /// defragmentation. Must run on a `LocalSet`.
    pub fn start(
        plan: NemesisPlan,
        supervisor: &Address,
        by: String,
        yes: bool,
        history_handle: &HistoryHandle,
        credentials: ClientCredentials,
    ) -> Nemesis {
        let (stop, stopped) = watch::channel(false);
        let shared = Rc::new(Shared {
            supervisor: supervisor.clone(),
            by,
            yes,
            pace: plan.pace,
            credentials,
            extra_voter: Cell::default(),
            history_handle: history_handle.clone(),
            stopped,
            injected: RefCell::default(),
            requests: RefCell::default(),
            leaders: RefCell::default(),
            clock_faults: RefCell::default(),
        });
        let task = Some(tokio::task::spawn_local(shared.clone().run(plan)));
        Nemesis { shared, stop, task }
    }

    /// Returns all faults so far, including refused ones.
    pub fn injected_faults(&self) -> Vec<InjectedFault> {
        self.shared.injected.borrow().clone()
    }

    /// Returns the number of faults injected so far, and descriptions of the active ones.
    pub fn in_force(&self) -> (usize, Vec<String>) {
        let now = self.shared.history_handle.now();
        let injected = self.shared.injected.borrow();
        let done = injected.iter().filter(|injected_fault| injected_fault.refused.is_none());
        let now = done.clone().filter(|injected_fault| injected_fault.ended > now);
        (done.count(), now.map(|injected_fault| injected_fault.what.clone()).collect())
    }

    /// Stops injecting faults, and ends the active ones. If that fails, they end by themselves.
    pub async fn stop(&mut self) -> Result<(), ControlError> {
        self.stop.send_replace(true);
        // A request in flight must finish first. Otherwise, it might take effect after the faults
        // were ended.
        if let Some(task) = self.task.take() {
            let _ = task.await;
        }
        self.shared.heal_except(&[]).await?;
        self.shared.clock_faults.borrow_mut().clear();
        self.shared.remove_extra_voter(|| false).await
    }
}

impl Drop for Nemesis {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Shared {
    async fn run(self: Rc<Self>, mut plan: NemesisPlan) {
        let mut sequences = plan.sequences().peekable();
        let mut due_sequences = OPENING_SEQUENCES;
        while let Some((round, admin_faults)) = plan.next_with_admin() {
            for _ in 0..std::mem::replace(&mut due_sequences, SEQUENCES_PER_ROUND) {
                if let Some(sequence) = sequences.peek()
                    && self.run_sequence(sequence).await
                {
                    sequences.next();
                }
            }
            if !self.sleep(round.calm).await {
                return;
            }
            tokio::join!(
                join_all(round.faults.iter().map(|planned| self.run_fault(planned))),
                join_all(admin_faults.iter().map(|planned| self.run_admin_fault(planned))),
            );
        }
    }

    /// Records a request for the scenario of the run.
    fn note(&self, request: AdminStep) {
        self.requests.borrow_mut().push((self.history_handle.now(), request));
    }

    async fn heal_except(&self, kept: &[FaultId]) -> Result<(), ControlError> {
        heal(&self.supervisor, |fault| fault.by == self.by && !kept.contains(&fault.id)).await?;
        let now = self.history_handle.now();
        for record in &mut *self.injected.borrow_mut() {
            if record.id.is_none_or(|id| !kept.contains(&id)) {
                record.ended = record.ended.min(now.max(record.begun));
            }
        }
        Ok(())
    }

    /// Returns false if it is time to stop.
    async fn sleep(&self, time: Duration) -> bool {
        let mut stopped = self.stopped.clone();
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => false,
            () = sleep(time) => true,
        }
    }

    /// Injects one fault and waits for its end.
    async fn run_fault(&self, planned: &PlannedFault) {
        if !self.sleep(planned.after).await {
            return;
        }
        let end = Instant::now() + self.pace.timeout(RETRY_TIMEOUT);
        let shortens_leases = planned.spec.lets_clients_see(Symptom::ShortLeases);
        let clock_guard = shortens_leases.then(|| self.history_handle.begin_clock_fault());
        let injected_fault = loop {
            match self.inject(planned).await {
                Ok(fault) => break self.injected_fault(planned, &fault),
                Err(ControlError::Refused(_)) if Instant::now() < end => {
                    if !self.sleep(RETRY_DELAY).await {
                        return;
                    }
                }
                Err(error) => break self.refused(planned, error),
            }
        };
        let left =
            Duration::from_nanos(injected_fault.ended.saturating_sub(self.history_handle.now()));
        // If the response was lost, the fault may be active all the same.
        let is_unconfirmed = injected_fault.id.is_none();
        self.injected.borrow_mut().push(injected_fault);
        if !self.sleep(left).await || is_unconfirmed {
            // The clock fault counts as active until all faults are healed.
            self.clock_faults.borrow_mut().extend(clock_guard);
        }
    }

    fn injected_fault(&self, planned: &PlannedFault, fault: &Fault) -> InjectedFault {
        let trial_nanos =
            |unix: u64| unix.saturating_sub(self.history_handle.began_on_calendar()) * 1_000_000;
        let ends = planned.lasts.as_millis() as u64 + fault.since_millis;
        InjectedFault {
            kind: planned.kind.to_owned(),
            kinds: planned.spec.kinds(),
            what: fault.to_string(),
            id: Some(fault.id),
            begun: trial_nanos(fault.since_millis),
            ended: trial_nanos(fault.until_millis.unwrap_or(ends)),
            refused: None,
            is_users: false,
        }
    }

    fn refused(&self, planned: &PlannedFault, error: ControlError) -> InjectedFault {
        let now = self.history_handle.now();
        InjectedFault {
            kind: planned.kind.to_owned(),
            kinds: planned.spec.kinds(),
            what: planned.spec.to_string(),
            id: None,
            begun: now,
            ended: now,
            refused: Some(error.to_string()),
            is_users: false,
        }
    }

    /// Connects again each time, because the supervisor may have restarted meanwhile.
    async fn inject(&self, planned: &PlannedFault) -> Result<Fault, ControlError> {
        let supervisor = SupervisorClient::connect(&self.supervisor).await?;
        let mut injection = Injection::new(planned.spec.clone(), self.by.clone());
        injection.duration_millis = Some(planned.lasts.as_millis() as u64);
        Ok(supervisor.inject(&injection, self.yes).await?.fault)
    }
}

/// Ends all active faults of this owner, including those whose response was lost.
pub async fn heal_all_of(supervisor: &Address, by: &str) -> Result<(), ControlError> {
    heal(supervisor, |fault| fault.by == by).await
}

/// Ends the faults at once, so that no node starts under one of them.
async fn heal(supervisor: &Address, is_meant: impl Fn(&Fault) -> bool) -> Result<(), ControlError> {
    let supervisor = SupervisorClient::connect(supervisor).await?;
    let mut refused = Vec::new();
    loop {
        let faults = supervisor.faults().await?;
        let ids = Vec::from_iter(faults.iter().filter(|it| is_meant(it)).map(|it| it.id));
        if ids.is_empty() {
            return Ok(());
        }
        match supervisor.heal(&ids).await {
            // One of the faults has ended by itself meanwhile.
            Err(ControlError::Refused(_)) if ids != refused => refused = ids,
            healed => return healed.map(drop),
        }
    }
}
