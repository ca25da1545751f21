//! The workload `kubernetes`, which uses the store as Kubernetes's API server does.
//!
//! The clients of a trial spend some of their turns on a few shared keys. They write them in
//! transactions that compare `mod_revision`, and list them with limits and at past revisions.
//! Its watches are raw streams, which do not reconnect. The history has no operations for this
//! workload, only the messages that the [recorder](crate::recorder) takes.

mod requests;
mod watches;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::requests::{Flaw, Write};
use super::check::{TrialCheck, Unmet};
use super::generator::lease_id_range;
use super::history_handle::HistoryHandle;
use crate::node_endpoints::NodeEndpoints;
use kvraft_etcd_client::tap::tapped;
use kvraft_etcd_client::{Client, Options, pb};
use kvraft_types::{LeaseId, NodeId, Random};
use pb::range_request::SortOrder;

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
/// Key that only transactions with a flaw write.
const LAST_KEY: &str = "x";
/// Key of the last write, which every watch must receive.
const FINAL_KEY: &str = "w";
/// Range of all keys.
const ALL: [&str; 2] = ["a", "z"];
/// Maximum distance of a past or future revision from the newest one.
const MAX_DISTANCE: u64 = 200;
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
    unused_lease: LeaseId,
    compaction: Compaction,
    members: Vec<Member>,
    /// One watch on each member, which outlasts the clients.
    followers: RefCell<JoinSet<()>>,
    /// First revision in a response.
    first: OnceCell<u64>,
    /// Newest revision in a response, or 0 before the first one.
    newest: Cell<u64>,
    /// Last known `mod_revision` of each key. An absent key has 0.
    revisions: RefCell<BTreeMap<&'static str, u64>>,
    counts: RefCell<RequestCounts>,
}

#[derive(Clone, Copy, Default)]
struct RequestCounts {
    transactions: u64,
    ranges: u64,
    watches: u64,
    compactions: u64,
}

/// Node with a client that uses no other one.
#[derive(Clone)]
pub(crate) struct Member {
    node: NodeId,
    client: Client,
    /// Revision that the watch on this member has reached.
    watched: Rc<Cell<u64>>,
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
        history_handle: &HistoryHandle,
        tasks: &mut JoinSet<()>,
    ) -> Rc<Objects> {
        let objects = Rc::new(Objects {
            prefix,
            unused_lease: LeaseId(lease_id_range(history_handle.began_unix_millis()).start - 1),
            compaction,
            members,
            followers: RefCell::default(),
            first: OnceCell::new(),
            newest: Cell::default(),
            revisions: RefCell::default(),
            counts: RefCell::default(),
        });
        for member in &objects.members {
            let follow = watches::follow(Rc::downgrade(&objects), member.clone());
            objects.followers.borrow_mut().spawn_local(follow);
        }
        tasks.spawn_local(watches::sample(objects.clone(), Random::from_seed(!seed)));
        objects
    }

    /// Sends one random request to a node. Returns false if the node did not serve it.
    pub async fn perform(&self, node: NodeId, random: &mut Random) -> bool {
        let Some(member) = self.members.iter().find(|it| it.node == node) else { return false };
        if random.chance(0.4) {
            let request = self.random_list(random);
            let may_be_refused = request.revision > 0;
            return self.list(member, request).await || may_be_refused;
        }
        let first = random.below(KEYS.len() as u64) as usize;
        let count = if random.chance(0.25) { 3 } else { 1 };
        let write = |key: &&'static str| {
            let known = self.revisions.borrow().get(key).copied().unwrap_or(0);
            let expect = if random.chance(0.1) { 0 } else { known };
            Write { key, expect, delete: expect > 0 && random.chance(0.3) }
        };
        let writes: Vec<Write> = KEYS[first..].iter().take(count).map(write).collect();
        let flaw = random.chance(0.05).then_some(Flaw::MissingLease);
        self.transact(member, &writes, flaw).await.is_ok() || flaw.is_some()
    }

    fn random_list(&self, random: &mut Random) -> pb::RangeRequest {
        let at = match random.below(100) {
            0..45 => self.past_revision(random),
            45..50 => self.newest.get() + random.below(MAX_DISTANCE),
            _ => 0,
        };
        let order = if random.chance(0.1) { SortOrder::Descend } else { SortOrder::None };
        pb::RangeRequest {
            limit: random.below(4) as i64,
            sort_order: order.into(),
            serializable: random.chance(0.1),
            keys_only: random.chance(0.1),
            count_only: random.chance(0.1),
            ..self.range(random_range(random), at)
        }
    }

    fn past_revision(&self, random: &mut Random) -> u64 {
        let newest = self.newest.get();
        newest - random.below(newest.clamp(1, MAX_DISTANCE))
    }

    /// Lists the keys through `nodes` and ends the watches, after all other clients have ended.
    pub async fn finish(&self, nodes: &[NodeEndpoints]) -> TrialCheck {
        let members = self.members.iter().filter(|it| nodes.iter().any(|to| to.node == it.node));
        let answering = self.list_at(members, ALL).await;
        let checked = self.check_watches(&answering).await;
        self.followers.take();
        if let Some(member) = answering.first() {
            // These reads refute any false claim of a compaction.
            for at in [self.first.get().copied().unwrap_or_default(), self.newest.get(), 0] {
                self.list(member, self.range(ALL, at)).await;
            }
        }
        let RequestCounts { transactions, ranges, watches, compactions } = *self.counts.borrow();
        let seen = format!(
            "{} nodes list the keys after {transactions} transactions, {ranges} ranges, {watches} \
             watches and {compactions} compactions",
            answering.len()
        );
        TrialCheck::new("final lists", checked.map(|()| seen))
    }

    /// Checks that the watch on each of these members receives one more write.
    async fn check_watches(&self, members: &[Member]) -> Result<(), Unmet> {
        let nobody = || Unmet::Unseen(format!("no node lists the keys {}…", self.prefix));
        let put = [Write { key: FINAL_KEY, expect: 0, delete: false }];
        // Another check reports a cluster that takes no writes.
        let Ok(Some(last)) = self.transact(members.first().ok_or_else(nobody)?, &put, None).await
        else {
            return Ok(());
        };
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
            self.compact(member, self.newest.get()).await;
            let put = [Write { key: LAST_KEY, expect: 0, delete: false }];
            let repair = self.next_txn(&put, None);
            // The history has the outcome.
            let _ = self.transact(member, &put, Some(Flaw::CompactedRead)).await;
            self.list_at(self.members.iter(), [LAST_KEY, ALL[1]]).await;
            let compared = compare.await;
            // If this fails, the members differ as `compare` has reported.
            let _ = tapped(&member.client, None).txn(repair).await;
            return Some(compared);
        }
        None
    }
}

fn random_range(random: &mut Random) -> [&'static str; 2] {
    let first = random.below(KEYS.len() as u64) as usize;
    match random.chance(0.5) {
        true => ALL,
        false => [KEYS[first], KEYS.get(first + 4).unwrap_or(&ALL[1])],
    }
}
