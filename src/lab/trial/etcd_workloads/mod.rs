//! The workloads of etcd's API: `txn`, `lease`, `lock`, `lock-service`, `watch` and `kubernetes`.
//!
//! One [generator](kvraft_requests::Generator) makes all their requests, and a workload is a set of
//! its [weights](kvraft_requests::weights). The history has no operations for these workloads, only
//! the messages that the [recorder](crate::recorder) takes, and the checker's model judges them.

mod final_requests;
pub mod groups;
mod watches;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::final_requests::{creation, creation_with_compacted_read, list};
use self::groups::{Compaction, GroupOptions, Groups};
use self::watches::Follower;
use super::check::{TrialCheck, Unmet};
use crate::history_handle::HistoryHandle;
use crate::node_endpoints::NodeEndpoints;
use crate::watch_observations::WatchObservations;
use crate::workload::WorkloadKind;
use kvraft_checker::history::{Found, Outcome};
use kvraft_etcd_client::tap::tapped;
use kvraft_etcd_client::{Client, Kind, Options, pb, raw};
use kvraft_requests::{Call, CallKind};
use kvraft_types::{NodeId, Random};

/// Key of the transaction that must fail, after the prefix.
const FAILING_KEY: &str = "x";
/// Key of the last write, which every watch must receive.
const FINAL_KEY: &str = "w";

/// Time after which a client stops waiting for a lock, an election or the end of a stream.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of such calls at one time.
const MAX_WAITING: usize = 256;

/// Time limit for the watches to reach the last write.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct EtcdWorkloads {
    prefix: String,
    groups: Rc<Groups>,
    /// True if the run may end with a transaction that fails on a compacted revision.
    may_compact: bool,
    members: Vec<Member>,
    followers: Vec<Rc<Follower>>,
    /// Tasks of the followers, which outlast the clients.
    following: RefCell<JoinSet<()>>,
    seen: Rc<RefCell<WatchObservations>>,
    /// Calls that no client waits for.
    waiting: RefCell<JoinSet<()>>,
    /// First revision in a response.
    first: OnceCell<i64>,
    requests: Cell<u64>,
}

/// Node with a client that uses no other one.
#[derive(Clone)]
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

impl EtcdWorkloads {
    /// Starts the watches, the short ones in `tasks`. `members` must not be empty.
    pub fn start(
        options: &GroupOptions<'_>,
        groups: Rc<Groups>,
        members: Vec<Member>,
        clock: &HistoryHandle,
        tasks: &mut JoinSet<()>,
    ) -> EtcdWorkloads {
        let prefix = options.prefixes.objects();
        let seen = Rc::<RefCell<WatchObservations>>::default();
        let registers = groups.has(WorkloadKind::Watch).then_some(&options.prefixes.keys);
        let has_watches = registers.is_some() || groups.has(WorkloadKind::Kubernetes);
        let mut followers = Vec::new();
        let mut following = JoinSet::new();
        for member in &members {
            for followed in registers.into_iter().chain(has_watches.then_some(&prefix)) {
                let follower = Rc::new(Follower {
                    member: member.clone(),
                    prefix: followed.clone(),
                    reached: Cell::default(),
                    groups: groups.clone(),
                    seen: seen.clone(),
                    clock: clock.clone(),
                });
                following.spawn_local(follower.clone().run());
                followers.push(follower);
            }
        }
        let mut seeds = Random::from_seed(!options.seed);
        for kind in [WorkloadKind::Kubernetes, WorkloadKind::Watch] {
            if groups.has(kind) {
                let random = Random::from_seed(seeds.bits());
                tasks.spawn_local(watches::sample(kind, groups.clone(), members.clone(), random));
            }
        }
        EtcdWorkloads {
            prefix,
            may_compact: options.compaction == Compaction::Allowed
                && groups.has(WorkloadKind::Kubernetes),
            groups,
            members,
            followers,
            following: RefCell::new(following),
            seen,
            waiting: RefCell::default(),
            first: OnceCell::new(),
            requests: Cell::default(),
        }
    }

    /// Spends a client's turn on a request, or returns `None` to leave the turn to the registers.
    /// The outcome only tells the client whether to stay with its node.
    pub async fn take_turn(&self, client: &Client, random: &mut Random) -> Option<Outcome> {
        let Call { method, kind, message } =
            self.groups.for_turn(random)?.generator.borrow_mut().next_call();
        if let newest @ 1.. = self.groups.newest_revision() {
            self.first.get_or_init(|| newest);
        }
        self.requests.update(|count| count + 1);
        let served = Outcome::Ok { found: Found::Nothing, rev: None };
        if let CallKind::Unary | CallKind::Local = kind {
            return Some(match raw::call(client, method, kind == CallKind::Unary, message).await {
                Err(error) if !error.is_without_effect() => Outcome::Unknown,
                Err(error) if error.kind != Kind::Refused => Outcome::Failed,
                _ => served,
            });
        }
        let mut waiting = self.waiting.borrow_mut();
        while waiting.try_join_next().is_some() {}
        let client = client.clone();
        if waiting.len() < MAX_WAITING {
            waiting.spawn_local(async move {
                // The history has the outcome.
                let _ = timeout(WAIT_TIMEOUT, raw::read_stream(&client, method, message)).await;
            });
        }
        Some(served)
    }

