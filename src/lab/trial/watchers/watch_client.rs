//! One watch client, from its first watch to its last.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::WatchObservations;
use super::history_lines::{WatchLineWriter, WatchTarget};
use crate::connector::Connector;
use crate::history_handle::HistoryHandle;
use crate::node_endpoints::NodeEndpoints;
use kvraft_client::prefix_end;
use kvraft_etcd_client::{Options, WatchError, WatchOptions, WatchResponse, Watcher, unfiltered};
use kvraft_types::{NodeId, Random, Revision};

/// Time for which a roaming watch client watches the same range.
const WATCH_DURATION: std::ops::Range<Duration> = Duration::from_secs(2)..Duration::from_secs(12);
/// Interval between progress requests while the watch is established.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// Polling interval while the watch is not established. It is longer than the time that a node has
/// to open a watch.
const CONNECTING_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before another watch after one has failed.
const RETRY_DELAY: Duration = Duration::from_millis(250);

pub struct WatchClient {
    /// Index of the watch client's own node.
    pub home: usize,
    pub is_steady: bool,
    pub lane: u64,
    pub random: Random,
    /// Prefix of all keys of the trial.
    pub prefix: String,
    pub aim: super::Aim,
    pub nodes: Vec<NodeEndpoints>,
    pub connector: Connector,
    pub history_handle: HistoryHandle,
    pub seen: Rc<RefCell<WatchObservations>>,
    /// Nodes on which a watch must reach the last revision.
    pub checked: Rc<RefCell<Vec<NodeId>>>,
    /// Last revision to reach, and the time limit for it.
    pub end: watch::Receiver<Option<(Revision, Instant)>>,
    /// Time at which the watch client last received something.
    pub last_response: Instant,
}

/// Watch in progress.
struct OpenWatch {
    watcher: Watcher,
    lines: WatchLineWriter,
    /// True while the watch is established.
    is_established: bool,
    /// Index of the record of this period.
    period: Option<usize>,
    /// Time at which a roaming watch client switches to another range.
    switch_at: Instant,
}

/// Reason why the watch client ended a watch.
enum WatchEndReason {
    /// Another range is due.
    SwitchRange,
    /// The last revision has been reached.
    Reached,
    /// The trial ends without the node of this watch.
    NodeOmitted,
    /// The time limit for the last revision has been reached first.
    TimedOut,
}

