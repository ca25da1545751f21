//! Meaning of a request and its response, as far as faults and recordings need it.

use bytes::Bytes;
use prost::Message;

use crate::relay::wire::Codec;
use kvraft_chaos::client::{CallSelector, ClientFaultSpec, Method};
use kvraft_control::call_record::{CallRecord, range_contains};
use kvraft_schema::pb::etcdserverpb::{self as pb, request_op::Request, response_op::Response};
use kvraft_schema::pb::{v3electionpb as election, v3lockpb as lock};

/// Way in which a member of etcd gets the answer to a call.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Route {
    /// From its own state. The changes of members count as this too, because a member checks them
    /// against its own view of its peers, and then refuses them with errors of their own.
    #[default]
    Local,
    /// From its own state, after the leader has confirmed that it is current.
    Read,
    /// Through the log.
    Proposal,
    /// From the leader, which alone knows the remaining time of leases.
    Leader,
}

#[derive(Default)]
pub struct Call {
    pub method: Method,
    pub route: Route,
    /// True for locks and elections, whose errors are those of inner calls, without their codes.
    pub is_built_on_others: bool,
    /// True if the client has asked for an error whenever there is no leader.
    pub requires_leader: bool,
    /// Ranges in etcd's notation.
    pub writes: Vec<(Bytes, Bytes)>,
    pub reads: Vec<(Bytes, Bytes)>,
    pub values: Vec<Bytes>,
    pub has_comparisons: bool,
    pub lease: i64,
    /// Past revision that is read, or zero.
    pub revision: i64,
}

/// Returns an empty message for invalid bytes. Refusing them is the node's task.
pub fn decode<M: Message + Default>(bytes: &Bytes) -> M {
    M::decode(bytes.clone()).unwrap_or_default()
}

impl Call {
    pub fn parse(codec: Codec, bytes: &Bytes) -> Call {
        let method = codec.called_method();
        let path = &codec.method.path;
        let route = match method {
            Method::Leader | Method::Authenticate => Route::Read,
            Method::MemberList if decode::<pb::MemberListRequest>(bytes).linearizable => {
                Route::Read
            }
            Method::LeaseKeepAlive | Method::LeaseTimeToLive => Route::Leader,
            Method::Alarm => Route::Proposal,
            _ if method.is_proposal() => Route::Proposal,
            _ if path.starts_with("/etcdserverpb.Auth/") => Route::Proposal,
            _ => Route::Local,
        };
        let is_built_on_others = path.starts_with("/v3");
        let mut call = Call { method, route, is_built_on_others, ..Call::default() };
        match call.method {
            Method::Range | Method::RangeStream => {
                call.set_operation(Request::RequestRange(decode(bytes)));
            }
            Method::Put => call.set_operation(Request::RequestPut(decode(bytes))),
            Method::DeleteRange => call.set_operation(Request::RequestDeleteRange(decode(bytes))),
            Method::Txn => call.set_operation(Request::RequestTxn(decode(bytes))),
            // The requests of each group begin with the same fields.
            Method::LeaseRevoke | Method::LeaseKeepAlive | Method::LeaseTimeToLive => {
                call.lease = decode::<pb::LeaseRevokeRequest>(bytes).id;
            }
            Method::Lock | Method::Unlock | Method::Campaign => {
                let lock::LockRequest { name, lease } = decode(bytes);
                call.writes = vec![(name, Bytes::new())];
                call.lease = lease;
            }
            Method::Proclaim | Method::Resign => {
                let leader = decode::<election::ResignRequest>(bytes).leader.unwrap_or_default();
                call.writes = vec![(leader.name, Bytes::new()), (leader.key, Bytes::new())];
            }
            Method::Leader => {
                call.reads.push((decode::<election::LeaderRequest>(bytes).name, Bytes::new()))
            }
            _ => {}
        }
        call
    }

    fn set_operation(&mut self, request: Request) {
        self.route = route_of(&request);
        self.add(request);
        // A node refuses an empty key before it involves another.
        if self.writes.iter().chain(&self.reads).any(|(key, _)| key.is_empty()) {
            self.route = Route::Local;
        }
    }

    fn add(&mut self, request: Request) {
        match request {
            Request::RequestRange(range) => {
                self.reads.push((range.key, range.range_end));
                self.revision = range.revision.max(0);
            }
            Request::RequestDeleteRange(delete) => self.writes.push((delete.key, delete.range_end)),
            Request::RequestPut(put) => {
                self.writes.push((put.key, Bytes::new()));
                self.values.push(put.value);
                self.lease = if put.lease == 0 { self.lease } else { put.lease };
            }
            Request::RequestTxn(txn) => {
                self.has_comparisons |= !txn.compare.is_empty();
                let operations = txn.success.into_iter().chain(txn.failure);
                operations.filter_map(|it| it.request).for_each(|it| self.add(it));
                self.reads.extend(txn.compare.into_iter().map(|it| (it.key, it.range_end)));
            }
        }
    }