    /// Returns `None` if no workload has watches.
    pub fn observations(&self) -> Option<WatchObservations> {
        (!self.followers.is_empty()).then(|| self.seen.borrow().clone())
    }

    /// Lists the keys through `nodes` and ends the watches, after all other clients have ended.
    pub async fn finish(&self, nodes: &[NodeEndpoints]) -> Vec<TrialCheck> {
        self.waiting.take();
        let is_checked = |member: &&Member| nodes.iter().any(|to| to.node == member.node);
        let answering = list_at(self.members.iter().filter(is_checked), &self.prefix).await;
        let Some(first) = answering.first() else {
            self.following.take();
            let nobody = Unmet::Unseen(format!("no node lists the keys {}…", self.prefix));
            return vec![TrialCheck::new("final lists", Err(nobody))];
        };
        let watched = self.check_watches(&answering).await;
        self.following.take();
        // These reads refute any false claim of a compaction.
        for at in [self.first.get().copied().unwrap_or_default(), self.groups.newest_revision(), 0]
        {
            list(&first.client, &self.prefix, at).await;
        }
        let count = answering.len();
        let requests = self.requests.get();
        let listed = format!("{count} nodes list the keys after {requests} requests");
        let watches = watched.map(|outcome| TrialCheck::new("watches", outcome));
        watches.into_iter().chain([TrialCheck::new("final lists", Ok(listed))]).collect()
    }

    /// Checks that each follower on these members receives one more write. Returns `None` if there
    /// is none, or if the cluster takes no writes, which another check reports.
    async fn check_watches(&self, members: &[Member]) -> Option<Result<String, Unmet>> {
        let mut last = 0;
        let end = Instant::now() + CATCH_UP_TIMEOUT;
        for prefix in BTreeSet::from_iter(self.followers.iter().map(|follower| &follower.prefix)) {
            let write = creation(&format!("{prefix}{FINAL_KEY}"));
            last = members[0].client.txn(write).await.ok()?.header.unwrap_or_default().revision;
            let is_behind = |follower: &&Rc<Follower>| {
                members.iter().any(|member| member.node == follower.member.node)
                    && follower.prefix == *prefix
                    && follower.reached.get() < last
            };
            while let Some(follower) = self.followers.iter().find(is_behind) {
                if Instant::now() >= end {
                    let node = follower.member.node;
                    let reached = follower.reached.get();
                    return Some(Err(Unmet::Broken(format!(
                        "the watch on node {node} reached only revision {reached} of {last}"
                    ))));
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        let WatchObservations { watches, events, .. } = self.observations()?;
        Some(Ok(format!("{watches} watches received {events} events, up to revision {last}")))
    }

    /// Sends a transaction that puts a key and reads a compacted revision, if that is allowed, and
    /// then runs `compare`. Returns `None` if it has sent nothing.
    ///
    /// In etcd before 3.7, only the member that answers refuses it (etcd-io/etcd#18667). All later
    /// revisions would differ between the members, so this must be the last request of a trial.
    /// Afterwards, the members that lack the key receive it too, which makes them equal again.
    pub async fn fail_on_compacted_read<T>(&self, compare: impl Future<Output = T>) -> Option<T> {
        if !self.may_compact {
            return None;
        }
        let key = format!("{}{FAILING_KEY}", self.prefix);
        for member in &self.members {
            let client = member.with_default_timeout().client;
            if !list(&client, &self.prefix, 0).await {
                continue;
            }
            // The history has the outcomes.
            let revision = self.groups.newest_revision();
            let _ = client.compact(pb::CompactionRequest { revision, physical: true }).await;
            let _ = client.txn(creation_with_compacted_read(&key)).await;
            list_at(self.members.iter(), &key).await;
            let compared = compare.await;
            // If this fails, the members differ as `compare` has reported.
            let _ = tapped(&client, None).txn(creation(&key)).await;
            return Some(compared);
        }
        None
    }
}

/// Returns the members that answer.
async fn list_at(members: impl Iterator<Item = &Member>, prefix: &str) -> Vec<Member> {
    let ask = async |member: Member| list(&member.client, prefix, 0).await.then_some(member);
    let members = members.map(Member::with_default_timeout);
    join_all(members.map(ask)).await.into_iter().flatten().collect()
}
