//! Requests to the supervisor about named clients and their faults.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::client::{ACTION_TIMEOUT, SupervisorClient, guarded};
use crate::error::ControlError;
use crate::json;
use crate::relay::{ClientTraffic, Ports, Recording};
use kvraft_chaos::client::{ClientFault, ClientInjection};
use kvraft_chaos::{Fault, FaultId};
use kvraft_config::Region;
use kvraft_types::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Serialize, Deserialize)]
pub enum ClientsRequest {
    Status,
    Add(String),
    AddAt { name: String, first_port: u16 },
    Place { name: String, region: Region },
    RelayApiServer(SocketAddr),
    AddToApiServer(String),
    Record(Recording),
    Inject { injection: ClientInjection, yes: bool, token: Option<String> },
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClientsStatus {
    pub clients: BTreeMap<String, ClientTraffic>,
    /// Active faults, and those that ended recently.
    pub client_faults: Vec<ClientFault>,
}

impl ClientsStatus {
    pub fn writes(&self) -> u64 {
        self.clients.values().map(|it| it.writes).sum()
    }
}

#[derive(Serialize, Deserialize)]
pub struct ClientInjectionResult {
    pub id: FaultId,
    pub client_faults: Vec<ClientFault>,
    /// The nodes' part of a partition.
    pub fault: Option<Fault>,
    pub warning: Option<String>,
    pub unheard: Vec<NodeId>,
}

impl ClientInjectionResult {
    pub fn describe(&self) -> String {
        let clients = self.client_faults.iter().map(|it| it.spec.to_string());
        Vec::from_iter(self.fault.iter().map(Fault::to_string).chain(clients)).join("; ")
    }
}

async fn call<T: DeserializeOwned>(
    supervisor: &SupervisorClient,
    request: ClientsRequest,
) -> Result<T, ControlError> {
    let mut call = supervisor.supervisor().clients_request();
    call.get().set_request(json::encode(&request));
    let response = supervisor.call(ACTION_TIMEOUT, call.send().promise).await?;
    let answer = response.get().map_err(ControlError::malformed("clients"))?;
    guarded(answer.get_refused(), answer.get_guarded())?;
    json::read("clients", answer.get_response())
}

pub async fn status(supervisor: &SupervisorClient) -> Result<ClientsStatus, ControlError> {
    call(supervisor, ClientsRequest::Status).await
}

/// Creates a client unless it exists, and returns its address for each node.
pub async fn add(
    supervisor: &SupervisorClient,
    name: &str,
) -> Result<Vec<SocketAddr>, ControlError> {
    Ok(add_by_node(supervisor, name).await?.into_values().collect())
}

/// Same as [`add`], but with the node of each address.
pub async fn add_by_node(supervisor: &SupervisorClient, name: &str) -> Result<Ports, ControlError> {
    call(supervisor, ClientsRequest::Add(name.to_owned())).await
}

/// Creates a client whose port for the first node is `first_port`. The other nodes count up from
/// it.
pub async fn add_at(
    supervisor: &SupervisorClient,
    name: &str,
    first_port: u16,
) -> Result<Vec<SocketAddr>, ControlError> {
    let request = ClientsRequest::AddAt { name: name.to_owned(), first_port };
    Ok(call::<Ports>(supervisor, request).await?.into_values().collect())
}

/// Creates a client unless it exists, and moves it to a region.
pub async fn place(
    supervisor: &SupervisorClient,
    name: &str,
    region: Region,
) -> Result<(), ControlError> {
    call(supervisor, ClientsRequest::Place { name: name.to_owned(), region }).await
}

/// Gives every client one more port, which leads to Kubernetes' API server at `address`.
pub async fn relay_api_server(
    supervisor: &SupervisorClient,
    address: SocketAddr,
) -> Result<(), ControlError> {
    call(supervisor, ClientsRequest::RelayApiServer(address)).await
}

/// Creates a client unless it exists, and returns its address for the API server, if there is one.
pub async fn add_to_api_server(
    supervisor: &SupervisorClient,
    name: &str,
) -> Result<Option<SocketAddr>, ControlError> {
    call(supervisor, ClientsRequest::AddToApiServer(name.to_owned())).await
}

/// Records the calls of all named clients from now on. [`status`] flushes the file.
pub async fn record(supervisor: &SupervisorClient, what: Recording) -> Result<(), ControlError> {
    call(supervisor, ClientsRequest::Record(what)).await
}

/// Returns when the relay enforces the fault. The relay compacts with `token`, if there is one.
pub async fn inject(
    supervisor: &SupervisorClient,
    injection: &ClientInjection,
    yes: bool,
    token: Option<String>,
) -> Result<ClientInjectionResult, ControlError> {
    call(supervisor, ClientsRequest::Inject { injection: injection.clone(), yes, token }).await
}

/// Waits until a fault has fired `times` times and, with `until_end`, has ended too. Fails with
/// [`ControlError::Refused`] if that can no longer happen.
pub async fn wait_until_fired(
    supervisor: &SupervisorClient,
    id: FaultId,
    times: u64,
    until_end: bool,
    timeout: Duration,
) -> Result<Vec<ClientFault>, ControlError> {
    let start = Instant::now();
    loop {
        let ClientsStatus { clients, client_faults: mut parts } = status(supervisor).await?;
        parts.retain(|it| it.id == id);
        let Some(first) = parts.first() else {
            return Err(ControlError::Refused(format!("no client has a fault {id}").into()));
        };
        let (client, has_ended) = (&first.spec.client, first.ended_millis.is_some());
        if parts.iter().map(|it| it.fired).sum::<u64>() >= times && (has_ended || !until_end) {
            return Ok(parts);
        }
        let state = match clients.get(client) {
            Some(it) if it.connections == 0 => format!("{first}; {client} has never connected"),
            _ => first.to_string(),
        };
        if has_ended {
            return Err(ControlError::Refused(format!("fault {id} has ended: {state}").into()));
        } else if start.elapsed() >= timeout {
            let why = format!("timed out after {timeout:?} waiting for fault {id}: {state}");
            return Err(ControlError::Unfinished(why));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Refuses a name that is not one of the `known` clients.
pub fn check_known<'n, T>(
    names: impl IntoIterator<Item = &'n String>,
    known: &BTreeMap<String, T>,
) -> Result<(), String> {
    let Some(name) = names.into_iter().find(|name| !known.contains_key(*name)) else {
        return Ok(());
    };
    let others = match Vec::from_iter(known.keys().cloned()).join(", ") {
        names if names.is_empty() => "`kvctl env --client NAME` creates one".to_owned(),
        names => format!("the known clients are: {names}"),
    };
    Err(format!("there is no client `{name}`; {others}"))
}
