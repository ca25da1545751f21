//! Dispatch of calls to their services. Together with the list of methods in each service, it
//! replaces the table of generated code.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use tonic::body::Body;

use super::admission::CallPermit;
use super::auth::Auth;
use super::backend::Backend;
use super::call::Call;
use super::call_metrics::CallMetrics;
use super::cluster::Cluster;
use super::election::Election;
use super::health::Health;
use super::kv::Kv;
use super::lease::LeaseService;
use super::lock::Lock;
use super::maintenance::Maintenance;
use super::reflection::Reflection;
use super::startup_grace::StartupGrace;
use super::status;
use super::watch::WatchService;

/// Services of one connection.
pub struct Routes {
    backend: Rc<dyn Backend>,
    call_metrics: Rc<CallMetrics>,
    startup_grace: Rc<StartupGrace>,
    kv: Rc<Kv>,
    leases: Rc<LeaseService>,
    lock: Rc<Lock>,
    election: Rc<Election>,
    cluster: Rc<Cluster>,
    maintenance: Rc<Maintenance>,
    watch: Rc<WatchService>,
    auth: Rc<Auth>,
}

impl Routes {
    pub fn new(kv: Kv, call_metrics: Rc<CallMetrics>, startup_grace: Rc<StartupGrace>) -> Routes {
        let (backend, kv) = (Rc::clone(&kv.backend), Rc::new(kv));
        let leases = Rc::new(LeaseService { kv: Rc::clone(&kv) });
        let own = (Rc::clone(&kv), Rc::clone(&leases));
        let (election, lock) = (own.clone(), own);
        Routes {
            lock: Rc::new(Lock { kv: lock.0, leases: lock.1 }),
            election: Rc::new(Election { kv: election.0, leases: election.1 }),
            leases,
            cluster: Rc::new(Cluster { backend: Rc::clone(&backend), kv: Rc::clone(&kv) }),
            maintenance: Rc::new(Maintenance { backend: Rc::clone(&backend), kv: Rc::clone(&kv) }),
            kv,
            watch: Rc::new(WatchService { backend: Rc::clone(&backend) }),
            auth: Rc::new(Auth { backend: Rc::clone(&backend) }),
            backend,
            call_metrics,
            startup_grace,
        }
    }

    /// Answers one call. Its message must arrive within `limit`.
    pub async fn answer(
        &self,
        request: Request<Body>,
        limit: Duration,
        permit: Arc<CallPermit>,
    ) -> http::Response<Body> {
        // Cheap: both share the same bytes.
        let uri = request.uri().clone();
        let path = uri.path();
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let (backend, tracker) = (Rc::clone(&self.backend), self.call_metrics.begins(path));
        let call = Call { request, backend, tracker, limit, permit };
        if call.wants_leader() && self.backend.leader().is_none() {
            return call.refuse(status::no_leader());
        }
        if self.backend.is_learner() && !is_allowed_on_learner(service, method) {
            return call.refuse(status::not_supported_for_learner());
        }
        if !matches!(service, "etcdserverpb.Maintenance" | "grpc.health.v1.Health") {
            self.startup_grace.wait_for_version(&*self.backend).await;
        }
        if path == "/etcdserverpb.Cluster/MemberList" {
            self.startup_grace.wait_for_member_names(&*self.backend).await;
        }
        let answered = match service {
            "etcdserverpb.KV" => self.kv.clone().route(method, call).await,
            "etcdserverpb.Lease" => self.leases.clone().route(method, call).await,
            "v3lockpb.Lock" => self.lock.clone().route(method, call).await,
            "v3electionpb.Election" => self.election.clone().route(method, call).await,
            "etcdserverpb.Cluster" => self.cluster.clone().route(method, call).await,
            "etcdserverpb.Maintenance" => self.maintenance.clone().route(method, call).await,
            "etcdserverpb.Watch" => self.watch.clone().route(method, call).await,
            "etcdserverpb.Auth" => self.auth.clone().route(method, call).await,
            "grpc.health.v1.Health" => Health.route(method, call).await,
            "grpc.reflection.v1.ServerReflection" | "grpc.reflection.v1alpha.ServerReflection" => {
                Reflection.route(method, call).await
            }
            _ => return status::unknown_service(service).into_http(),
        };
        answered.unwrap_or_else(|| status::unknown_method(service, method).into_http())
    }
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
