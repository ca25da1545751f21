//! The services of etcd's API on one simulated node, from its start to its crash.
//!
//! The simulation owns the replica, so the services cannot refer to it. They get a copy of its
//! state for as long as they run, and leave their requests for the simulation to pass on.

use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::SimulatedCore;
use crate::node::{CLUSTER, Node};
use kvraft_grpc::direct::{DirectConnection, MemoryBudget};
use kvraft_grpc::watch::{Hub, HubOptions, Source, with_budget};
use kvraft_grpc::{Backend, Identity, SnapshotBytes};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_replica::ReplicaStatus;
use kvraft_types::{LeaseId, NodeId, Revision, Term};

pub type Task<T> = Pin<Box<dyn Future<Output = T>>>;

/// Place for the replica's response to a service.
pub type ResponseSlot = Rc<Cell<Option<Response>>>;

/// Request of a service to its replica.
pub struct ReplicaRequest {
    pub request: Request,
    pub timeout: Duration,
    pub response: ResponseSlot,
}

pub struct Server {
    /// Index of the node.
    pub node: usize,
    life: u64,
    pub budget: Arc<MemoryBudget>,
    backend: Rc<SimBackend>,
    /// Revision at which the hub last looked for changes.
    delivered: Cell<Revision>,
}

/// Copy of the state. It would slow the replica's next write if it were kept.
#[derive(Default)]
struct LentState(RefCell<Option<StateMachine>>);

struct SimBackend {
    identity: Identity,
    hub: Rc<Hub>,
    state: Rc<LentState>,
    term: Cell<Term>,
    leader: Cell<Option<NodeId>>,
    /// A call waits for each response before it makes its next request.
    request: Cell<Option<ReplicaRequest>>,
}

impl Server {
    pub fn new(node: &Node<impl SimulatedCore>) -> Server {
        let state = Rc::new(LentState::default());
        let budget = MemoryBudget::simulated(node.limits);
        let options = HubOptions { watches: node.limits.watches, ..HubOptions::default() };
        let backend = Rc::new(SimBackend {
            identity: Identity { cluster: CLUSTER, node: node.id, url: String::new() },
            hub: Rc::new(with_budget(Hub::new(state.clone(), options), Arc::clone(&budget))),
            state,
            term: Cell::default(),
            leader: Cell::default(),
            request: Cell::default(),
        });
        Server {
            node: node.id.0 as usize - 1,
            life: node.life,
            budget,
            backend,
            delivered: Cell::default(),
        }
    }

    pub fn connect(&self) -> DirectConnection {
        DirectConnection::new(self.backend.clone())
    }

    pub fn hub(&self) -> &Hub {
        &self.backend.hub
    }

    /// False once the node has crashed.
    pub fn runs_on(&self, node: &Node<impl SimulatedCore>) -> bool {
        self.life == node.life
    }

    /// Lets the services see the node's state during `work`. Returns `None` if it has crashed.
    pub fn run<T>(&self, node: &Node<impl SimulatedCore>, work: impl FnOnce() -> T) -> Option<T> {
        let replica = node.replica.as_ref().filter(|_| self.runs_on(node))?;
        self.backend.state.0.replace(Some(replica.state()?.clone()));
        self.backend.term.set(replica.term());
        self.backend.leader.set(replica.leader());
        let result = work();
        self.backend.state.0.take();
        Some(result)
    }

    /// Returns the request that the last work has made.
    pub fn take_request(&self) -> Option<ReplicaRequest> {
        self.backend.request.take()
    }

    pub fn deliver_changes(&self, node: &Node<impl SimulatedCore>) {
        let Some(state) = node.replica.as_ref().and_then(|it| it.state()) else { return };
        let revision = state.watchable_revision();
        let hub = &self.backend.hub;
        if self.delivered.replace(revision) != revision && hub.figures().watches > 0 {
            self.run(node, || while hub.step() {});
        }
    }
}

impl Source for LentState {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.0.borrow().iter().for_each(look);
    }
}

impl Backend for SimBackend {
    fn ask(&self, request: Request, timeout: Duration) -> Task<Response> {
        let response = ResponseSlot::default();
        self.request.set(Some(ReplicaRequest { request, timeout, response: response.clone() }));
        Box::pin(poll_fn(move |_| response.take().map_or(Poll::Pending, Poll::Ready)))
    }

    fn look(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> Task<Result<Option<Answer>, Response>> {
        let confirm =
            || self.ask(Request::Read { query: Query::Revision.encode(), consistency }, timeout);
        let confirmation = (consistency == Consistency::Linearizable).then(confirm);
        let state = self.state.clone();
        Box::pin(async move {
            if let Some(confirmation) = confirmation {
                match confirmation.await {
                    Response::Answer(_) => {}
                    refusal => return Err(refusal),
                }
            }
            Ok(state.0.borrow().as_ref().map(|state| state.query(&query)))
        })
    }

    fn state(&self) -> Option<StateMachine> {
        self.state.0.borrow().clone()
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.state.look(look);
    }

    fn is_learner(&self) -> bool {
        false
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader.get()
    }

    fn term(&self) -> Term {
        self.term.get()
    }

    fn leases(&self) -> (Revision, Vec<LeaseId>) {
        let all = self.hub.peek(|state| state.query(&Query::Leases { after: LeaseId(0) }));
        let Answer { revision, leases, .. } = all.unwrap_or_default();
        (revision, leases.iter().map(|lease| lease.id).collect())
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.hub
    }

    // Only the services for members and maintenance use the remaining methods.

    fn status(&self) -> ReplicaStatus {
        ReplicaStatus::nothing()
    }

    fn order(&self, _: AdminRequest, _: Duration) -> Task<AdminResult> {
        Box::pin(pending())
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        Err("a simulated snapshot has no file".to_owned())
    }
}
