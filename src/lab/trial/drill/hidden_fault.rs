//! The fault of a drill, and the operator's actions since it began.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::exercise::Exercise;
use super::operator_actions::{OperatorAction, action_from_event};
use kvraft_chaos::{Fault, FaultId, Injection, NodeSelector};
use kvraft_config::Address;
use kvraft_control::{ControlError, Event, EventKind, State, SupervisorClient};
use kvraft_failure::Failure;
use kvraft_types::{NodeId, Random};

/// Owner of the drill's faults.
pub(super) const FAULT_OWNER: &str = "a drill";
/// Time limit for a supervisor to respond.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Fault that no status shows.
pub(super) struct HiddenFault {
    pub fault: Fault,
    pub begun: Instant,
    pub actions: Vec<OperatorAction>,
    exercise: &'static Exercise,
    address: Address,
    /// Connection to the supervisor. `None` after it failed to respond.
    supervisor: Option<SupervisorClient>,
    /// Sequence number of the last event processed.
    last_sequence: u64,
}

impl HiddenFault {
    /// Injects the fault of `exercise`, which ends by itself after `duration`.
    pub async fn inject(
        address: &Address,
        exercise: &'static Exercise,
        duration: Duration,
        yes: bool,
        random: &mut Random,
    ) -> Result<HiddenFault, Failure> {
        let ask = async |it: &SupervisorClient| Ok((it.status().await?, last_event(it).await?));
        let (supervisor, (status, before)) = request_with_retries(address, ask).await?;
        let nodes = status.nodes.iter().filter(|node| node.state == State::Running);
        let followers: Vec<NodeId> =
            nodes.map(|node| node.node).filter(|node| Some(*node) != status.leader).collect();
        if followers.len() < 2 {
            let why = "a drill needs a leader and at least two followers";
            return Err(Failure::failed(why));
        }
        let follower = followers[random.below(followers.len() as u64) as usize];
        let mut injection =
            Injection::new((exercise.spec)(NodeSelector::Node(follower)), FAULT_OWNER);
        injection.duration_millis = Some(duration.as_millis() as u64);
        injection.blind = true;
        let (supervisor, fault) = match supervisor.inject(&injection, yes).await {
            Ok(injected) => (supervisor, injected.fault),
            // The fault may have begun, because the supervisor records a fault before it acts.
            Err(ControlError::Broken { .. } | ControlError::Timeout { .. }) => {
                let ask = async |it: &SupervisorClient| find_unconfirmed_fault(it, before).await;
                let (supervisor, fault) = request_with_retries(address, ask).await?;
                let why = || "the supervisor exited before the fault began".to_owned();
                (supervisor, fault.ok_or_else(|| Failure::failed(why()))?)
            }
            Err(error) => return Err(error.into()),
        };
        let begun = Instant::now();
        let last_sequence = match fault_start_sequence(&supervisor, before, fault.id).await {
            Ok(sequence) => sequence,
            // The fault is active from here on, so the drill continues even if its supervisor has
            // exited.
            Err(_) => {
                let ask =
                    async |it: &SupervisorClient| fault_start_sequence(it, before, fault.id).await;
                request_with_retries(address, ask).await?.1
            }
        };
        Ok(HiddenFault {
            fault,
            begun,
            actions: Vec::new(),
            exercise,
            address: address.clone(),
            supervisor: Some(supervisor),
            last_sequence,
        })
    }

    /// Records the operator's actions since the last call. Returns true if the fault is repaired.
    /// After an error, the next call connects again, because the operator may have started another
    /// supervisor.
    pub async fn poll(&mut self) -> Result<bool, ControlError> {
        let supervisor = match self.supervisor.take() {
            Some(supervisor) => supervisor,
            None => SupervisorClient::connect(&self.address).await?,
        };
        let is_over = supervisor.faults().await?.iter().all(|it| it.id != self.fault.id);
        let is_repaired = is_over && supervisor.status().await?.ready;
        let events = supervisor.events(self.last_sequence, 1000, Duration::ZERO).await?;
        self.supervisor = Some(supervisor);
        for event in &events {
            self.last_sequence = self.last_sequence.max(event.sequence);
            self.actions.extend(action_from_event(event, &self.fault, self.exercise.remedy));
        }
        Ok(is_repaired)
    }
}

/// Sends a request to the current supervisor, again and again until one responds or the time limit
/// is reached.
async fn request_with_retries<T>(
    address: &Address,
    ask: impl AsyncFn(&SupervisorClient) -> Result<T, ControlError>,
) -> Result<(SupervisorClient, T), ControlError> {
    let end = Instant::now() + TIMEOUT;
    let once = async || {
        let supervisor = SupervisorClient::connect(address).await?;
        let answer = ask(&supervisor).await?;
        Ok((supervisor, answer))
    };
    loop {
        match once().await {
            Err(_) if Instant::now() < end => sleep(RETRY_DELAY).await,
            done => return done,
        }
    }
}

/// Returns the drill's fault if it began although its injection was not confirmed. The fault may
/// have ended since.
async fn find_unconfirmed_fault(
    supervisor: &SupervisorClient,
    before: u64,
) -> Result<Option<Fault>, ControlError> {
    let active = supervisor.faults().await?;
    let ended = supervisor.events(before, 1000, Duration::ZERO).await?.into_iter();
    let ended =
        ended.filter(|event| event.kind == EventKind::FaultEnded).filter_map(|event| event.fault);
    Ok(active.into_iter().chain(ended.map(|fault| *fault)).find(|fault| fault.by == FAULT_OWNER))
}

/// Returns the sequence number of the event that reports the start of a fault. The events up to
/// there result from the fault and not from the operator.
async fn fault_start_sequence(
    supervisor: &SupervisorClient,
    before: u64,
    id: FaultId,
) -> Result<u64, ControlError> {
    let events = supervisor.events(before, 1000, Duration::ZERO).await?;
    let is_it = |event: &&Event| {
        event.kind == EventKind::FaultBegan
            && event.fault.as_ref().is_some_and(|fault| fault.id == id)
    };
    Ok(events.iter().find(is_it).map_or(before, |event| event.sequence))
}

async fn last_event(supervisor: &SupervisorClient) -> Result<u64, ControlError> {
    let mut last = 0;
    loop {
        let events = supervisor.events(last, 1000, Duration::ZERO).await?;
        match events.last() {
            Some(event) => last = event.sequence,
            None => return Ok(last),
        }
    }
}
