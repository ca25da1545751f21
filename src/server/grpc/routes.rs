//! Dispatch of calls to their services. Together with the list of methods in each service, it
//! replaces the table of generated code.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use tonic::Status;
use tonic::body::Body;

use super::admission::CallPermit;
use super::auth::Auth;
use super::backend::Backend;
use super::call::{Call, CallHead};
use super::call_metrics::CallMetrics;
use super::cluster::Cluster;
use super::election::Election;
use super::gateway::InternalCall;
use super::health::Health;
use super::kv::Kv;
use super::lease::LeaseService;
use super::lock::Lock;
use super::maintenance::Maintenance;
use super::query_offload::QueryOffloader;
use super::reflection::Reflection;
use super::request_body::RequestBody;
use super::response::GrpcResponse;
use super::startup_grace::StartupGrace;
use super::status::{self, denied};
use super::watch::WatchService;
use crate::access::{Access, AccessError, Action, ConnectionAccess};
use kvraft_kv::auth::Requirement;

/// Services of one connection.
pub struct Routes {
    pub backend: Rc<dyn Backend>,
    pub access: Rc<ConnectionAccess>,
    pub offloader: Rc<QueryOffloader>,
    pub call_metrics: Rc<CallMetrics>,
    pub startup_grace: Rc<StartupGrace>,
}

impl Routes {
    /// Answers one call. Its message must arrive within `limit`.
    pub async fn answer(
        &self,
        request: Request<Body>,
        limit: Duration,
        permit: Arc<CallPermit>,
    ) -> GrpcResponse {
        // Cheap: both share the same bytes.
        let uri = request.uri().clone();
        let path = uri.path();
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let (backend, tracker) = (Rc::clone(&self.backend), self.call_metrics.begins(path));
        let (head, body) = request.into_parts();
        let body = match RequestBody::new(&head.headers, body, Arc::clone(&permit)) {
            Ok(body) => body,
            Err(status) => {
                tracker.finish(status.code());
                return status.into_http();
            }
        };
        let head = CallHead(head);
        let mut call = Call { head, body, backend, tracker, limit, permit, meter: None };
        let admitted = tokio::select! {
            biased;
            admitted = self.admit(service, method, &call.head, &call.permit) => admitted,
            // The library would keep the request of a waiting call outside the budget.
            Err(status) = call.body.receive() => Err(status),
        };
        let access = match admitted {
            Ok(access) => access,
            Err(status) => return call.refuse(status),
        };
        call.meter.clone_from(&access.meter);
        let (backend, offloader) = (Rc::clone(&self.backend), Rc::clone(&self.offloader));
        let kv = Rc::new(Kv { backend, offloader, access, permit: Arc::clone(&call.permit) });
        let answered = match service {
            "etcdserverpb.KV" => kv.route(method, call).await,
            // Boxed, so that these futures do not enlarge that of every read and write.
            _ => match Box::pin(route_beyond_keys(kv, (service, method), call)).await {
                Ok(answered) => answered,
                Err(unknown) => return unknown.into_http(),
            },
        };
        answered.unwrap_or_else(|| status::unknown_method(service, method).into_http())
    }

    /// Waits until this node can serve the call, and returns the access of its caller.
    async fn admit(
        &self,
        service: &str,
        method: &str,
        call: &CallHead,
        permit: &CallPermit,
    ) -> Result<Access, Status> {
        if call.is_for_another_cluster(&*self.backend) {
            return Err(status::another_cluster());
        }
        begin_call(&*self.backend, service, method)?;
        if call.wants_leader() && self.backend.leader().is_none() {
            if service == "etcdserverpb.KV" {
                self.backend.count_refusal_without_leader(method == "Range");
            }
            return Err(status::no_leader());
        }
        let version = || self.backend.state().map(|state| state.version());
        self.startup_grace.wait_for_version((service, method), version).await;
        if (service, method) == ("etcdserverpb.Cluster", "MemberList") {
            self.startup_grace.wait_for_member_names(&*self.backend).await;
        }
        if call.0.extensions.get::<InternalCall>().is_some() {
            return Ok(self.access.as_system());
        }
        identify(&self.access, (service, method), call.token(), permit).await.map_err(denied)
    }
}

