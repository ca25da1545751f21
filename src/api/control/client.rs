//! Clients of the control interface: [`NodeClient`] and [`SupervisorClient`].
//!
//! Every call has a deadline: a paused process keeps its sockets open and never responds. After
//! [`ControlError::Timeout`] or [`ControlError::Broken`], it is unknown whether the call was
//! carried out.

use std::future::Future;
use std::time::Duration;

use super::error::{ControlError, TextField, text};
use super::json;
use super::monitoring::{MonitoringRequest, MonitoringStatus, Throughput, VerdictReport};
use super::refusal::{ControlRefusal, RefusalKind};
use super::types::Stopped;
use kvraft_config::Address;
use kvraft_rpc::{Connection, Limits, connect};
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

/// Timeout for stopping a program, starting another one and loading its configuration.
const MONITORING_TIMEOUT: Duration = Duration::from_secs(90);

/// Timeout of calls that are answered at once.
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of actions. A stop takes up to its grace period (at most [`MAX_GRACE`]), and a start
/// some time more.
pub(super) const ACTION_TIMEOUT: Duration = Duration::from_secs(75);

/// Interval between checks that a supervisor still responds during a long call.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum time between SIGTERM and SIGKILL that a client can request.
pub const MAX_GRACE: Duration = Duration::from_secs(60);

/// Connection to one node. Must be used on a `LocalSet`; dropping it closes the connection.
#[derive(Debug)]
pub struct NodeClient {
    channel: ControlChannel<schema::node::Client>,
}

/// Connection to a supervisor. Must be used on a `LocalSet`; dropping it closes the connection.
#[derive(Debug)]
pub struct SupervisorClient {
    channel: ControlChannel<schema::supervisor::Client>,
}

struct ControlChannel<C> {
    who: String,
    is_supervisor: bool,
    client: C,
    connection: Connection,
}

impl<C> std::fmt::Debug for ControlChannel<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "connection to {}", self.who)
    }
}

impl<C: capnp::capability::FromClientHook> ControlChannel<C> {
    /// Connects to `node`, or else to the supervisor.
    async fn open(
        node: Option<NodeId>,
        address: &Address,
    ) -> Result<ControlChannel<C>, ControlError> {
        let is_supervisor = node.is_none();
        let who = match node {
            Some(node) => format!("node {node} at {address}"),
            None => format!("the supervisor at {address}"),
        };
        match tokio::time::timeout(SHORT_TIMEOUT, connect(address)).await {
            Ok(Ok(stream)) => {
                let (client, connection) = Connection::open(stream, Limits::default());
                Ok(ControlChannel { who, is_supervisor, client, connection })
            }
            Ok(Err(error)) => Err(ControlError::Unreachable { who, why: error.source.to_string() }),
            Err(_) => {
                Err(ControlError::Timeout { who, millis: SHORT_TIMEOUT.as_millis(), is_supervisor })
            }
        }
    }

    /// Waits for `call` until `deadline`.
    async fn call<T>(
        &self,
        deadline: Duration,
        call: impl Future<Output = Result<T, capnp::Error>>,
    ) -> Result<T, ControlError> {
        match tokio::time::timeout(deadline, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(match error.extra.split_once(super::NOT_ALLOWED) {
                Some((_, why)) => ControlError::Refused(ControlRefusal::of_exception(why.into())),
                None => ControlError::Broken { who: self.who.clone(), why: error.extra },
            }),
            Err(_) => Err(ControlError::Timeout {
                who: self.who.clone(),
                millis: deadline.as_millis(),
                is_supervisor: self.is_supervisor,
            }),
        }
    }
}

/// Converts the field `refused` of a response to an error. An empty text means success.
pub(super) fn refused(why: TextField<'_>) -> Result<(), ControlError> {
    refused_as(RefusalKind::Other, why)
}

/// Like `refused`, for responses that tell only whether the parameter `yes` can force the call.
pub(super) fn guarded(why: TextField<'_>, is_guarded: bool) -> Result<(), ControlError> {
    refused_as(if is_guarded { RefusalKind::Guarded } else { RefusalKind::Other }, why)
}

/// Like `refused`, for responses with the field `refusalKind`.
pub(super) fn refused_with_kind(
    why: TextField<'_>,
    kind: TextField<'_>,
) -> Result<(), ControlError> {
    refused_as(text("refusalKind", kind)?.parse().unwrap_or(RefusalKind::Other), why)
}

fn refused_as(kind: RefusalKind, why: TextField<'_>) -> Result<(), ControlError> {
    let why = text("refused", why)?;
    if why.is_empty() { Ok(()) } else { Err(ControlError::Refused(ControlRefusal::new(kind, why))) }
}

impl NodeClient {
    pub(super) fn client(&self) -> &schema::node::Client {
        &self.channel.client
    }

    pub(super) async fn call<T>(
        &self,
        deadline: Duration,
        call: impl Future<Output = Result<T, capnp::Error>>,
    ) -> Result<T, ControlError> {
        self.channel.call(deadline, call).await
    }

