//! Interface between the services and their node.

use std::fs::File;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::{FutureExt, TryFutureExt};

use super::watch::hub::Hub;
use crate::access::LocalReplica;
use kvraft_config::quota::Quota;
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_replica::ReplicaStatus;
use kvraft_types::{ClusterId, LeaseId, NodeId, Revision, Term};

/// Node, as seen by the services: a [`CopyBackend`](crate::copy_backend::CopyBackend), except in
/// their tests.
pub trait Backend {
    /// Sends a request to the replica. Returns its response, or a timeout error after `timeout`.
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response>;

    /// Answers a valid query from the local state. A linearizable query first waits until the state
    /// is known to be recent enough, but no longer than `timeout`. Returns `None` if the state is
    /// recent enough, but the query is too expensive for this thread. The caller can then
    /// query a [copy](Backend::state) on another thread.
    fn look(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>>;

    /// Asks the replica for its full status. Expensive: not for every call.
    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus>;

    /// Executes an admin request on this replica. It is not forwarded to other nodes.
    fn order(&self, order: AdminRequest, timeout: Duration)
    -> LocalBoxFuture<'static, AdminResult>;

    /// Returns a copy of the local state, which costs next to nothing, or `None` while the log is
    /// being repaired.
    fn state(&self) -> Option<StateMachine> {
        let mut copy = None;
        self.inspect(&mut |state| copy = Some(state.clone()));
        copy
    }

    /// Calls `look` with the local state, unless the log is being repaired.
    fn inspect(&self, look: &mut dyn FnMut(&StateMachine));

    /// False until the local state has caught up after the node's start.
    fn may_serve(&self) -> bool;

    /// True if this member has no vote and is not about to get one.
    fn is_learner(&self) -> bool;

    /// Opens the file of the newest snapshot, or returns why there is none.
    fn open_snapshot(&self) -> Result<SnapshotBytes, String>;

    /// Returns the leader, if this node knows one.
    fn leader(&self) -> Option<NodeId>;

    /// Counts a call about keys that asked for a leader, and was refused because there is none.
    fn count_refusal_without_leader(&self, is_read: bool);

    fn term(&self) -> Term;

    /// Returns the limit on the data that the cluster stores.
    fn quota(&self) -> Quota;

    /// Returns all leases that this node knows, and the revision of its state. The leader sorts
    /// them by expiry, soonest first; other nodes sort them by ID.
    fn leases(&self) -> LocalBoxFuture<'_, (Revision, Vec<LeaseId>)>;

    /// Brings the local state up to date. The services call this for each call and each request of
    /// a stream, so no client misses a change that another has been told of.
    fn refresh(&self);

    fn identity(&self) -> &Identity;

    /// Returns the hub, which delivers changes to watching clients and to services that wait for
    /// one.
    fn hub(&self) -> &Rc<Hub>;
}

/// Backend as access control uses it.
pub struct BackendReplica(pub Rc<dyn Backend>);

impl LocalReplica for BackendReplica {
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.0.ask(request, timeout)
    }

    fn catch_up(&self, timeout: Duration) -> LocalBoxFuture<'static, Result<(), Response>> {
        self.0.look(Query::Revision, Consistency::Linearizable, timeout).map_ok(drop).boxed_local()
    }

    fn may_serve(&self) -> bool {
        self.0.may_serve()
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.0.inspect(look);
    }
}

/// Identity of the node that answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// URL at which this node serves etcd's API, such as `http://127.0.0.1:…`.
    pub url: String,
}

/// Open snapshot file. It remains complete even when a newer snapshot replaces it.
#[derive(Clone, Debug)]
pub struct SnapshotBytes {
    pub(crate) file: Arc<File>,
    pub(crate) bytes: u64,
}
