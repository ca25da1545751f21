//! Requests to the supervisor for the data on the screen. They run in their own task, so that the
//! screen does not wait for them.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};

use kvraft_chaos::Fault;
use kvraft_chaos::client::ClientFault;
use kvraft_cli::Global;
use kvraft_cli::failure::Failure;
use kvraft_control::{
    ClusterStatus, ControlError, Event, SupervisorClient, Throughput, named_clients,
};
use kvraft_supervisor::launch::{self, StartOptions};

/// Interval between requests.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Delay before the next attempt to reach a supervisor.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of events per request.
const MAX_EVENTS: u32 = 200;

/// Result of a request.
pub enum PollResult {
    Update {
        status: Box<ClusterStatus>,
        faults: Vec<Fault>,
        client_faults: Vec<ClientFault>,
        events: Vec<Event>,
        /// Throughput since the last response. The first response covers the last two minutes.
        moments: Vec<Throughput>,
    },
    /// Reason why there was no response.
    Failed(String),
}

/// Newest data received, so that only newer data is requested.
#[derive(Default)]
struct PollCursor {
    /// Sequence number of the event.
    event: u64,
    /// Unix time in milliseconds.
    sample_millis: u64,
}

/// Sends requests until the receiver is dropped.
pub fn start(global: Global, supervisor: SupervisorClient) -> mpsc::Receiver<PollResult> {
    // The screen takes responses faster than they arrive, so at most one is waiting.
    let (sender, receiver) = mpsc::channel(1);
    tokio::task::spawn_local(async move {
        let mut supervisor = Some(supervisor);
        let mut cursor = PollCursor::default();
        let mut ticker = interval(POLL_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            let result = match poll_once(&global, &mut supervisor, &cursor).await {
                Ok(result) => result,
                Err(why) => {
                    supervisor = None;
                    PollResult::Failed(why)
                }
            };
            if let PollResult::Update { events, moments, .. } = &result {
                cursor.event = events.last().map_or(cursor.event, |event| event.sequence);
                cursor.sample_millis =
                    moments.last().map_or(cursor.sample_millis, |sample| sample.at_millis);
            }
            if sender.send(result).await.is_err() {
                return;
            }
            if supervisor.is_none() {
                sleep(RETRY_DELAY).await;
            }
        }
    });
    receiver
}

async fn poll_once(
    global: &Global,
    supervisor: &mut Option<SupervisorClient>,
    last: &PollCursor,
) -> Result<PollResult, String> {
    let found = match supervisor.take() {
        Some(found) => found,
        // Like any other command, this starts a new supervisor if the old one died.
        None => reconnect(global).await.map_err(|failure| failure.message)?,
    };
    let result = fetch(supervisor.insert(found), last).await;
    result.map_err(|error| error.to_string())
}

async fn reconnect(global: &Global) -> Result<SupervisorClient, Failure> {
    let directory = global.cluster().directory()?;
    let found = launch::connect_or_adopt(&directory, &StartOptions::default()).await;
    found.map(|(supervisor, _)| supervisor).map_err(Failure::from)
}

async fn fetch(
    supervisor: &SupervisorClient,
    last: &PollCursor,
) -> Result<PollResult, ControlError> {
    let status = Box::new(supervisor.status().await?);
    let faults = supervisor.faults().await?;
    let mut client_faults = named_clients::status(supervisor).await?.client_faults;
    client_faults.retain(|fault| fault.ended_millis.is_none());
    let events = supervisor.events(last.event, MAX_EVENTS, Duration::ZERO).await?;
    let moments = supervisor.throughput(last.sample_millis).await?;
    Ok(PollResult::Update { status, faults, client_faults, events, moments })
}
