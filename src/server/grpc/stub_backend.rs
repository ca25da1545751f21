//! Node stub for tests of the services. Supports watches if it has a hub. Leaves every request
//! unanswered, except queries for which the test supplies the answers.

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::backend::{Backend, BackendReplica, Identity, SnapshotBytes};
use super::watch::Hub;
use crate::access::{Access, ConnectionAccess};
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_net::tls::Remote;
use kvraft_replica::ReplicaStatus;
use kvraft_types::{ClusterId, LeaseId, NodeId, Revision, Term};

struct StubBackend {
    hub: Option<Rc<Hub>>,
    identity: Identity,
    answers: Option<fn(Query) -> Answer>,
}

/// Creates node 2 of cluster 1, in term 5, without a known leader.
pub fn node(hub: Option<&Rc<Hub>>) -> Rc<dyn Backend> {
    Rc::new(StubBackend { hub: hub.cloned(), identity: identity(), answers: None })
}

/// Creates the same node without a hub. `answers` answers its queries.
pub fn with_answers(answers: fn(Query) -> Answer) -> Rc<dyn Backend> {
    Rc::new(StubBackend { hub: None, identity: identity(), answers: Some(answers) })
}

/// Returns the access of an anonymous call to `backend`.
pub fn anonymous(backend: &Rc<dyn Backend>) -> Access {
    ConnectionAccess::new(
        Default::default(),
        BackendReplica(Rc::clone(backend)),
        "grpc",
        Remote::default(),
    )
    .without_token()
}

fn identity() -> Identity {
    Identity { cluster: ClusterId(1), node: NodeId(2), url: String::new() }
}

impl Backend for StubBackend {
    fn ask(&self, _: Request, _: Duration) -> LocalBoxFuture<'static, Response> {
        futures::future::pending().boxed_local()
    }

    fn look(
        &self,
        query: Query,
        _: Consistency,
        _: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
        match self.answers {
            Some(answers) => futures::future::ready(Ok(Some(answers(query)))).boxed_local(),
            None => futures::future::pending().boxed_local(),
        }
    }

    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus> {
        futures::future::ready(ReplicaStatus::nothing()).boxed_local()
    }

    fn order(&self, _: AdminRequest, _: Duration) -> LocalBoxFuture<'static, AdminResult> {
        futures::future::pending().boxed_local()
    }

    fn state(&self) -> Option<StateMachine> {
        None
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        match self.hub.as_ref().and_then(|hub| hub.peek(&mut *look)) {
            Some(()) => {}
            None => look(&StateMachine::new()),
        }
    }

    fn is_learner(&self) -> bool {
        false
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        Err("the stub has no snapshot".to_owned())
    }

    fn leader(&self) -> Option<NodeId> {
        None
    }

    fn term(&self) -> Term {
        Term(5)
    }

    fn leases(&self) -> LocalBoxFuture<'_, (Revision, Vec<LeaseId>)> {
        futures::future::ready((Revision(0), Vec::new())).boxed_local()
    }

    fn may_serve(&self) -> bool {
        true
    }

    fn count_refusal_without_leader(&self, _: bool) {}

    fn quota(&self) -> kvraft_config::quota::Quota {
        Default::default()
    }

    fn refresh(&self) {}

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        self.hub.as_ref().expect("watch tests must give the stub a hub")
    }
}
