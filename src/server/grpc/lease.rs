//! `etcdserverpb.Lease`: grants, revocations, keep-alives.
//!
//! Only the leader knows the remaining time of a lease, so the node forwards such requests like
//! writes.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use tonic::{Code, Status};

use super::applied::Applied;
use super::call::{Call, Replies, TIMEOUT, reply};
use super::convert::lease_id;
use super::header::header;
use super::kv::{Kv, decoded, unexpected_response};
use super::query_offload::into_result;
use super::request_body::RequestBody;
use super::response::GrpcResponse;
use super::status::{self, denied};
use crate::access::Action;
use kvraft_kv::auth::Requirement;
use kvraft_kv::limits::MAX_LEASE_TTL;
use kvraft_kv::protocol::etcd::{signed, unsigned};
use kvraft_kv::protocol::{Consistency, LeaseRequest, Response};
use kvraft_kv::{Answer, CancelCheck, Operation, Outcome, Query, Refusal, StateMachine};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::LeaseId;

/// Minimum duration of a lease in seconds. Same as in etcd with its default election timeout.
const MIN_TTL: u64 = 2;

/// Maximum number of attempts to draw a free ID.
const MAX_ID_ATTEMPTS: u32 = 3;

/// Maximum number of keep-alives in flight on one stream. The next is read when one is answered.
const MAX_IN_FLIGHT: usize = 64;

/// Number of copied bytes that cost as much as one lease in a list.
const LISTED_LEASE_COST: usize = 256;

/// Lease service of one call.
pub struct LeaseService {
    pub kv: Rc<Kv>,
}

