//! Faults of a call with one request and one response.
//!
//! A call whose request or response is lost stays silent, and then times out. etcd does the same
//! when the network drops a proposal, or the news of its commit, between a follower and the leader.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::call::{Call, has_changed_keys, lease_of, record_response};
use crate::client::{Client, Connection, cost};
use crate::faults::Claim;
use crate::upstream::{Head, REQUEST_TIMEOUT, token, unavailable};
use kvraft_chaos::client::method::PROPOSALS;
use kvraft_chaos::client::{ClientFaultKind, TransientError};
use kvraft_control::call_record::CallRecord;
use kvraft_grpc::proxy::{no_leader, timed_out, too_many_requests};

type Answer = Result<Response<Bytes>, Status>;

pub async fn call(
    connection: &Connection,
    method: &'static str,
    head: Head,
    request: Bytes,
) -> Answer {
    let Connection { client, node, upstream, .. } = connection;
    let permit = client.shared.request_bytes.try_acquire_many(cost(&request));
    let _permit = permit.map_err(|_| too_many_requests())?;
    let call = Call::parse(method, &request);
    let mut record = PendingRecord::new(connection, method, &call, &request);
    let mut claim = client.faults.claim(*node, |spec| call.is_selected_by(spec));
    let kind = claim.as_ref().map(|claim| claim.active.kind());
    match (kind, claim.take_if(|_| !matches!(kind, Some(ClientFaultKind::LoseResponse { .. })))) {
        (Some(ClientFaultKind::Error { error }), Some(mut claim)) => {
            record.fire(&mut claim);
            return record.finish(Err(status_of(error, method)));
        }
        (Some(ClientFaultKind::LoseRequest { reset }), Some(mut claim)) => {
            record.fire(&mut claim);
            drop((claim, record.finish(Err(Status::unavailable("request lost")))));
            return lose(connection, reset).await;
        }
        (Some(ClientFaultKind::HoldWrite { late_millis }), Some(claim)) => {
            let late = Duration::from_millis(late_millis);
            return Box::pin(hold(connection, (head, request), claim, late, record)).await;
        }
        _ => {}
    }

    if method == "LeaseKeepAlive" {
        client.leases.until_renewable(call.lease).await;
    } else if method == "LeaseRevoke" {
        client.leases.forget(call.lease);
    }
    let token = token(&head.headers);
    let response = match upstream.unary(head, &request).await {
        Ok(response) => response,
        failed => return record.finish(failed),
    };
    if let Some((lease, ttl)) = lease_of(method, response.body()) {
        client.leases.renewed(lease, ttl, &upstream.target, token);
    }
    let is_write = !call.writes.is_empty();
    client.traffic.borrow_mut().writes += u64::from(is_write);
    // A write that has changed nothing is not the commit that the fault waits for.
    match (kind, claim.filter(|_| !is_write || has_changed_keys(method, response.body()))) {
        (Some(ClientFaultKind::LoseResponse { reset }), Some(mut claim)) => {
            record.fire(&mut claim);
            drop((claim, record.finish(Ok(response))));
            lose(connection, reset).await
        }
        _ => {
            record.record.iter_mut().for_each(|it| it.fault = connection.response_cut());
            record.finish(Ok(response))
        }
    }
}

/// Lets the call time out, and sends its request `late` after that, or when the fault ends.
async fn hold(
    Connection { client, upstream, .. }: &Connection,
    (mut head, request): (Head, Bytes),
    mut claim: Claim,
    late: Duration,
    mut record: PendingRecord,
) -> Answer {
    let held = client.shared.held_bytes.clone().try_acquire_many_owned(cost(&request));
    let Ok(held) = held else { return record.finish(Err(too_many_requests())) };
    record.fire(&mut claim);
    let (fault, target) = (claim.active.clone(), upstream.target.clone());
    let (_waiting, given_up) = oneshot::channel::<()>();
    head.headers.remove("grpc-timeout");
    tokio::task::spawn_local(async move {
        let (claim, _held, _) = (claim, held, given_up.await);
        let _ = timeout(late, claim.active.until_off()).await;
        // The client may have closed its connection.
        let answer = timeout(REQUEST_TIMEOUT, async {
            let (upstream, _driver) = target.connect().await.map_err(unavailable)?;
            upstream.unary(head, &request).await
        });
        if let Err(status) = record.finish(answer.await.unwrap_or(Err(timed_out()))) {
            claim.active.note.replace(Some(format!("the write failed: {}", status.message())));
        }
    });
    let _ = timeout(REQUEST_TIMEOUT, fault.until_off()).await;
    Err(timed_out())
}

async fn lose(connection: &Connection, reset: bool) -> Answer {
    if reset {
        connection.control.reset.notify_one();
    }
    sleep(REQUEST_TIMEOUT).await;
    Err(timed_out())
}

fn status_of(error: TransientError, method: &str) -> Status {
    match error {
        TransientError::NoLeader => no_leader(),
        TransientError::TooManyRequests => too_many_requests(),
        TransientError::LeaderChanged if PROPOSALS.contains(&method) => Status::unavailable(
            "etcdserver: request timed out, possibly due to previous leader failure",
        ),
        TransientError::LeaderChanged => Status::unavailable("etcdserver: leader changed"),
        _ => timed_out(),
    }
}

/// Record that is written when it is dropped, so also when the client cancels the call.
struct PendingRecord {
    client: Rc<Client>,
    record: Option<Box<CallRecord>>,
}

impl PendingRecord {
    fn new(connection: &Connection, method: &str, call: &Call, request: &[u8]) -> PendingRecord {
        let client = connection.client.clone();
        let mut record = connection.new_record(method).map(Box::new);
        if let Some(record) = &mut record {
            client.shared.recorder.describe(record, call, request);
            record.error = Some("the client gave up".to_owned());
        }
        PendingRecord { client, record }
    }

    fn fire(&mut self, claim: &mut Claim) {
        claim.fire();
        self.record.iter_mut().for_each(|it| it.fault = Some(claim.active.fault.id));
    }

    fn finish(mut self, answer: Answer) -> Answer {
        if let Some(record) = &mut self.record {
            record.error = answer.as_ref().err().map(|status| status.message().to_owned());
            record.is_lost = answer.is_ok() && record.fault.is_some();
            answer.iter().for_each(|response| record_response(record, response.body()));
        }
        answer
    }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        if let Some(record) = self.record.take() {
            self.client.shared.recorder.write(*record);
        }
    }
}
