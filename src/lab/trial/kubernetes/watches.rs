//! Watches of the workload. Each is one stream to one node.

use std::cell::Cell;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::requests::Write;
use super::{ALL, Compaction, KEYS, MAX_DISTANCE, Member, Objects, random_range};
use kvraft_etcd_client::{RawWatch, event_revision, pb};
use kvraft_types::Random;

/// Pause between two watches.
const PAUSE: Duration = Duration::from_millis(100);
/// Duration of a short watch. etcd serves watches of the past every 100 ms.
const SAMPLE_DURATION: Duration = Duration::from_millis(400);
/// Silence after which a watch requests a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// Time between compactions. It leaves the other watches a past to start from.
const COMPACTION_INTERVAL: Range<Duration> = Duration::from_secs(3)..Duration::from_secs(30);

/// Watches all keys on one node for as long as its stream lasts, also while the node is cut off.
/// `objects` owns this task.
pub async fn follow(objects: Weak<Objects>, member: Member) {
    loop {
        sleep(PAUSE).await;
        let started = objects.upgrade().filter(|it| it.newest.get() > 0);
        if let Some(create) = started.map(|it| it.next_watch(ALL, it.newest.get())) {
            watch(&member, create, false, &member.watched).await;
        }
    }
}

/// Runs short watches from the past, from the future and from the revision of a compaction.
pub async fn sample(objects: Rc<Objects>, mut random: Random) {
    let mut compact_at = Instant::now();
    for round in 0u64.. {
        sleep(PAUSE).await;
        let member = &objects.members[random.below(objects.members.len() as u64) as usize];
        let (keys, start, asks_at_once) = if objects.newest.get() == 0 {
            continue;
        } else if objects.compaction == Compaction::Allowed && Instant::now() >= compact_at {
            let Some(start) = compact_at_delete(&objects, member).await else { continue };
            compact_at = Instant::now() + random.duration(COMPACTION_INTERVAL);
            (ALL, start, false)
        } else if round % 3 == 0 {
            (ALL, objects.newest.get() + random.below(MAX_DISTANCE), true)
        } else {
            (random_range(&mut random), objects.past_revision(&mut random), true)
        };
        let create = objects.next_watch(keys, start);
        // The end of the time is the usual end of this watch.
        let _ = timeout(SAMPLE_DURATION, watch(member, create, asks_at_once, &Cell::new(0))).await;
    }
}

/// Deletes a key and compacts at that revision, which it returns. A store must keep this deletion
/// for watches, although no read needs it (etcd-io/etcd#18089).
async fn compact_at_delete(objects: &Objects, member: &Member) -> Option<u64> {
    let present = |key| Some((key, *objects.revisions.borrow().get(key).filter(|it| **it > 0)?));
    let (key, expect) = KEYS.into_iter().find_map(present)?;
    let rev =
        objects.transact(member, &[Write { key, expect, delete: true }], None).await.ok()??;
    objects.compact(&member.with_default_timeout(), rev).await;
    Some(rev)
}

impl Objects {
    fn next_watch(&self, keys: [&str; 2], start: u64) -> pb::WatchCreateRequest {
        self.counts.borrow_mut().watches += 1;
        pb::WatchCreateRequest {
            key: self.key(keys[0]),
            range_end: self.key(keys[1]),
            start_revision: start as i64,
            prev_kv: true,
            ..Default::default()
        }
    }
}

/// Reads one stream until it ends, and sets `reached` to the revision that it has reached.
/// `asks_at_once` requests progress together with the watch.
async fn watch(
    member: &Member,
    create: pb::WatchCreateRequest,
    asks_at_once: bool,
    reached: &Cell<u64>,
) {
    let Ok(mut stream) = RawWatch::open(&member.client, create, asks_at_once).await else { return };
    loop {
        match timeout(PROGRESS_INTERVAL, stream.next()).await {
            Err(_) => stream.ask_progress(),
            Ok(Err(_)) => return,
            Ok(Ok(message)) if message.created => {}
            Ok(Ok(message)) => {
                let progress = message.header.unwrap_or_default().revision as u64;
                reached.set(message.events.last().map_or(progress, |it| event_revision(it).0));
            }
        }
    }
}
