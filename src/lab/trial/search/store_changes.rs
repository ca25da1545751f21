//! Changes of the store during a run. No call shows an expiry, or the write of a client without a
//! name.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use crate::program_link::ProgramLink;
use crate::search::kubernetes::resource::Resource;
use crate::search::record::{Change, RunRecord};
use kvraft_config::operator::OPERATOR;
use kvraft_control::call_record::{recorded_text, unix_micros};
use kvraft_control::relay::BACKGROUND_KEY;
use kvraft_etcd_client::{
    Client, Error, Event, Reason, WatchError, WatchOptions, WatchResponse, is_delete, pb,
};
use kvraft_types::Revision;

const MAX_CHANGES: usize = 200_000;

/// Number of refusals in a row after which kvctl's user counts as having lost its rights.
const MAX_DENIALS: u32 = 3;

/// Time without a change after which controllers count as idle, and the limit of the wait for it.
const QUIET_TIME: Duration = Duration::from_millis(400);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

const BACKGROUND_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the revision of the next write.
pub async fn next_revision(store: &Client) -> Result<Revision, Error> {
    let any_read = pb::RangeRequest { key: BACKGROUND_KEY.into(), ..Default::default() };
    let revision = store.range(any_read).await?.header.map_or(0, |header| header.revision);
    Ok(Revision(revision.unsigned_abs() + 1))
}

/// Adds all changes from revision `first` on to the record.
pub async fn collect(
    store: Client,
    first: Revision,
    link: Rc<ProgramLink>,
    record: Rc<RefCell<RunRecord>>,
) {
    let all = WatchOptions::default().with_key("\0".into()).with_range_end("\0".into());
    let watch = |start| store.watch(all.clone().with_start(Some(start)));
    let mut watcher = watch(first);
    let mut denials = 0;
    let omission = loop {
        match watcher.next().await {
            Ok(WatchResponse::Events { events, .. }) => {
                let mut record = record.borrow_mut();
                events.iter().for_each(|event| add(event, &link, &mut record));
                if record.changes.len() >= MAX_CHANGES {
                    break format!("findings about leases and watches after {MAX_CHANGES} changes");
                }
            }
            Ok(WatchResponse::Created { .. }) => denials = 0,
            Ok(_) => {}
            Err(WatchError::Compacted { compacted, .. }) => {
                record.borrow_mut().lacks_changes = true;
                watcher = watch(compacted);
            }
            // The test may have enabled authentication between the login and the watch.
            Err(error) if is_denial(&error) && denials < MAX_DENIALS => {
                denials += 1;
                watcher = watch(watcher.position().unwrap_or(first));
            }
            Err(error) if is_denial(&error) => {
                let why = format!("the test has deleted or changed kvctl's user `{OPERATOR}`");
                break format!("findings about leases and watches, because {why}: {error}");
            }
            Err(error) => break format!("findings about leases and watches: {error}"),
        }
    };
    let mut record = record.borrow_mut();
    record.lacks_changes = true;
    record.omissions.push(omission);
}

fn is_denial(error: &WatchError) -> bool {
    matches!(Reason::of_text(&error.to_string()), Some(Reason::Auth(_)))
}

fn add(event: &Event, link: &ProgramLink, record: &mut RunRecord) {
    let Some(item) = &event.kv else { return };
    let key = recorded_text(&item.key);
    if key == BACKGROUND_KEY {
        return;
    }
    let is_delete = is_delete(event);
    if let Some(kubernetes) = &mut record.kubernetes {
        if Resource::of_key(&key).is_none() {
            return;
        }
        kubernetes.note(&key, (!is_delete).then_some(&item.value));
    }
    if record.changes.last().is_none_or(|last| last.revision != item.mod_revision) {
        link.revisions.update(|count| count + 1);
    }
    record.changes.push(Change {
        micros: unix_micros(),
        revision: item.mod_revision,
        key,
        value_hash: xxh3_64(&item.value),
        lease: item.lease,
        is_create: item.version == 1,
        is_delete,
    });
}

/// Waits until the controllers have reacted to the events that the faults have held back.
pub async fn settle(link: &ProgramLink) {
    let quiet = async {
        let mut seen = None;
        while seen.replace(link.revisions.get()) != Some(link.revisions.get()) {
            sleep(QUIET_TIME).await;
        }
    };
    // A controller that writes all the time never settles.
    let _ = timeout(SETTLE_TIMEOUT, quiet).await;
}

/// Writes all the time, as the nodes of a real Kubernetes do. A compaction needs a write after the
/// event that it hides, and an idle API server makes only one in ten seconds.
pub async fn keep_writing(store: Client) {
    loop {
        sleep(BACKGROUND_INTERVAL).await;
        // A fault of the nodes may make a write fail.
        let _ =
            store.put(pb::PutRequest { key: BACKGROUND_KEY.into(), ..Default::default() }).await;
    }
}
