//! Actions that the page can request. They use the same code and safety checks as the command line.

use std::rc::Rc;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Backend;
use super::response::{RefusalBody, error_response, json};
use kvraft_chaos::{Fault, FaultId, Healed, Injection};
use kvraft_control::{Action, ControlRefusal, HealResult, State};
use kvraft_host::observe::RouteBody;
use kvraft_types::NodeId;

/// Maximum size of a request's body.
const MAX_BODY: usize = 16 << 10;

/// Name that `chaos status` shows as the origin of a fault from the console.
const BY: &str = "console";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActRequest {
    node: NodeId,
    action: Action,
    #[serde(default)]
    yes: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InjectRequest {
    injection: Injection,
    #[serde(default)]
    yes: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealRequest {
    faults: Vec<FaultId>,
}

#[derive(Serialize)]
struct ActResponse {
    node: NodeId,
}

#[derive(Serialize)]
struct InjectResponse {
    fault: WithText<Fault>,
    warning: Option<String>,
    unheard: Vec<NodeId>,
}

#[derive(Serialize)]
struct HealResponse {
    healed: Vec<WithText<Healed>>,
    unheard: Vec<NodeId>,
    /// Nodes that an operator had paused.
    resumed: Vec<NodeId>,
}

/// Value together with its text form.
#[derive(Serialize)]
pub(super) struct WithText<T> {
    #[serde(flatten)]
    what: T,
    text: String,
}

impl<T: std::fmt::Display> From<T> for WithText<T> {
    fn from(what: T) -> WithText<T> {
        WithText { text: what.to_string(), what }
    }
}

/// Parses the body of a request, or returns the response for an invalid one.
pub async fn read_body<T: DeserializeOwned>(
    request: Request<Incoming>,
) -> Result<T, Response<RouteBody>> {
    let body = Limited::new(request.into_body(), MAX_BODY).collect().await;
    let bytes: Bytes = match body {
        Ok(body) => body.to_bytes(),
        Err(error) => return Err(error_response(StatusCode::BAD_REQUEST, &error.to_string())),
    };
    serde_json::from_slice(&bytes).map_err(|error| {
        error_response(StatusCode::BAD_REQUEST, &format!("invalid request: {error}"))
    })
}

/// Returns the response for a result or a refusal.
fn respond(done: Result<impl Serialize, ControlRefusal>) -> Response<RouteBody> {
    match done {
        Ok(done) => json(StatusCode::OK, &done),
        Err(why) => {
            let refusal = RefusalBody { refused: &why.to_string(), may_insist: why.can_override() };
            json(StatusCode::CONFLICT, &refusal)
        }
    }
}

/// Runs an action in its own task, so that it continues even if the page is closed.
async fn run_detached<T: 'static>(
    task: impl Future<Output = Result<T, ControlRefusal>> + 'static,
) -> Result<T, ControlRefusal> {
    let done = tokio::task::spawn_local(task).await;
    done.unwrap_or_else(|error| Err(error.to_string().into()))
}

pub async fn act(supervisor: Rc<dyn Backend>, request: ActRequest) -> Response<RouteBody> {
    let task = async move { supervisor.act(request.node, request.action, request.yes).await };
    respond(run_detached(task).await.map(|node| ActResponse { node }))
}

pub async fn inject(supervisor: Rc<dyn Backend>, request: InjectRequest) -> Response<RouteBody> {
    let InjectRequest { mut injection, yes } = request;
    injection.by = BY.to_owned();
    let begun = run_detached(async move { supervisor.inject(injection, yes).await }).await;
    respond(begun.map(|begun| InjectResponse {
        fault: begun.fault.shown().into(),
        warning: begun.warning,
        unheard: begun.unheard,
    }))
}

pub async fn heal(supervisor: Rc<dyn Backend>, request: HealRequest) -> Response<RouteBody> {
    let HealRequest { faults } = request;
    let healed = run_detached(async move {
        let HealResult { healed, unheard, mut resumed, .. } =
            supervisor.heal(faults.clone()).await?;
        for node in supervisor.status().nodes {
            if faults.is_empty() && node.state == State::Paused {
                resumed.push(supervisor.act(node.node, Action::Resume, true).await?);
            }
        }
        let healed = healed.into_iter().map(WithText::from).collect();
        Ok(HealResponse { healed, unheard, resumed })
    });
    respond(healed.await)
}
