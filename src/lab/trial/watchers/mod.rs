//! Watch clients of a trial, which watch the keys of the other clients and record what they
//! receive.
//!
//! Each node has two of them. The *steady* one watches all keys of the trial from beginning to end.
//! The *roaming* one watches a key or a prefix, from now on or from a past revision, and switches
//! to another range after some seconds. If the connection breaks, both continue on another node
//! from their last position. Even then, no event may be missing, repeated or out of order.
//!
//! # Progress
//!
//! A watch client that receives nothing cannot know that nothing happened. It therefore records
//! that it received *everything* up to a revision only if the store confirmed it. The confirmation
//! is either the events of a complete revision or the response to a progress request, which every
//! watch client sends regularly. Later events belong to the next line.
//!
//! # The end
//!
//! After the other clients have ended, each watch client must reach the store's last revision in
//! time. If the start of a watch was compacted, the client starts another watch from now on. If the
//! server ends a watch for any other reason, that is an error, because no injected fault causes it.

mod history_lines;
mod watch_client;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::watch_client::WatchClient;
use super::check::{TrialCheck, Unmet};
use super::connector::Connector;
use super::history_handle::HistoryHandle;
use super::node_endpoints::NodeEndpoints;
use kvraft_types::{NodeId, Random, Revision};

/// Number of watch clients per node.
const WATCHERS_PER_NODE: u64 = 2;
/// Time limit for all watch clients to reach the last revision.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);

/// Period in which a watch was established on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchPeriod {
    pub node: NodeId,
    /// Start in nanoseconds of the trial.
    pub since: u64,
    /// End, because the watch ended or its connection broke.
    pub until: u64,
}

/// Observations of all watch clients together.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct WatchObservations {
    pub watches: u64,
    pub events: u64,
    /// Number of connections that broke while a watch was established.
    pub interruptions: u64,
    pub compactions: u64,
    /// Longest time for which a steady watch client received neither events nor progress.
    pub longest_silence_seconds: f64,
    #[serde(skip)]
    pub stands: Vec<WatchPeriod>,
    /// First and last revision from which a historical watch can start.
    #[serde(skip)]
    past: Option<(u64, u64)>,
    /// Watches that the server ended, with the reason.
    #[serde(skip)]
    ended: Vec<String>,
}

impl WatchObservations {
    /// Records that a watch is established on `node`. Returns the index of this record.
    fn begin_period(&mut self, node: NodeId, now: u64) -> usize {
        self.stands.push(WatchPeriod { node, since: now, until: u64::MAX });
        self.stands.len() - 1
    }

    /// Records that a watch has ended or lost its connection.
    fn end_period(&mut self, index: Option<usize>, now: u64) {
        if let Some(period) = index.and_then(|index| self.stands.get_mut(index)) {
            period.until = now;
        }
    }
}

/// Draws a key to watch, and returns true with it if it is a prefix.
pub type Aim = Rc<dyn Fn(&mut Random) -> (String, bool)>;

/// All watch clients. If this value is dropped, they are aborted.
pub struct Watchers {
    last: watch::Sender<Option<(Revision, Instant)>>,
    tasks: Vec<JoinHandle<Result<(), String>>>,
    seen: Rc<RefCell<WatchObservations>>,
    /// Nodes on which a watch must reach the last revision.
    checked: Rc<RefCell<Vec<NodeId>>>,
}

impl Watchers {
    /// Returns the number of lanes that the watch clients use.
    pub fn lanes(nodes: &[NodeEndpoints]) -> u64 {
        WATCHERS_PER_NODE * nodes.len() as u64
    }

    /// Starts the watch clients. They use the lanes of `history_handle` from `lane` on. Must run on
    /// a `LocalSet`.
    pub fn start(
        seed: u64,
        prefix: &str,
        aim: &Aim,
        nodes: &[NodeEndpoints],
        lane: u64,
        history_handle: &HistoryHandle,
        connector: &Connector,
    ) -> Watchers {
        let (last, end) = watch::channel(None);
        let seen = Rc::new(RefCell::new(WatchObservations::default()));
        let checked = Rc::new(RefCell::new(nodes.iter().map(|it| it.node).collect()));
        let watch_client = |number: u64| WatchClient {
            home: (number / WATCHERS_PER_NODE) as usize,
            is_steady: number.is_multiple_of(WATCHERS_PER_NODE),
            lane: lane + number,
            random: Random::from_seed(seed ^ (number + 1).wrapping_mul(0xd1b5_4a32_d192_ed03)),
            prefix: prefix.to_owned(),
            aim: aim.clone(),
            nodes: nodes.to_vec(),
            connector: connector.clone(),
            history_handle: history_handle.clone(),
            seen: seen.clone(),
            checked: checked.clone(),
            end: end.clone(),
            last_response: Instant::now(),
        };
        let tasks = (0..Watchers::lanes(nodes)).map(watch_client);
        let tasks = tasks.map(|it| tokio::task::spawn_local(it.run())).collect();
        Watchers { last, tasks, seen, checked }
    }

    /// Same as [`Watchers::finish`], but does not wait for watches on other nodes than these.
    pub(crate) async fn finish_on(
        self,
        nodes: &[NodeEndpoints],
        last: Result<Revision, String>,
    ) -> (WatchObservations, TrialCheck) {
        self.checked.replace(nodes.iter().map(|it| it.node).collect());
        self.finish(last).await
    }

    /// Waits until all watch clients have received everything up to `last`, the store's last
    /// revision, or until their time limit is reached. If that revision is unknown, they end at
    /// once.
    pub async fn finish(
        mut self,
        last: Result<Revision, String>,
    ) -> (WatchObservations, TrialCheck) {
        let last = match last {
            Ok(last) => last,
            Err(why) => {
                let unseen = Unmet::Unseen(format!("the last revision is not known: {why}"));
                return (self.seen.borrow().clone(), TrialCheck::new("watches", Err(unseen)));
            }
        };
        self.last.send_replace(Some((last, Instant::now() + CATCH_UP_TIMEOUT)));
        let ended = join_all(self.tasks.drain(..)).await;
        let late = ended.into_iter().filter_map(|it| match it {
            Ok(done) => done.err(),
            Err(error) => Some(error.to_string()),
        });
        let seen = self.seen.borrow().clone();
        let mut wrong: Vec<String> = seen.ended.clone();
        wrong.extend(late);
        let reached = match wrong.is_empty() {
            true => Ok(format!(
                "{} watches received {} events; all reached revision {last}",
                seen.watches, seen.events
            )),
            false => Err(Unmet::Broken(wrong.join("; "))),
        };
        (seen, TrialCheck::new("watches", reached))
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
