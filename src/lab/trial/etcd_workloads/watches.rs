//! Watches of the workloads. They are raw streams, so no client library hides a wrong message.
//!
//! A *follower* watches all keys of a prefix on one node, also while the node is cut off. When its
//! stream breaks, it continues from its last revision. In the end, it must reach the last write.
//! Short streams beside the followers send the generator's requests, with any options.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use prost::Message;
use tokio::time::{Instant, sleep, timeout};

use super::Member;
use super::groups::{Group, Groups};
use crate::history_handle::HistoryHandle;
use crate::watch_observations::{WatchObservations, WatchPeriod};
use crate::workload::WorkloadKind;
use kvraft_client::prefix_end;
use kvraft_etcd_client::pb;
use kvraft_etcd_client::raw::RawStream;
use kvraft_requests::{StreamPlan, WATCH, progress_request};
use kvraft_types::Random;
use pb::watch_request::RequestUnion;

/// Pause between two streams.
const PAUSE: Duration = Duration::from_millis(100);

/// Time between two rounds of a short stream. etcd serves watches of the past every 100 ms.
const ROUND_DURATION: Duration = Duration::from_millis(200);
const MAX_ROUNDS: u64 = 5;

/// Requests of one round. They leave together, so that one for progress meets a watch that is
/// still behind.
const REQUESTS_PER_ROUND: usize = 2;

/// Silence after which a watch requests a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Follower {
    pub member: Member,
    pub prefix: String,
    /// Revision that the watch has reached, or 0 if it has yet to start.
    pub reached: Cell<i64>,
    pub groups: Rc<Groups>,
    pub seen: Rc<RefCell<WatchObservations>>,
    pub clock: HistoryHandle,
}

impl Follower {
    pub async fn run(self: Rc<Self>) {
        loop {
            sleep(PAUSE).await;
            let start = match self.reached.get() {
                0 => self.groups.newest_revision(),
                reached => reached,
            };
            if start == 0 {
                continue;
            }
            let mut period = None;
            self.follow_stream(start, &mut period).await;
            let Some(index) = period else { continue };
            let mut seen = self.seen.borrow_mut();
            seen.periods[index].until = self.clock.now();
            match self.reached.get() {
                0 => seen.compactions += 1,
                _ => seen.interruptions += 1,
            }
        }
    }

    /// Sets `period` to the index of its record when the watch is established.
    async fn follow_stream(&self, start_revision: i64, period: &mut Option<usize>) -> Option<()> {
        let create = pb::WatchCreateRequest {
            key: self.prefix.clone().into(),
            range_end: prefix_end(self.prefix.as_bytes()),
            start_revision,
            prev_kv: true,
            fragment: true,
            ..Default::default()
        };
        let request_union = Some(RequestUnion::CreateRequest(create));
        let first = vec![pb::WatchRequest { request_union }.encode_to_vec()];
        let mut stream = RawStream::open(&self.member.client, WATCH, first).await.ok()?;
        self.reached.set(start_revision);
        let mut last_message = Instant::now();
        loop {
            let Ok(received) = timeout(PROGRESS_INTERVAL, stream.next()).await else {
                stream.send(progress_request());
                continue;
            };
            let message = pb::WatchResponse::decode(&received?[..]).ok()?;
            let silence = std::mem::replace(&mut last_message, Instant::now()).elapsed();
            let mut seen = self.seen.borrow_mut();
            seen.longest_silence_seconds = seen.longest_silence_seconds.max(silence.as_secs_f64());
            seen.events += message.events.len() as u64;
            if message.compact_revision != 0 {
                self.reached.set(0);
            }
            if message.canceled {
                return None;
            } else if message.created {
                let node = self.member.node;
                let since = self.clock.now();
                *period = Some(seen.periods.len());
                seen.periods.push(WatchPeriod { node, since, until: u64::MAX });
                seen.watches += 1;
            } else {
                let last = message.events.last().and_then(|event| event.kv.as_ref());
                let progress = message.header.unwrap_or_default().revision;
                self.reached.set(last.map_or(progress, |item| item.mod_revision));
            }
        }
    }
}

/// Runs one short stream after another. That of `kubernetes` watches its own keys, and that of
/// `watch` the keys of all other workloads.
pub(super) async fn sample(
    workload: WorkloadKind,
    groups: Rc<Groups>,
    members: Vec<Member>,
    mut random: Random,
) {
    let is_watched =
        |kind| (kind == WorkloadKind::Kubernetes) == (workload == WorkloadKind::Kubernetes);
    while let Some(group) = groups.draw(&mut random, is_watched) {
        sleep(PAUSE).await;
        let member = &members[random.below(members.len() as u64) as usize];
        if groups.newest_revision() > 0 {
            sample_stream(group, member, 1 + random.below(MAX_ROUNDS)).await;
        }
    }
}

async fn sample_stream(group: &Group, member: &Member, rounds: u64) {
    let mut plan = StreamPlan::default();
    let mut next_round = || {
        [(); REQUESTS_PER_ROUND]
            .map(|()| group.generator.borrow_mut().next_watch_request(&mut plan))
    };
    let Ok(mut stream) = RawStream::open(&member.client, WATCH, next_round().into()).await else {
        return;
    };
    for round in 1..=rounds {
        let read_to_end = async { while stream.next().await.is_some() {} };
        if timeout(ROUND_DURATION, read_to_end).await.is_ok() || round == rounds {
            return;
        }
        next_round().into_iter().for_each(|request| stream.send(request));
    }
}
