//! Faults of one request and its response.
//!
//! A call whose request or response is lost stays silent, and then times out. etcd does the same
//! when the network drops a proposal, or the news of its commit, between a follower and the leader.
//! A call that a node answers alone cannot time out. Only the client's own network can lose it, so
//! its connection breaks instead.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::request::Parts as Head;
use http_body_util::Full;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::body::Body;

use crate::relay::call_summary::{Call, Effect, Route, effect_of, lease_of, record_response};
use crate::relay::client::{Client, Connection, cost};
use crate::relay::errors::{Failure, requires_leader};
use crate::relay::faults::{ActiveFault, Claim};
use crate::relay::tokens::Presented;
use crate::relay::upstream::REQUEST_TIMEOUT;
use crate::relay::wire::{Codec, Reply};
use kvraft_chaos::client::{ClientFaultKind, Method, TransientError};
use kvraft_control::call_record::CallRecord;
use kvraft_grpc::proxy::timed_out;
use kvraft_types::NodeId;

/// Call whose request may go to the node.
pub struct PendingCall {
    connection: Rc<Connection>,
    call: Call,
    presented: Presented,
    record: PendingRecord,
    /// Claim of a fault that waits for the response.
    claim: Option<Claim>,
}

impl PendingCall {
    /// Applies the faults of a request, which is `wire` as it arrived and `message` as protobuf.
    pub async fn begin(
        connection: &Rc<Connection>,
        codec: Codec,
        head: &Head,
        wire: Bytes,
        message: Bytes,
    ) -> Result<PendingCall, Failure> {
        let mut call = Call::parse(codec, &message);
        call.requires_leader = requires_leader(codec.format, &head.headers);
        let mut record = PendingRecord::new(connection, &call, &message);
        let mut claim = claim_fault(connection, &call).await;
        let kind = claim.as_ref().map(|claim| claim.active.kind());
        let waits_for_response = matches!(kind, Some(ClientFaultKind::LoseResponse { .. }));
        match (kind, claim.take_if(|_| !waits_for_response)) {
            (Some(ClientFaultKind::Error { error }), Some(mut claim)) => {
                record.fire(&mut claim);
                let status = error_for(connection, error, &call).await;
                record.finish(Err(&status));
                return Err(Failure::Injected(status));
            }
            (Some(ClientFaultKind::LoseRequest { reset }), Some(mut claim)) => {
                record.fire(&mut claim);
                record.finish(Err(&Status::unavailable("request lost")));
                drop(claim);
                return Err(lose(connection, &call, reset).await);
            }
            (Some(ClientFaultKind::HoldWrite { late_millis }), Some(claim)) => {
                let write = HeldWrite { codec, head: head.clone(), wire, claim, record };
                let late = Duration::from_millis(late_millis);
                return Err(Failure::Injected(Box::pin(write.hold(connection, &call, late)).await));
            }
            _ => {}
        }
        match call.method {
            Method::LeaseKeepAlive => connection.client.leases.until_renewable(call.lease).await,
            Method::LeaseRevoke => connection.client.leases.forget(call.lease),
            _ => {}
        }
        let presented = Presented::of(head);
        Ok(PendingCall { connection: connection.clone(), call, presented, record, claim })
    }

    /// True if a fault will keep the response from the client.
    pub fn loses_response(&self) -> bool {
        self.claim.is_some()
    }

    pub fn fail(mut self, status: &Status) {
        if let Some(record) = &mut self.record.record {
            record.fault = self.presented.cause_of(status.message());
        }
        self.record.finish(Err(status));
    }

    /// Applies the faults of a response. The client is to get it unless this returns an error.
    pub async fn succeed(self, response: &Bytes) -> Result<(), Failure> {
        let PendingCall { connection, call, presented, mut record, claim } = self;
        let Connection { client, upstream, .. } = &*connection;
        if let Some((lease, ttl)) = lease_of(&call.method, response) {
            client.leases.renewed(lease, ttl, &upstream.target, presented.token);
        }
        let is_write = !call.writes.is_empty();
        client.traffic.borrow_mut().writes += u64::from(is_write);
        // A write that has changed nothing is not the commit that the fault waits for.
        let is_awaited = || !is_write || effect_of(&call.method, response) != Effect::Nothing;
        let claim = if claim.is_some() && is_awaited() { claim } else { None };
        let Some(mut claim) = claim else {
            record.record.iter_mut().for_each(|it| it.fault = connection.response_cut());
            record.finish(Ok(response));
            return Ok(());
        };
        let reset = claim.active.kind() == ClientFaultKind::LoseResponse { reset: true };
        record.fire(&mut claim);
        record.finish(Ok(response));
        drop(claim);
        Err(lose(&connection, &call, reset).await)
    }
}

