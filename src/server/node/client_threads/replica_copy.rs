//! The copy of the replica from which client threads read.
//!
//! # The problem
//! A client must not see an older state than the one that it, or another client, has been told of:
//!
//! 1. A put on one connection is acknowledged.
//! 2. A serializable get on another connection reaches another thread of the same node.
//! 3. In etcd, that get finds the put.
//!
//! # The rule
//! The replica's thread publishes a copy after each turn, before any reply of that turn leaves. A
//! client thread takes the newest copy for each request, and before each batch of replies. It keeps
//! its copy in between, so two looks without an `await` see the same state.
//!
//! A copy shares its data with the replica. The next turn copies only the nodes that it changes.

use std::cell::{Ref, RefCell};
use std::sync::Arc;

use tokio::sync::watch;

use kvraft_grpc::watch::Source;
use kvraft_kv::StateMachine;
use kvraft_peer::WireFormat;
use kvraft_replica::{Replica, ReplicaStatus};
use kvraft_storage::Disk;
use kvraft_types::{NodeId, Term};

/// Number of bytes from which another thread frees the data that only an old copy has kept.
const LARGE_GARBAGE_BYTES: u64 = 1 << 20;

pub struct ReplicaCopy {
    pub status: ReplicaStatus,
    /// `None` while the replica repairs its log.
    pub state: Option<StateMachine>,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub is_learner: bool,
    pub may_serve: bool,
    pub is_stopping: bool,
}

impl ReplicaCopy {
    pub fn of(replica: &Replica<impl WireFormat, impl Disk>, is_stopping: bool) -> Arc<Self> {
        Arc::new(ReplicaCopy {
            status: replica.status(),
            state: replica.with_state(StateMachine::clone),
            leader: replica.leader(),
            term: replica.term(),
            is_learner: replica.is_learner(),
            may_serve: replica.has_passed_barrier(),
            is_stopping,
        })
    }

    /// Replaces the published copy. Wakes the threads only if open streams may have to act.
    pub fn publish(mut self: Arc<Self>, published: &watch::Sender<Arc<ReplicaCopy>>) {
        let progress = |copy: &ReplicaCopy| {
            let watchable = copy.state.as_ref().map(StateMachine::watchable_revision);
            (copy.status.machine_applied, watchable, copy.leader)
        };
        // The old copy is dropped after the lock is released.
        published.send_if_modified(|copy| {
            std::mem::swap(copy, &mut self);
            progress(copy) != progress(&self)
        });
    }
}

/// The copy that one client thread uses.
pub struct CurrentCopy {
    pub published: watch::Receiver<Arc<ReplicaCopy>>,
    current: RefCell<Arc<ReplicaCopy>>,
}

impl CurrentCopy {
    pub fn new(published: watch::Receiver<Arc<ReplicaCopy>>) -> CurrentCopy {
        let current = RefCell::new(published.borrow().clone());
        CurrentCopy { published, current }
    }

    pub fn get(&self) -> Ref<'_, ReplicaCopy> {
        Ref::map(self.current.borrow(), |copy| &**copy)
    }

    /// Takes the newest copy. Returns false if there is no newer one.
    pub fn refresh(&self) -> bool {
        let published = self.published.borrow();
        if Arc::ptr_eq(&published, &self.current.borrow()) {
            return false;
        }
        let old = self.current.replace(published.clone());
        drop(published);
        if old.status.size > self.get().status.size + LARGE_GARBAGE_BYTES {
            tokio::task::spawn_blocking(|| drop(old));
        }
        true
    }
}

impl Source for CurrentCopy {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.get().state.iter().for_each(look);
    }
}
