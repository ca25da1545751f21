//! Requests to the supervisor for the data on the screen. They run in their own task, so that the
//! screen does not wait for them.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};

use kvraft_chaos::Fault;
use kvraft_chaos::client::ClientFault;
use kvraft_cli::Global;
use kvraft_cli::failure::Failure;
use kvraft_control::{ClusterStatus, Event, SupervisorClient, Throughput, named_clients};
use kvraft_supervisor::launch::{self, StartOptions};

/// Interval between requests.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Delay before the next attempt to reach a supervisor.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of events per request.
const MAX_EVENTS: u32 = 200;

/// Response of the supervisor.
pub struct Update {
    pub status: ClusterStatus,
    pub faults: Vec<Fault>,
    pub client_faults: Vec<ClientFault>,
    pub events: Vec<Event>,
    /// Throughput since the last response. The first response covers the last two minutes.
    pub moments: Vec<Throughput>,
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
pub fn start(
    global: Global,
    supervisor: SupervisorClient,
) -> mpsc::Receiver<Result<Update, Failure>> {
    // The screen takes responses faster than they arrive, so at most one is waiting.
    let (sender, receiver) = mpsc::channel(1);
    tokio::task::spawn_local(async move {
        let mut supervisor = Some(supervisor);
        let mut cursor = PollCursor::default();
        let mut ticker = interval(POLL_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            let result = poll_once(&global, &mut supervisor, &cursor).await;
            if let Ok(Update { events, moments, .. }) = &result {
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

/// Leaves the connection in `supervisor` only if it has answered.
async fn poll_once(
    global: &Global,
    supervisor: &mut Option<SupervisorClient>,
    last: &PollCursor,
) -> Result<Update, Failure> {
    let found = match supervisor.take() {
        Some(found) => found,
        // Like any other command, this starts a new supervisor if the old one died.
        None => {
            let directory = global.cluster().directory()?;
            launch::connect_or_adopt(&directory, &StartOptions::default()).await?.0
        }
    };
    let status = found.status().await?;
    let faults = found.faults().await?;
    let mut client_faults = named_clients::status(&found).await?.client_faults;
    client_faults.retain(|fault| fault.ended_millis.is_none());
    let events = found.events(last.event, MAX_EVENTS, Duration::ZERO).await?;
    let moments = found.throughput(last.sample_millis).await?;
    *supervisor = Some(found);
    Ok(Update { status, faults, client_faults, events, moments })
}
