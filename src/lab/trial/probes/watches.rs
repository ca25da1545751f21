//! Watches of the probes.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::{POLL_INTERVAL, Probes};
use kvraft_client::prefix_end;
use kvraft_etcd_client::{Client, Options, WatchError, WatchOptions, WatchResponse, Watcher};

/// Time for which the slow client reads nothing. At the default rate, that fills etcd's buffers.
const PAUSE: Duration = Duration::from_secs(4);
/// Time for which it catches up afterwards.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

fn watch(client: &Client, prefix: &str) -> Watcher {
    let key = Bytes::from(prefix.to_owned());
    let range_end = prefix_end(&key);
    client.watch(WatchOptions::default().with_key(key).with_range_end(range_end).with_prev_kv(true))
}

async fn read_until_error(watcher: &mut Watcher) -> WatchError {
    loop {
        if let Err(error) = watcher.next().await {
            return error;
        }
    }
}

/// Shows the model the keys of the probes, which nobody else watches.
pub async fn follow_own_keys(probes: Rc<Probes>) {
    while let Ok(client) = probes.connector.etcd_client(probes.next_nodes(), Options::default()) {
        read_until_error(&mut watch(&client, &probes.prefix)).await;
        sleep(POLL_INTERVAL).await;
    }
}

/// Stops reading a watch now and then, so that its node has to hold events back and catch up.
pub async fn read_slowly(probes: Rc<Probes>, prefix: String) {
    while let Ok(client) = probes.connector.slow_etcd_client(probes.next_nodes()) {
        let mut watcher = watch(&client, &prefix);
        if watcher.next().await.is_ok() {
            sleep(PAUSE).await;
            let mut has_events = false;
            let catch_up = async {
                while let Ok(WatchResponse::Events { .. }) = watcher.next().await {
                    has_events = true;
                }
            };
            let has_lasted = timeout(CATCH_UP_TIME, catch_up).await.is_err();
            probes.slow_reads.update(|count| count + u64::from(has_lasted && has_events));
        }
        sleep(POLL_INTERVAL).await;
    }
}
