//! The client of one node. It writes its key and reads it back, through that node only.

use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::Serialize;

use super::{PREFIX, PageTraffic};
use crate::console::data::{Failure, failure};
use crate::console::node_client;
use crate::store_client::StoreClient;
use kvraft_client::{ClientError, Consistency, Query};
use kvraft_kv::auth::AuthError;
use kvraft_types::NodeId;

/// Pause between two rounds. Five rounds a second move the charts, and cost a node little.
const PAUSE_MILLIS: u64 = 200;

/// Time after which a round counts as slow. A node without a quorum refuses only after seconds.
const SLOW_MILLIS: u64 = 700;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub(super) enum ClientState {
    /// The first round, or the one after a success, has no result yet.
    #[default]
    Waiting,
    Succeeding,
    Failing {
        reason: String,
    },
}

#[derive(Default)]
pub(super) struct Progress {
    /// Result of the last round.
    last: ClientState,
    /// Time at which the current round becomes slow.
    slow_at: Option<Instant>,
}

impl Progress {
    pub(super) fn state(&self) -> ClientState {
        let is_slow = self.slow_at.is_some_and(|at| at <= Instant::now());
        match self.last {
            ClientState::Succeeding if is_slow => ClientState::Waiting,
            _ => self.last.clone(),
        }
    }
}

/// Refusal of the user, which no later round can change.
#[derive(Serialize)]
pub(super) struct Denial {
    reason: String,
}

enum RoundError {
    Failed(String),
    Denied(Denial),
}

/// Runs rounds until `node` is no longer a member.
pub(super) async fn run(page: &PageTraffic, node: NodeId) -> Result<(), Denial> {
    let slow = page.supervisor.config().timings.slow;
    let update = |change: &dyn Fn(&mut Progress)| {
        page.clients.borrow_mut().get_mut(&node).map(change).is_some()
    };
    let mut connection = None;
    for number in 1_u64.. {
        let slow_at = Instant::now() + Duration::from_millis(slow.stretch(SLOW_MILLIS));
        if !update(&|it| it.slow_at = Some(slow_at)) {
            break;
        }
        // After a failure the node may have another address, so the next round connects again.
        let last = match round(page, node, connection.take(), number).await {
            Ok(client) => {
                connection = Some(client);
                ClientState::Succeeding
            }
            Err(RoundError::Failed(reason)) => ClientState::Failing { reason },
            Err(RoundError::Denied(denial)) => return Err(denial),
        };
        update(&|it| *it = Progress { last: last.clone(), slow_at: None });
        tokio::time::sleep(Duration::from_millis(slow.stretch(PAUSE_MILLIS))).await;
    }
    Ok(())
}

async fn round(
    page: &PageTraffic,
    node: NodeId,
    connection: Option<StoreClient>,
    number: u64,
) -> Result<StoreClient, RoundError> {
    let client = match connection {
        Some(client) => client,
        None => node_client::connect(&*page.supervisor, node, page.login.clone())
            .await
            .map_err(|error| RoundError::Failed(error.to_string()))?,
    };
    let key = Bytes::from(format!("{PREFIX}{node}"));
    let explain = |error| RoundError::of(error, page.login.is_some());
    write(page, node, client.put(key.clone(), number.to_string().into())).await.map_err(explain)?;
    client.query(&Query::Get { key }, Consistency::Linearizable).await.map_err(explain)?;
    Ok(client)
}

/// Awaits `put`, and records what the removal must know about it.
async fn write(
    page: &PageTraffic,
    node: NodeId,
    put: impl Future<Output = Result<(), ClientError>>,
) -> Result<(), ClientError> {
    let unanswered = &page.supervisor.traffic().unanswered;
    // The traffic may end while the write is under way.
    let was_answered = unanswered.borrow_mut().insert(node);
    let result = put.await;
    let is_answered = match result {
        Ok(()) => true,
        Err(ClientError::Unknown(_)) => false,
        Err(_) => was_answered,
    };
    if is_answered {
        unanswered.borrow_mut().remove(&node);
    }
    page.has_written.update(|has| has || result.is_ok());
    result
}

impl RoundError {
    fn of(error: ClientError, has_login: bool) -> RoundError {
        if error.auth_error() == Some(AuthError::PermissionDenied) {
            let reason = format!("this user may not write and read the keys under `{PREFIX}`");
            return RoundError::Denied(Denial { reason });
        }
        match failure(error, has_login) {
            Failure::Refused { reason, needs_login: true } => RoundError::Denied(Denial { reason }),
            Failure::Refused { reason, .. } | Failure::Unknown { reason } => {
                RoundError::Failed(reason)
            }
        }
    }
}