impl LeaseService {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let it = self;
        Some(match method {
            "LeaseGrant" => {
                call.unary(async move |message, time| it.grant(message, time).await).await
            }
            "LeaseRevoke" => {
                call.unary(async move |message, time| it.revoke(message, time).await).await
            }
            "LeaseKeepAlive" => {
                call.stream(async move |messages, replies| it.keep_alive(messages, replies).await)
                    .await
            }
            "LeaseTimeToLive" => {
                call.read(async move |message, time| it.time_to_live(message, time).await).await
            }
            "LeaseLeases" => {
                call.read(async move |message, time| it.leases(message, time).await).await
            }
            _ => return None,
        })
    }

    pub async fn grant(
        &self,
        request: pb::LeaseGrantRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::LeaseGrantResponse>, Status> {
        if unsigned(request.ttl) > MAX_LEASE_TTL {
            return Err(status::too_large_ttl());
        }
        let ttl = unsigned(request.ttl).max(MIN_TTL);
        let applied = self.grant_with_id(request.id, ttl, timeout).await?;
        Ok(applied.map(|(id, outcome)| pb::LeaseGrantResponse {
            header: Some(header(&*self.kv.backend, outcome.revision)),
            id,
            ttl: signed(ttl),
            error: String::new(),
        }))
    }

    /// Grants a lease with the given ID. If that is 0, draws a free positive ID.
    pub async fn grant_with_id(
        &self,
        id: i64,
        ttl: u64,
        timeout: Duration,
    ) -> Result<Applied<(i64, Outcome)>, Status> {
        let mut draws = 0;
        loop {
            let drawn = if id == 0 { rand::random_range(1..=i64::MAX) } else { id };
            let operation = Operation::LeaseGrant { id: lease_id(drawn), ttl };
            draws += 1;
            match self.kv.write(operation, timeout).await {
                Err(error)
                    if id == 0
                        && draws < MAX_ID_ATTEMPTS
                        && error.code() == Code::FailedPrecondition => {}
                granted => return Ok(granted?.map(|outcome| (drawn, outcome))),
            }
        }
    }

    pub async fn revoke(
        &self,
        request: pb::LeaseRevokeRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::LeaseRevokeResponse>, Status> {
        let operation = Operation::LeaseRevoke { id: lease_id(request.id) };
        let applied = self.kv.write(operation, timeout).await?;
        Ok(applied.map(|outcome| pb::LeaseRevokeResponse {
            header: Some(header(&*self.kv.backend, outcome.revision)),
        }))
    }

    /// Answers keep-alives in the order of the requests, until the last one has its answer.
    async fn keep_alive(
        &self,
        mut requests: RequestBody,
        replies: Replies<pb::LeaseKeepAliveResponse>,
    ) -> Result<(), Status> {
        let mut in_flight = FuturesOrdered::new();
        let mut is_open = true;
        loop {
            tokio::select! {
                request = requests.message(), if is_open && in_flight.len() < MAX_IN_FLIGHT => {
                    let request: Option<pb::LeaseKeepAliveRequest> = request?;
                    self.kv.backend.refresh();
                    match request {
                        Some(request) => in_flight.push_back(self.renew(request.id)),
                        None => is_open = false,
                    }
                }
                Some(renewed) = in_flight.next() => {
                    if reply(&replies, renewed?).await.is_err() {
                        return Ok(());
                    }
                }
                else => return Ok(()),
            }
        }
    }

    pub async fn renew(&self, id: i64) -> Result<pb::LeaseKeepAliveResponse, Status> {
        if let Some(meter) = &self.kv.access.meter {
            meter.wait_for_admission().await;
        }
        let answer = self.ask_leader(id, LeaseRequest::KeepAlive, TIMEOUT).await?;
        Ok(pb::LeaseKeepAliveResponse {
            header: Some(header(&*self.kv.backend, answer.revision)),
            id,
            ttl: answer.leases.first().map_or(0, |lease| signed(lease.granted)),
        })
    }

    pub async fn time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
        timeout: Duration,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let id = request.id;
        let mut answer = self.ask_leader(id, LeaseRequest::TimeToLive, timeout).await?;
        let mut keys = Vec::new();
        if request.keys && !answer.leases.is_empty() {
            match self.keys(lease_id(id), timeout).await {
                Ok(found) => keys = found,
                // The lease has ended in the meantime.
                Err(error) if error.code() == Code::NotFound => answer.leases.clear(),
                Err(error) => return Err(error),
            }
        }
        let lease = answer.leases.first();
        Ok(pb::LeaseTimeToLiveResponse {
            header: Some(header(&*self.kv.backend, answer.revision)),
            id,
            ttl: lease.map_or(-1, |lease| signed(lease.remaining)),
            granted_ttl: lease.map_or(0, |lease| signed(lease.granted)),
            keys,
        })
    }

    /// Returns all keys of a lease. If they take several answers, all come from one copy of the
    /// state.
    async fn keys(&self, id: LeaseId, timeout: Duration) -> Result<Vec<Bytes>, Status> {
        let page = move |after| Query::Lease { id, keys: true, after };
        let keys_of = |answer: Answer| answer.leases.into_iter().flat_map(|lease| lease.keys);
        let first = page(Bytes::new());
        let small = self.kv.query_small(&first, Consistency::Linearizable, timeout).await?;
        if let Some(whole) = small.filter(|answer| !answer.more) {
            return Ok(keys_of(whole).collect());
        }
        let read_all = move |state: StateMachine, should_continue: CancelCheck<'_>| {
            let mut keys: Vec<Bytes> = Vec::new();
            let mut has_more = true;
            while has_more && should_continue() {
                let after = keys.last().cloned().unwrap_or_default();
                let answer = into_result(state.query(&page(after)))?;
                has_more = answer.more;
                keys.extend(keys_of(answer));
            }
            Ok(keys)
        };
        self.kv.begin_job(&first, timeout).await?.compute(read_all).await
    }

    pub async fn leases(
        &self,
        _: pb::LeaseLeasesRequest,
        timeout: Duration,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let query = Query::Leases { after: LeaseId(0) };
        self.kv
            .access
            .require(Requirement::Query(&query), Action::Query(&query), timeout)
            .await
            .map_err(denied)?;
        let count = self.kv.access.connection.inspect(StateMachine::leases).unwrap_or(0);
        self.kv.permit.pace(count as usize * LISTED_LEASE_COST).await;
        let (revision, leases) = self.kv.backend.leases().await;
        Ok(pb::LeaseLeasesResponse {
            header: Some(header(&*self.kv.backend, revision)),
            leases: leases.into_iter().map(|id| pb::LeaseStatus { id: id.0 as i64 }).collect(),
        })
    }

    /// Sends a lease request to the leader. Returns an empty answer if the lease does not exist.
    async fn ask_leader(
        &self,
        id: i64,
        ask: LeaseRequest,
        timeout: Duration,
    ) -> Result<Answer, Status> {
        let answer = match self
            .kv
            .access
            .ask_about_lease(lease_id(id), ask, timeout)
            .await
            .map_err(denied)?
        {
            Response::Answer(bytes) => decoded(Answer::decode(&bytes))?,
            Response::Written(_) => return Err(unexpected_response()),
            other => return Err(status::from_response(&other)),
        };
        match answer.refused {
            None | Some(Refusal::LeaseNotFound) => Ok(answer),
            Some(refusal) => Err(status::from_refusal(refusal)),
        }
    }
}
