//! The workload `kubernetes`, which uses the store as Kubernetes's API server does.
//!
//! The clients of a trial spend some of their turns on a few shared keys. They write them in
//! transactions that compare `mod_revision`, and list them with limits and at past revisions.
//! Watches record every message as it arrives. [`kvraft_checker::kubernetes`] has the format of the
//! lines and the rules.

mod requests;
mod watches;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures::future::join_all;
use tokio::task::JoinSet;

use self::requests::{Flaw, Write};
use super::check::{TrialCheck, Unmet};
use super::history_handle::HistoryHandle;
use kvraft_etcd_client::{Client, Options};
use kvraft_types::{NodeId, Random};

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
/// Key that only transactions with a flaw write.
const LAST_KEY: &str = "x";
/// Range of all keys.
const ALL: [&str; 2] = ["a", "z"];
/// Maximum distance of a past or future revision from the newest one.
const MAX_DISTANCE: u64 = 200;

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
    history_handle: HistoryHandle,
    compaction: Compaction,
    members: Vec<Member>,
    last_id: Cell<u64>,
    /// Newest revision in a response, or 0 before the first one.
    newest: Cell<u64>,
    /// Last known `mod_revision` of each key. An absent key has 0.
    revisions: RefCell<BTreeMap<&'static str, u64>>,
    /// Number of recorded lines of each function.
    counts: RefCell<BTreeMap<&'static str, u64>>,
}

/// Node with a client that uses no other one.
pub(crate) struct Member {
    pub node: NodeId,
    pub client: Client,
}

impl Member {
    /// Returns a copy whose time limit does not depend on the workload.
    fn with_default_timeout(&self) -> Member {
        Member { node: self.node, client: self.client.with_options(Options::default()) }
    }
}

impl Objects {
    /// Starts the watches in `tasks`. `members` must not be empty.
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
            history_handle: history_handle.clone(),
            compaction,
            members,
            last_id: Cell::default(),
            newest: Cell::default(),
            revisions: RefCell::default(),
            counts: RefCell::default(),
        });
        objects.record(0, "begin", serde_json::json!({ "prefix": objects.prefix }));
        for index in 0..objects.members.len() {
            tasks.spawn_local(watches::follow(objects.clone(), index));
        }
        tasks.spawn_local(watches::sample(objects.clone(), Random::from_seed(!seed)));
        objects
    }

    /// Sends one random request to a node. Returns false if the node did not serve it.
    pub async fn perform(&self, node: NodeId, random: &mut Random) -> bool {
        let Some(member) = self.members.iter().find(|it| it.node == node) else { return false };
        if random.chance(0.4) {
            let at = if random.chance(0.5) { self.past_revision(random) } else { 0 };
            let listed = self.list(member, random_range(random), at, random.below(4)).await;
            return listed || at > 0;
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

    fn past_revision(&self, random: &mut Random) -> u64 {
        let newest = self.newest.get();
        newest - random.below(newest.clamp(1, MAX_DISTANCE))
    }

    /// Lists the keys through every node, after all other clients have ended.
    pub async fn finish(&self) -> TrialCheck {
        let answers = self.list_everywhere(ALL).await;
        let count = |f| self.counts.borrow().get(f).copied().unwrap_or(0);
        let [txns, ranges, watches, compactions] = ["txn", "range", "watch", "compact"].map(count);
        let seen = match answers {
            0 => Err(Unmet::Unseen(format!("no node lists the keys {}…", self.prefix))),
            _ => Ok(format!(
                "{answers} nodes list the keys after {txns} transactions, {ranges} ranges, \
                 {watches} watches and {compactions} compactions"
            )),
        };
        TrialCheck::new("final lists", seen)
    }

    /// Returns the number of nodes that answer.
    async fn list_everywhere(&self, range: [&str; 2]) -> usize {
        let list = async |it: &Member| self.list(&it.with_default_timeout(), range, 0, 0).await;
        join_all(self.members.iter().map(list)).await.into_iter().filter(|it| *it).count()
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
            if !self.list(member, ALL, 0, 0).await {
                continue;
            }
            self.compact(member, self.newest.get()).await;
            let put = [Write { key: LAST_KEY, expect: 0, delete: false }];
            let repair = self.txn_request(self.last_id.get() + 1, &put, None);
            // The history has the outcome.
            let _ = self.transact(member, &put, Some(Flaw::CompactedRead)).await;
            self.list_everywhere([LAST_KEY, ALL[1]]).await;
            let compared = compare.await;
            // If this fails, the members differ as `compare` has reported.
            let _ = member.client.txn(repair).await;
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