impl WatchClient {
    /// Runs until the last revision is reached. The error explains why it was not.
    pub async fn run(mut self) -> Result<(), String> {
        let mut compacted = false;
        loop {
            let target = self.choose_target(compacted);
            let mut active = self.open_watch(&target)?;
            let over = self.watch(&mut active).await;
            active.lines.close(active.watcher.position());
            self.seen.borrow_mut().end_period(active.period.take(), self.history_handle.now());
            match over {
                Ok(WatchEndReason::SwitchRange) => compacted = false,
                Ok(WatchEndReason::Reached | WatchEndReason::NodeOmitted) => return Ok(()),
                Ok(WatchEndReason::TimedOut) => {
                    let at = active.watcher.position().map_or(0, |next| next.0.saturating_sub(1));
                    let node = self.nodes[self.home].node;
                    return Err(format!(
                        "the watch of {} that began on node {node} reached only revision {at}",
                        target.name
                    ));
                }
                Err(error) => {
                    compacted = matches!(error, WatchError::Compacted { .. });
                    self.on_error(&target, &error)?;
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn choose_target(&mut self, from_now: bool) -> WatchTarget {
        if self.is_steady {
            return WatchTarget { name: self.prefix.clone(), is_prefix: true, start: None };
        }
        let (name, is_prefix) = (self.aim)(&mut self.random);
        let revisions = self.seen.borrow().past.filter(|_| self.random.chance(0.5) && !from_now);
        let draw = |(first, last): (u64, u64)| first + self.random.below(last - first + 1);
        WatchTarget { name, is_prefix, start: revisions.map(draw).map(Revision) }
    }

    /// Opens a watch on the client's own node, or on another one if that fails.
    fn open_watch(&mut self, target: &WatchTarget) -> Result<OpenWatch, String> {
        let (before, after) = self.nodes.split_at(self.home);
        let client = self.connector.etcd_client(after.iter().chain(before), Options::default())?;
        let key = Bytes::from(target.name.clone());
        let range_end = if target.is_prefix { prefix_end(&key) } else { Bytes::new() };
        let options = WatchOptions::default()
            .with_key(key)
            .with_range_end(range_end)
            .with_start(target.start);
        self.seen.borrow_mut().watches += 1;
        Ok(OpenWatch {
            watcher: unfiltered(client.watch(options)),
            lines: WatchLineWriter::new(
                &self.history_handle,
                self.history_handle.process(self.lane),
                target,
            ),
            is_established: false,
            period: None,
            switch_at: Instant::now() + self.random.duration(WATCH_DURATION),
        })
    }

    async fn watch(&mut self, active: &mut OpenWatch) -> Result<WatchEndReason, WatchError> {
        loop {
            let wake_at = Instant::now()
                + if active.is_established { PROGRESS_INTERVAL } else { CONNECTING_POLL_INTERVAL };
            let end = *self.end.borrow_and_update();
            let wake_at = end.map_or(wake_at, |(_, until)| until.min(wake_at));
            let response = tokio::select! {
                response = active.watcher.next() => Some(response?),
                () = sleep_until(wake_at) => None,
                Ok(()) = self.end.changed() => None,
            };
            match response {
                Some(response) => self.on_response(active, response),
                None => active.watcher.ask_progress(),
            }
            let position = active.watcher.position();
            if let Some(next) = position {
                self.record_progress(next);
                active.lines.on_progress(next);
            }
            let is_over = |(last, _): (Revision, _)| position.is_some_and(|next| next > last);
            let is_late = |(_, until): (_, Instant)| Instant::now() >= until;
            match end {
                Some(end) if is_over(end) => return Ok(WatchEndReason::Reached),
                Some(_) if self.is_omitted(active) => return Ok(WatchEndReason::NodeOmitted),
                Some(end) if is_late(end) => return Ok(WatchEndReason::TimedOut),
                None if !self.is_steady
                    && active.is_established
                    && Instant::now() >= active.switch_at =>
                {
                    return Ok(WatchEndReason::SwitchRange);
                }
                _ => {}
            }
        }
    }

    fn is_omitted(&self, active: &OpenWatch) -> bool {
        let current = active.period.map(|period| self.seen.borrow().stands[period].node);
        !self.checked.borrow().contains(&current.unwrap_or(self.nodes[self.home].node))
    }

    fn on_response(&mut self, active: &mut OpenWatch, response: WatchResponse) {
        let mut seen = self.seen.borrow_mut();
        let silence = std::mem::replace(&mut self.last_response, Instant::now()).elapsed();
        if self.is_steady {
            let longest = &mut seen.longest_silence_seconds;
            *longest = longest.max(silence.as_secs_f64());
        }
        match response {
            WatchResponse::Created { from, endpoint } => {
                active.is_established = true;
                let at = |endpoints: &&NodeEndpoints| {
                    self.connector.etcd_endpoint(endpoints).is_some_and(|it| it == endpoint)
                };
                let node = self.nodes.iter().find(at).map(|endpoints| endpoints.node);
                active.lines.on_established(from, node);
                active.period = node.map(|node| seen.begin_period(node, self.history_handle.now()));
            }
            WatchResponse::Events { events, .. } => {
                seen.events += events.len() as u64;
                active.lines.on_events(&events);
            }
            WatchResponse::Progress(_) => {}
            WatchResponse::Interrupted { .. } => {
                active.is_established = false;
                seen.end_period(active.period.take(), self.history_handle.now());
                seen.interruptions += 1;
            }
        }
    }

    /// Records that some watch has received everything before `next`.
    fn record_progress(&self, next: Revision) {
        let revisions = &mut self.seen.borrow_mut().past;
        let (first, last) = revisions.unwrap_or((next.0, next.0));
        *revisions = Some((first, last.max(next.0)));
    }

    /// Processes the end of a watch. Returns an error if it is too late for another one.
    fn on_error(&mut self, target: &WatchTarget, error: &WatchError) -> Result<(), String> {
        let mut seen = self.seen.borrow_mut();
        match error {
            WatchError::Compacted { .. } => seen.compactions += 1,
            WatchError::Canceled { .. } => seen.ended.push(format!("{}: {error}", target.name)),
            _ => {}
        }
        match *self.end.borrow() {
            Some((_, until)) if Instant::now() >= until => Err(error.to_string()),
            _ => Ok(()),
        }
    }
}