/// Must precede a call's first look at its node.
pub fn begin_call(backend: &dyn Backend, service: &str, method: &str) -> Result<(), Status> {
    backend.refresh();
    if backend.is_learner() && !is_allowed_on_learner(service, method) {
        return Err(status::not_supported_for_learner());
    }
    Ok(())
}

/// Identifies the caller and checks its limits, and the rights that do not depend on the message.
/// The services check all others.
pub async fn identify(
    connection: &Rc<ConnectionAccess>,
    (service, method): (&str, &str),
    token: &[u8],
    permit: &CallPermit,
) -> Result<Access, AccessError> {
    // A client that logs in again may still send its old token.
    if method == "Authenticate" || service.starts_with("grpc.") {
        return Ok(connection.without_token());
    }
    let timeout = permit.timeout;
    // An operator needs these two most when there is no leader.
    if !matches!(method, "Status" | "MemberList") {
        connection.wait_to_serve(timeout).await?;
    }
    let access = match token {
        [] => connection.without_token(),
        token => connection.identify(token, timeout).await?,
    };
    let action = Action::Call(method);
    match permit.method.is_subscription {
        true => Box::pin(access.admit_stream(action, timeout)).await?,
        false => access.admit(action)?,
    }
    match (service, method) {
        ("etcdserverpb.Maintenance", "Status" | "Alarm") | ("etcdserverpb.Cluster", _) => {
            // Not `require`: a node that has no state still reports its status and members.
            access.precheck(Requirement::Login, action, timeout).await?;
        }
        ("etcdserverpb.Maintenance", _) => {
            let action = Action::Admin(method, None);
            access.require(Requirement::Root, action, timeout).await?;
        }
        _ => {}
    }
    Ok(access)
}

/// Answers a call of any service but KV. Returns `None` if the service has no such method.
async fn route_beyond_keys(
    kv: Rc<Kv>,
    (service, method): (&str, &str),
    call: Call,
) -> Result<Option<GrpcResponse>, Status> {
    let (backend, access) = (Rc::clone(&kv.backend), kv.access.clone());
    let leases = Rc::new(LeaseService { kv: Rc::clone(&kv) });
    Ok(match service {
        "etcdserverpb.Lease" => leases.route(method, call).await,
        "v3lockpb.Lock" => Rc::new(Lock { leases, kv }).route(method, call).await,
        "v3electionpb.Election" => Rc::new(Election { leases, kv }).route(method, call).await,
        "etcdserverpb.Cluster" => Rc::new(Cluster { backend, kv }).route(method, call).await,
        "etcdserverpb.Maintenance" => {
            Rc::new(Maintenance { backend, kv }).route(method, call).await
        }
        "etcdserverpb.Watch" => WatchService { backend, access }.route(method, call).await,
        "etcdserverpb.Auth" => Auth { backend, access }.route(method, call).await,
        "grpc.health.v1.Health" => Health { access }.route(method, call).await,
        "grpc.reflection.v1.ServerReflection" | "grpc.reflection.v1alpha.ServerReflection" => {
            Reflection.route(method, call).await
        }
        _ => return Err(status::unknown_service(service)),
    })
}

/// True if a learner answers the method. The KV service itself checks that a range is serializable.
/// Snapshots are allowed because backups from a learner cost the voters nothing.
fn is_allowed_on_learner(service: &str, method: &str) -> bool {
    match service {
        "etcdserverpb.Maintenance" => matches!(method, "Status" | "Snapshot"),
        "etcdserverpb.KV" => method == "Range",
        service => !service.starts_with("etcdserverpb.") && !service.starts_with("v3"),
    }
}
