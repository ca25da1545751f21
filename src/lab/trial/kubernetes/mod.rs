//! The workload `kubernetes`: the requests of Kubernetes's API server, and all others of etcd's
//! data API.
//!
//! The clients of a trial spend some of their turns on the requests of one shared [`Generator`].
//! Its watches are raw streams, which do not reconnect. The history has no operations for this
//! workload, only the messages that the [recorder](crate::recorder) takes.

mod requests;
mod watches;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::check::{TrialCheck, Unmet};
use crate::node_endpoints::NodeEndpoints;
use kvraft_etcd_client::tap::tapped;
use kvraft_etcd_client::{Client, Kind, Options, pb, raw};
use kvraft_requests::{Call, CallKind, Generator};
use kvraft_types::{NodeId, Random};

/// Beginning of the generator's keys, after the prefix.
pub const GENERATED: &str = "data/";

/// Key of the transaction that must fail.
const LAST_KEY: &str = "x";

/// Key of the last write, which every watch must receive.
const FINAL_KEY: &str = "w";
/// Range of all keys.
const ALL: [&str; 2] = ["a", "z"];
/// Time after which a client stops waiting for a lock, an election or the end of a stream.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of such calls at one time.
const MAX_WAITING: usize = 64;

/// Time limit for the watches to reach the last write.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Permission to discard the history of all keys in the cluster. It includes a request that makes
/// etcd's members diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    Never,
    Allowed,
}

/// Keys of the workload, and the clients' shared knowledge of them.
pub(crate) struct Objects {
    prefix: String,
    generator: Rc<RefCell<Generator>>,
    compaction: Compaction,
    members: Vec<Member>,
    /// One watch on each member, which outlasts the clients.
    followers: RefCell<JoinSet<()>>,
    /// Calls that no client waits for.
    waiting: RefCell<JoinSet<()>>,
    /// First revision in a response.
    first: OnceCell<i64>,
    requests: Cell<u64>,
    streams: Cell<u64>,
}

/// Node with a client that uses no other one.
#[derive(Clone)]
pub(crate) struct Member {
    node: NodeId,
    client: Client,
    /// Revision that the watch on this member has reached.
    watched: Rc<Cell<i64>>,
}

impl Member {
    pub fn new(node: NodeId, client: Client) -> Member {
        Member { node, client, watched: Rc::default() }
    }

    /// Returns a copy whose time limit does not depend on the workload.
    fn with_default_timeout(&self) -> Member {
        Member { client: self.client.with_options(Options::default()), ..self.clone() }
    }
}

impl Objects {
    /// Starts the watches, the short ones in `tasks`. `members` must not be empty.
    pub fn start(
        prefix: String,
        members: Vec<Member>,
        compaction: Compaction,
        seed: u64,
        generator: Rc<RefCell<Generator>>,
        tasks: &mut JoinSet<()>,
    ) -> Rc<Objects> {
        let objects = Rc::new(Objects {
            prefix,
            generator,
            compaction,
            members,
            followers: RefCell::default(),
            first: OnceCell::new(),
            waiting: RefCell::default(),
            requests: Cell::default(),
            streams: Cell::default(),
        });
        for member in &objects.members {
            let follow = watches::follow(Rc::downgrade(&objects), member.clone());
            objects.followers.borrow_mut().spawn_local(follow);
        }
        tasks.spawn_local(watches::sample(objects.clone(), Random::from_seed(!seed)));
        objects
    }

    /// Sends the next request to a node. Returns false if the node did not serve it.
    pub async fn perform(&self, node: NodeId) -> bool {
        let Some(member) = self.members.iter().find(|it| it.node == node) else { return false };
        if self.newest() > 0 {
            self.first.get_or_init(|| self.newest());
        }
        self.requests.update(|count| count + 1);
        let Call { method, kind, message } = self.generator.borrow_mut().next_call();
        if let CallKind::Unary | CallKind::Local = kind {
            let result = raw::call(&member.client, method, kind == CallKind::Unary, message).await;
            return result.err().is_none_or(|error| error.kind == Kind::Refused);
        }
        let mut waiting = self.waiting.borrow_mut();
        while waiting.try_join_next().is_some() {}
        let client = member.client.clone();
        if waiting.len() < MAX_WAITING {
            waiting.spawn_local(async move {
                // The history has the outcome.
                let _ = timeout(WAIT_TIMEOUT, raw::read_stream(&client, method, message)).await;
            });
        }
        true
    }