    /// Returns true if the call can only remove keys or a lease.
    pub fn is_deletion(&self) -> bool {
        match self.method {
            Method::Txn => !self.writes.is_empty() && self.values.is_empty(),
            Method::DeleteRange | Method::LeaseRevoke | Method::Unlock | Method::Resign => true,
            _ => false,
        }
    }

    /// Returns true if `selector` selects the call's method, and `spec` its keys.
    pub fn is_selected_by(&self, selector: &CallSelector, spec: &ClientFaultSpec) -> bool {
        let touches = |it: &[(Bytes, Bytes)]| it.iter().any(|it| selects_range(spec, &it.0, &it.1));
        match selector {
            CallSelector::Writes => touches(&self.writes),
            CallSelector::Reads => self.writes.is_empty() && touches(&self.reads),
            CallSelector::Method(method) if *method != self.method => false,
            _ if spec.key.is_none() && spec.prefix.is_none() => true,
            _ => touches(&self.writes) || touches(&self.reads),
        }
    }
}

/// A transaction of nothing but ranges is served as one range. A nested one counts as a write.
fn route_of(request: &Request) -> Route {
    match request {
        Request::RequestRange(range) if range.serializable => Route::Local,
        Request::RequestRange(_) => Route::Read,
        Request::RequestPut(_) | Request::RequestDeleteRange(_) => Route::Proposal,
        Request::RequestTxn(txn) => {
            let mut route = Route::Local;
            for operation in txn.success.iter().chain(&txn.failure) {
                match &operation.request {
                    Some(Request::RequestRange(range)) if range.serializable => {}
                    Some(Request::RequestRange(_)) => route = Route::Read,
                    _ => return Route::Proposal,
                }
            }
            route
        }
    }
}

pub fn selects_range(spec: &ClientFaultSpec, start: &[u8], end: &[u8]) -> bool {
    let contains = |key: &String| range_contains(start, end, key.as_bytes());
    spec.key.as_ref().is_none_or(contains)
        && spec.prefix.as_ref().is_none_or(|it| start.starts_with(it.as_bytes()) || contains(it))
}

/// Effect of a write on the keys. A transaction has the greatest effect of its operations.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    Nothing,
    Deletion,
    Put,
}

pub fn effect_of(method: &Method, response: &Bytes) -> Effect {
    fn effect(response: Response) -> Effect {
        match response {
            Response::ResponsePut(_) => Effect::Put,
            Response::ResponseDeleteRange(delete) if delete.deleted > 0 => Effect::Deletion,
            Response::ResponseDeleteRange(_) | Response::ResponseRange(_) => Effect::Nothing,
            Response::ResponseTxn(txn) => {
                let responses = txn.responses.into_iter().filter_map(|step| step.response);
                responses.map(effect).max().unwrap_or(Effect::Nothing)
            }
        }
    }
    match method {
        Method::Txn => effect(Response::ResponseTxn(decode(response))),
        Method::DeleteRange => effect(Response::ResponseDeleteRange(decode(response))),
        _ => Effect::Put,
    }
}

/// Returns the id and the seconds of the lease that a response has granted or renewed.
pub fn lease_of(method: &Method, response: &Bytes) -> Option<(i64, i64)> {
    let is_lease = matches!(method, Method::LeaseGrant | Method::LeaseKeepAlive);
    is_lease.then(|| decode::<pb::LeaseKeepAliveResponse>(response)).map(|it| (it.id, it.ttl))
}

/// Any response, as far as all are alike: each begins with the header.
#[derive(Message)]
struct HeaderOnly {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
}

pub fn record_response(record: &mut CallRecord, response: &Bytes, has_comparisons: bool) {
    if record.is_write || record.revision == 0 {
        let header = decode::<HeaderOnly>(response).header;
        record.revision = header.map_or(0, |it| it.revision);
    }
    let effect = effect_of(&record.method, response);
    record.is_applied = record.is_write && effect != Effect::Nothing;
    record.is_deletion |= effect == Effect::Deletion;
    record.has_comparison_held =
        has_comparisons.then(|| decode::<pb::TxnResponse>(response).succeeded);
    (record.lease, record.ttl) = lease_of(&record.method, response).unwrap_or((record.lease, 0));
}