    /// Connects to the control socket of `node`.
    pub async fn connect(node: NodeId, address: &Address) -> Result<NodeClient, ControlError> {
        let channel = ControlChannel::open(Some(node), address).await?;
        Ok(NodeClient { channel })
    }

    /// Creates a client from the capability of an open connection. `who` names the node in errors.
    pub(super) fn over(
        who: String,
        (client, connection): (schema::node::Client, Connection),
    ) -> NodeClient {
        NodeClient { channel: ControlChannel { who, is_supervisor: false, client, connection } }
    }

    /// Asks the node to stop gracefully. Returns when the node accepts no new requests.
    pub async fn shutdown(&self, deadline: Duration) -> Result<(), ControlError> {
        let request = self.channel.client.shutdown_request();
        self.channel.call(deadline, request.send().promise).await?;
        Ok(())
    }

    /// Replaces the node's faults by `table`, the text of `faults.json`.
    pub async fn set_faults(&self, table: &str, deadline: Duration) -> Result<(), ControlError> {
        let mut request = self.channel.client.set_faults_request();
        request.get().set_table(table);
        let response = self.channel.call(deadline, request.send().promise).await?;
        refused(response.get().map_err(ControlError::malformed("setFaults"))?.get_refused())
    }

    /// True if the connection is closed.
    pub fn is_closed(&self) -> bool {
        self.channel.connection.is_closed()
    }
}

impl SupervisorClient {
    pub(super) fn supervisor(&self) -> &schema::supervisor::Client {
        &self.channel.client
    }

    /// Waits for `call` until `deadline`, or until the supervisor stops responding.
    ///
    /// A supervisor that is suspended (SIGSTOP) keeps its socket open and never responds. Some
    /// calls may take minutes, and the client would notice only at their deadline. So during a long
    /// call, the client regularly sends a request that the supervisor can answer at once.
    pub(super) async fn call<T>(
        &self,
        deadline: Duration,
        call: impl Future<Output = Result<T, capnp::Error>>,
    ) -> Result<T, ControlError> {
        let call = self.channel.call(deadline, call);
        if deadline <= SHORT_TIMEOUT {
            return call.await;
        }
        tokio::select! {
            biased;
            answer = call => answer,
            error = self.wait_until_unresponsive() => Err(error),
        }
    }

    /// Returns when the supervisor does not even answer a trivial request.
    async fn wait_until_unresponsive(&self) -> ControlError {
        loop {
            tokio::time::sleep(PING_INTERVAL).await;
            // A request for no events. The supervisor answers it at once with an empty list.
            let request = self.channel.client.events_request();
            if let Err(error) = self.channel.call(SHORT_TIMEOUT, request.send().promise).await {
                return error;
            }
        }
    }

    /// Connects to the supervisor's socket at `address`.
    pub async fn connect(address: &Address) -> Result<SupervisorClient, ControlError> {
        let channel = ControlChannel::open(None, address).await?;
        Ok(SupervisorClient { channel })
    }

    /// Stops every node and then the supervisor. `grace` is the time between SIGTERM and SIGKILL;
    /// `None` uses the cluster's configuration.
    pub async fn down(&self, grace: Option<Duration>) -> Result<Vec<Stopped>, ControlError> {
        let grace = grace.map(|grace| grace.clamp(Duration::from_millis(1), MAX_GRACE));
        let mut request = self.channel.client.down_request();
        request.get().set_grace_millis(grace.map_or(0, |grace| grace.as_millis() as u32));
        // The followers and then the leader each get the full grace period.
        let deadline = 2 * grace.unwrap_or(MAX_GRACE) + Duration::from_secs(15);
        let response = self.call(deadline, request.send().promise).await?;
        let malformed = ControlError::malformed("down");
        let answer = response.get().map_err(&malformed)?;
        refused(answer.get_refused())?;
        answer.get_stopped().map_err(&malformed)?.iter().map(Stopped::read).collect()
    }

    /// Carries out `order` and returns the resulting status. Programs that should run respond by
    /// then, or the status names a problem.
    pub async fn ops(&self, order: &MonitoringRequest) -> Result<MonitoringStatus, ControlError> {
        let mut request = self.supervisor().ops_request();
        request.get().set_order(json::encode(order));
        let response = self.call(MONITORING_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("ops"))?;
        refused(answer.get_refused())?;
        json::read("status", answer.get_status())
    }

    /// Returns the samples after `after_millis` (Unix time). The supervisor keeps two minutes of
    /// them.
    pub async fn throughput(&self, after_millis: u64) -> Result<Vec<Throughput>, ControlError> {
        let mut request = self.supervisor().throughput_request();
        request.get().set_after_millis(after_millis);
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("throughput"))?;
        json::read("moments", answer.get_moments())
    }

    /// Reports the result of a trial of the supervisor's cluster.
    pub async fn judged(&self, report: &VerdictReport) -> Result<(), ControlError> {
        let mut request = self.supervisor().judged_request();
        request.get().set_verdict(json::encode(report));
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        refused(response.get().map_err(ControlError::malformed("judged"))?.get_refused())
    }
}

pub(super) fn wire_millis(timeout: Duration) -> u32 {
    u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1)
}
