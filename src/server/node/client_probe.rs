//! The node as a client of its own, for the [measurement of its health](ServiceMonitor).
//!
//! A probe passes the limits of both APIs, as the only request of a new connection. It appears in
//! no metric of clients, and in no audit log.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::client_metrics::ClientMetrics;
use super::client_threads::ClientThreads;
use super::node_parts::NodeParts;
use crate::peer::WireFormat;
use kvraft_control::service_monitor::{Activity, PROBE_KEY, ProbeError, Service, ServiceMonitor};
use kvraft_health::Access;
use kvraft_kv::auth::Caller;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Command, Operation, PutRequest, Query, RequestOp, StateMachine, Transaction};
use kvraft_replica::quota::MemoryShortage;
use kvraft_storage::Disk;
use kvraft_types::limits::ledger::CallKind;

pub struct ClientProbe<C: WireFormat, D: Disk> {
    pub node: Rc<NodeParts<C, D>>,
    pub metrics: Rc<ClientMetrics>,
    pub grpc: Option<Rc<kvraft_grpc::Server>>,
    pub threads: Rc<ClientThreads>,
}

impl<C: WireFormat, D: Disk> ClientProbe<C, D> {
    /// Runs until the node stops, which would otherwise wait for the probe.
    pub async fn run(self, monitor: Rc<ServiceMonitor>) {
        // In slow motion, people watch each message, and should see only those that they cause.
        if self.node.config.link_delay_millis == 0 {
            tokio::select! {
                () = monitor.run(&self) => {}
                () = self.node.stop.taken() => {}
            }
        }
    }

    async fn submit(&self, request: Request, timeout: Duration) -> Response {
        self.node.in_flight.request(&Rc::default(), request, timeout).await
    }

    async fn write(&self, timeout: Duration) -> Response {
        let mut command = unreachable_put();
        let mut session = None;
        if let Some(machine) = self.node.view.replica.borrow().state() {
            if machine.auth().is_enabled() {
                command = Caller::System.wrap(&command);
            } else if C::FAULT_MODEL.capabilities().signatures
                && let Some((own, signed)) =
                    self.node.in_flight.own_sessions.sign(&command, machine)
            {
                session = Some(own);
                command = signed;
            }
        }
        let response = self.submit(Request::Write { command }, timeout).await;
        match session {
            Some(session) => self.node.in_flight.own_sessions.finish(session, response),
            None => response,
        }
    }
}

/// Returns a transaction that needs the room of a put, but never takes the branch that has it.
fn unreachable_put() -> Bytes {
    let put = PutRequest { key: PROBE_KEY.into(), ..PutRequest::default() };
    let transaction = Transaction { failure: vec![RequestOp::Put(put)], ..Transaction::default() };
    Command { session: None, operation: Operation::Transaction(transaction) }.encode()
}

impl<C: WireFormat, D: Disk> Service for ClientProbe<C, D> {
    const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

    async fn activity(&self) -> Activity {
        let replica = self.node.view.replica.borrow();
        let has_alarm = |machine: &StateMachine| machine.cluster_info().alarms().next().is_some();
        let writes = &self.node.in_flight.writes;
        Activity {
            writes_begun: writes.begun.get(),
            writes_ended: writes.ended.get(),
            writes_served: writes.served.get(),
            reads_served: self.metrics.linearizable_reads(),
            is_out_of_memory: replica.memory_shortage() == Some(MemoryShortage::AllPuts),
            refuses_writes: replica.state().is_some_and(has_alarm) || replica.status().log.full,
        }
    }

    async fn probe(&self, access: Access, timeout: Duration) -> Result<(), ProbeError> {
        let busy = |error: &str| Err(ProbeError::Busy(error.to_owned()));
        if self.grpc.as_ref().is_some_and(|server| server.refuses_connections()) {
            return busy("all allowed connections are in use");
        }
        let Some(_call) = self.node.in_flight.budget.admit(CallKind::Short, 0) else {
            return busy("too many requests");
        };
        if tokio::time::timeout(timeout, self.threads.ping()).await.is_err() {
            return Err(ProbeError::Failed("a client thread does not respond".to_owned()));
        }
        let response = match access {
            Access::Read => {
                let query = Query::Revision.encode();
                let consistency = Consistency::Linearizable;
                self.submit(Request::Read { query, consistency }, timeout).await
            }
            Access::Write => self.write(timeout).await,
        };
        match response {
            Response::Refused { why: RefusalReason::Busy { .. }, message } => busy(&message),
            Response::Refused { message, .. } | Response::Unknown(message) => {
                Err(ProbeError::Failed(message))
            }
            Response::Answer(_) | Response::Written(_) | Response::Member(_) => Ok(()),
        }
    }
}
