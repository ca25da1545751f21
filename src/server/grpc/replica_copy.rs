//! The copy of the replica from which every client reads, on whichever thread it is served.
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
//! thread takes the newest copy for each request, and after each reply of the replica. It keeps its
//! copy in between, so two looks without an `await` see the same state.
//!
//! A copy shares its data with the replica. The next turn copies only the nodes that it changes.

use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::watch::{Hub, Source};
use kvraft_core_api::Consensus;
use kvraft_kv::StateMachine;
use kvraft_net::runtime::Runtime;
use kvraft_replica::Replica;
use kvraft_storage::Disk;
use kvraft_types::{NodeId, Term};

/// Number of bytes from which another thread frees the data that only an old copy has kept.
const LARGE_GARBAGE_BYTES: u64 = 1 << 20;

/// Interval at which a thread without requests and watches follows the replica. An old copy keeps
/// replaced data in memory, but following every turn would wake all threads for each write.
const IDLE_REFRESH_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct ReplicaCopy {
    /// `None` while the replica repairs its log.
    pub state: Option<StateMachine>,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub is_learner: bool,
    /// False until the replica has caught up after its start.
    pub may_serve: bool,
    pub is_stopping: bool,
}

impl ReplicaCopy {
    pub fn of(replica: &Replica<impl Consensus, impl Disk>, is_stopping: bool) -> ReplicaCopy {
        ReplicaCopy {
            state: replica.with_state(StateMachine::clone),
            leader: replica.leader(),
            term: replica.term(),
            is_learner: replica.is_learner(),
            may_serve: replica.has_passed_barrier(),
            is_stopping,
        }
    }

    /// Returns the facts whose change an open stream may have to act on.
    fn progress(&self) -> impl PartialEq + use<> {
        let position = |state: &StateMachine| (state.applied_index(), state.watchable_revision());
        (self.state.as_ref().map(position), self.leader)
    }

    fn size(&self) -> Option<u64> {
        self.state.as_ref().map(StateMachine::size)
    }
}

/// A thread's way to the published copies.
pub type Copies = watch::Receiver<Arc<ReplicaCopy>>;

/// The side of the replica's thread.
pub struct CopyPublisher {
    published: watch::Sender<Arc<ReplicaCopy>>,
    empty: Arc<ReplicaCopy>,
}

impl CopyPublisher {
    pub fn new(first: ReplicaCopy) -> CopyPublisher {
        CopyPublisher { published: watch::Sender::new(Arc::new(first)), empty: Arc::default() }
    }

    pub fn subscribe(&self) -> Copies {
        self.published.subscribe()
    }

    /// Returns the number of subscriptions.
    pub fn readers(&self) -> usize {
        self.published.receiver_count()
    }

    /// Returns true if a thread that takes the newest copy sees all that `replica` has applied.
    pub fn has_published(&self, replica: &Replica<impl Consensus, impl Disk>) -> bool {
        let published = self.published.borrow();
        published.state.as_ref().map(StateMachine::applied_index)
            == replica.with_state(StateMachine::applied_index)
    }

    /// Replaces the published copy. Wakes the threads only if open streams may have to act.
    pub fn publish(&self, copy: ReplicaCopy) {
        let mut other = Arc::new(copy);
        // The old copy is dropped after the lock is released.
        self.published.send_if_modified(|published| {
            std::mem::swap(published, &mut other);
            published.progress() != other.progress()
        });
    }

    /// Drops the copy before a turn, if only the replica's `own` thread reads. Nobody can read
    /// during the turn then, and the replica changes its data in place.
    pub fn withdraw_unless_shared(&self, own: &CurrentCopy) {
        if self.readers() == 1 {
            self.published.send_replace(Arc::clone(&self.empty));
            own.current.replace(Arc::clone(&self.empty));
        }
    }
}

/// The copy that one thread uses.
pub struct CurrentCopy {
    published: Copies,
    current: RefCell<Arc<ReplicaCopy>>,
}

impl CurrentCopy {
    pub fn new(published: Copies) -> CurrentCopy {
        let current = RefCell::new(published.borrow().clone());
        CurrentCopy { published, current }
    }

    pub fn get(&self) -> Ref<'_, ReplicaCopy> {
        Ref::map(self.current.borrow(), |copy| &**copy)
    }

    /// Takes the newest copy. Returns false if there is no newer one.
    fn refresh(&self, runtime: &Runtime) -> bool {
        let published = self.published.borrow();
        if Arc::ptr_eq(&published, &self.current.borrow()) {
            return false;
        }
        let old = self.current.replace(published.clone());
        drop(published);
        if old.size() > Some(self.get().size().unwrap_or(0) + LARGE_GARBAGE_BYTES) {
            runtime.spawn_blocking(|| drop(old));
        }
        true
    }
}

impl Source for CurrentCopy {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.get().state.iter().for_each(look);
    }
}

/// The copy of one thread, and the hub that delivers its changes to the thread's watches.
#[derive(Clone)]
pub struct CopyReader {
    pub copy: Rc<CurrentCopy>,
    pub hub: Rc<Hub>,
}

impl CopyReader {
    pub fn new(published: Copies, create_hub: impl FnOnce(Rc<dyn Source>) -> Hub) -> CopyReader {
        let copy = Rc::new(CurrentCopy::new(published));
        CopyReader { hub: Rc::new(create_hub(copy.clone())), copy }
    }

    /// Takes the newest copy.
    pub fn refresh(&self) {
        if self.copy.refresh(&self.hub.budget.runtime) {
            self.hub.notice_changes();
        }
    }

    /// Takes new copies on a client thread when no request does.
    pub async fn follow_replica(self) {
        let mut published = self.copy.published.clone();
        while published.changed().await.is_ok() {
            self.refresh();
            self.hub.budget.runtime.timeout(IDLE_REFRESH_INTERVAL, self.hub.until_used()).await;
        }
    }
}
