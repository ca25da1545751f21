//! Watches of the workload.

use std::rc::{Rc, Weak};
use std::time::Duration;

use prost::Message;
use tokio::time::{sleep, timeout};

use super::{ALL, Member, Objects};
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

/// Watches all keys on one node for as long as its stream lasts, also while the node is cut off.
/// `objects` owns this task.
pub async fn follow(objects: Weak<Objects>, member: Member) {
    loop {
        sleep(PAUSE).await;
        let started = objects.upgrade().filter(|it| it.newest() > 0);
        if let Some(create) = started.map(|it| it.watch_of_all_keys()) {
            follow_stream(&member, create).await;
        }
    }
}

async fn follow_stream(member: &Member, create: pb::WatchCreateRequest) -> Option<()> {
    let request_union = Some(RequestUnion::CreateRequest(create));
    let first = vec![pb::WatchRequest { request_union }.encode_to_vec()];
    let mut stream = RawStream::open(&member.client, WATCH, first).await.ok()?;
    loop {
        let Ok(received) = timeout(PROGRESS_INTERVAL, stream.next()).await else {
            stream.send(progress_request());
            continue;
        };
        let message = pb::WatchResponse::decode(&received?[..]).ok().filter(|it| !it.canceled)?;
        if !message.created {
            let last = message.events.last().and_then(|event| event.kv.as_ref());
            let progress = message.header.unwrap_or_default().revision;
            member.watched.set(last.map_or(progress, |it| it.mod_revision));
        }
    }
}

/// Runs one short stream after another, with the generator's requests.
pub async fn sample(objects: Rc<Objects>, mut random: Random) {
    loop {
        sleep(PAUSE).await;
        let member = &objects.members[random.below(objects.members.len() as u64) as usize];
        if objects.newest() > 0 {
            sample_stream(&objects, member, 1 + random.below(MAX_ROUNDS)).await;
        }
    }
}

async fn sample_stream(objects: &Objects, member: &Member, rounds: u64) {
    objects.streams.update(|count| count + 1);
    let mut plan = StreamPlan::default();
    let mut next_round = || {
        [(); REQUESTS_PER_ROUND]
            .map(|()| objects.generator.borrow_mut().next_watch_request(&mut plan))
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

impl Objects {
    fn watch_of_all_keys(&self) -> pb::WatchCreateRequest {
        self.streams.update(|count| count + 1);
        pb::WatchCreateRequest {
            key: self.key(ALL[0]),
            range_end: self.key(ALL[1]),
            start_revision: self.newest(),
            prev_kv: true,
            fragment: true,
            ..Default::default()
        }
    }
}