/// Claims a fault that selects `call`, unless the node could not treat the call in that way.
async fn claim_fault(connection: &Connection, call: &Call) -> Option<Claim> {
    let faults = &connection.client.faults;
    if faults.is_empty() {
        return None;
    }
    let engine = connection.engine().await;
    let obstacle = |kind| match kind {
        ClientFaultKind::Error { error } if engine.error(error, call).is_none() => {
            Some(format!("etcd never fails such a {} with {error}", call.method))
        }
        ClientFaultKind::HoldWrite { .. } if call.route != Route::Proposal => {
            Some(format!("such a {} does not go through the log", call.method))
        }
        _ => None,
    };
    let selects = |active: &ActiveFault| {
        let selector = active.selected_calls.as_ref();
        selector.is_some_and(|selector| call.is_selected_by(selector, &active.fault.spec))
    };
    faults.claim_unless(connection.node, selects, obstacle)
}

/// Returns the error of a call that is known to be subject to `situation`.
async fn error_for(connection: &Connection, situation: TransientError, call: &Call) -> Status {
    connection.engine().await.error(situation, call).unwrap_or_else(timed_out)
}

async fn lose(connection: &Connection, call: &Call, reset: bool) -> Failure {
    if !reset {
        sleep(REQUEST_TIMEOUT).await;
        if let Some(status) = connection.engine().await.error(TransientError::Timeout, call) {
            return Failure::Injected(status);
        }
    }
    connection.control.reset.notify_one();
    // The reset drops the client's request, but not a stream's task that has outlived it.
    sleep(REQUEST_TIMEOUT).await;
    Failure::Broken(timed_out())
}

struct HeldWrite {
    codec: Codec,
    head: Head,
    wire: Bytes,
    claim: Claim,
    record: PendingRecord,
}

impl HeldWrite {
    /// Lets the call time out, and sends its request `late` after that, or when the fault ends.
    async fn hold(self, connection: &Connection, call: &Call, late: Duration) -> Status {
        let HeldWrite { codec, mut head, wire, mut claim, mut record } = self;
        let held_bytes = connection.client.shared.held_bytes.clone();
        let Ok(held) = held_bytes.try_acquire_many_owned(cost(&wire)) else {
            let status = error_for(connection, TransientError::TooManyRequests, call).await;
            record.finish(Err(&status));
            return status;
        };
        record.fire(&mut claim);
        let fault = claim.active.clone();
        let target = connection.upstream.target.clone();
        let (_waiting, given_up) = oneshot::channel::<()>();
        head.headers.remove("grpc-timeout");
        head.headers.remove(CONTENT_LENGTH);
        head.headers.remove(TRANSFER_ENCODING);
        tokio::task::spawn_local(async move {
            let (claim, _held, _) = (claim, held, given_up.await);
            let _ = timeout(late, claim.active.until_off()).await;
            // The client may have closed its connection.
            let answer = timeout(REQUEST_TIMEOUT, async {
                let upstream = target.connect(codec.format).await?;
                let response = upstream.send(head, Body::new(Full::new(wire))).await?;
                Reply::collect(response).await?.decode(codec)
            });
            let answer = answer.await.unwrap_or(Err(timed_out()));
            record.finish(answer.as_ref());
            if let Err(status) = answer {
                claim.active.note.replace(Some(format!("the write failed: {}", status.message())));
            }
        });
        let _ = timeout(REQUEST_TIMEOUT, fault.until_off()).await;
        error_for(connection, TransientError::Timeout, call).await
    }
}

/// Record that is written when it is dropped, so also when the client cancels the call.
struct PendingRecord {
    client: Rc<Client>,
    record: Option<Box<CallRecord>>,
    node: NodeId,
    began: Instant,
    has_comparisons: bool,
    has_met_fault: bool,
    is_served: bool,
}

impl PendingRecord {
    fn new(connection: &Connection, call: &Call, request: &[u8]) -> PendingRecord {
        let client = connection.client.clone();
        let mut record = connection.new_record(&call.method).map(Box::new);
        if let Some(record) = &mut record {
            client.shared.recorder.describe(record, call, request);
            record.error = Some("the client gave up".to_owned());
        }
        let node = connection.node;
        PendingRecord {
            client,
            record,
            node,
            began: Instant::now(),
            has_comparisons: call.has_comparisons,
            has_met_fault: false,
            is_served: false,
        }
    }

    fn fire(&mut self, claim: &mut Claim) {
        claim.fire();
        self.has_met_fault = true;
        self.record.iter_mut().for_each(|it| it.fault = Some(claim.active.fault.id));
    }

    fn finish(mut self, answer: Result<&Bytes, &Status>) {
        self.is_served = answer.is_ok() && !self.has_met_fault;
        if let Some(record) = &mut self.record {
            record.error = answer.err().map(|status| status.message().to_owned());
            record.is_lost = answer.is_ok() && record.fault.is_some();
            if let Ok(response) = answer {
                record_response(record, response, self.has_comparisons);
            }
        }
    }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        let latency = self.began.elapsed() + self.client.round_trip(self.node);
        self.client.traffic.borrow_mut().count_call(latency, !self.is_served);
        if let Some(record) = self.record.take() {
            self.client.shared.recorder.write(*record);
        }
    }
}