    /// Returns the newest revision in a response, or 0 before the first one.
    fn newest(&self) -> i64 {
        self.generator.borrow().newest_revision()
    }

    /// Lists the keys through `nodes` and ends the watches, after all other clients have ended.
    pub async fn finish(&self, nodes: &[NodeEndpoints]) -> TrialCheck {
        self.waiting.take();
        let members = self.members.iter().filter(|it| nodes.iter().any(|to| to.node == it.node));
        let answering = self.list_at(members, ALL).await;
        let checked = self.check_watches(&answering).await;
        self.followers.take();
        if let Some(member) = answering.first() {
            // These reads refute any false claim of a compaction.
            for at in [self.first.get().copied().unwrap_or_default(), self.newest(), 0] {
                self.list(member, self.range(ALL, at)).await;
            }
        }
        let seen = format!(
            "{} nodes list the keys after {} requests and {} streams of watches",
            answering.len(),
            self.requests.get(),
            self.streams.get()
        );
        TrialCheck::new("final lists", checked.map(|()| seen))
    }

    /// Checks that the watch on each of these members receives one more write.
    async fn check_watches(&self, members: &[Member]) -> Result<(), Unmet> {
        let nobody = || Unmet::Unseen(format!("no node lists the keys {}…", self.prefix));
        let writer = members.first().ok_or_else(nobody)?;
        // Another check reports a cluster that takes no writes.
        let Ok(written) = writer.client.txn(self.creation(FINAL_KEY)).await else { return Ok(()) };
        let last = written.header.unwrap_or_default().revision;
        let end = Instant::now() + CATCH_UP_TIMEOUT;
        while let Some(Member { node, watched, .. }) =
            members.iter().find(|it| it.watched.get() < last)
        {
            if Instant::now() >= end {
                let reached = watched.get();
                let why =
                    format!("the watch on node {node} reached only revision {reached} of {last}");
                return Err(Unmet::Broken(why));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the nodes that answer.
    async fn list_at(
        &self,
        members: impl Iterator<Item = &Member>,
        range: [&str; 2],
    ) -> Vec<Member> {
        let list = async |member| self.list(&member, self.range(range, 0)).await.then_some(member);
        let members = members.map(Member::with_default_timeout);
        join_all(members.map(list)).await.into_iter().flatten().collect()
    }

    /// Sends a transaction that puts a key and reads a compacted revision, if that is allowed, and
    /// then runs `compare`. Returns `None` if it has sent nothing.
    ///
    /// In etcd before 3.7, only the member that answers refuses it (etcd-io/etcd#18667). All later
    /// revisions would differ between the members, so this must be the last request of a trial.
    /// Afterwards, the members that lack the key receive it too, which makes them equal again.
    pub async fn fail_on_compacted_read<T>(&self, compare: impl Future<Output = T>) -> Option<T> {
        for member in self.members.iter().filter(|_| self.compaction == Compaction::Allowed) {
            let member = &member.with_default_timeout();
            if !self.list(member, self.range(ALL, 0)).await {
                continue;
            }
            // The history has the outcomes.
            let revision = self.newest();
            let _ = member.client.compact(pb::CompactionRequest { revision, physical: true }).await;
            let _ = member.client.txn(self.creation_with_compacted_read(LAST_KEY)).await;
            self.list_at(self.members.iter(), [LAST_KEY, ALL[1]]).await;
            let compared = compare.await;
            // If this fails, the members differ as `compare` has reported.
            let _ = tapped(&member.client, None).txn(self.creation(LAST_KEY)).await;
            return Some(compared);
        }
        None
    }
}
