//! A client that decides what is true. It knows nothing of the health: it writes and reads at each
//! node, over new connections and with the default timeout.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use futures::future::join_all;
use kvraft_etcd_client::{Client, Options, pb};

use crate::support::block_on;

const TIMEOUT: Duration = Duration::from_secs(5);

const PACE: Duration = Duration::from_millis(500);

/// Nodes at which both a put and a get have succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Served {
    All,
    Some,
    None,
}

/// Latest rounds that had the same result.
#[derive(Clone, Copy, Debug)]
pub struct Truth {
    pub served: Served,
    pub since: Instant,
    pub rounds: u32,
}

/// Client that runs until this value is dropped.
pub struct Witness(Arc<Mutex<Option<Truth>>>);

impl Witness {
    pub fn start(endpoints: &[String]) -> Witness {
        let truth = Arc::default();
        let shared = Arc::downgrade(&truth);
        let endpoints = endpoints.to_vec();
        std::thread::spawn(move || block_on(repeat_rounds(endpoints, shared)));
        Witness(truth)
    }

    /// Returns `None` until the first round has ended.
    pub fn truth(&self) -> Option<Truth> {
        *self.0.lock().unwrap()
    }
}

async fn repeat_rounds(endpoints: Vec<String>, shared: Weak<Mutex<Option<Truth>>>) {
    loop {
        let began = Instant::now();
        let served = try_all(&endpoints).await;
        let Some(shared) = shared.upgrade() else { return };
        // A failure was there when its request began, and a success only when that ended.
        let since = if served == Served::All { Instant::now() } else { began };
        let earlier = shared.lock().unwrap().filter(|truth| truth.served == served);
        let truth = earlier.unwrap_or(Truth { served, since, rounds: 0 });
        *shared.lock().unwrap() = Some(Truth { rounds: truth.rounds + 1, ..truth });
        drop(shared);
        tokio::time::sleep(PACE).await;
    }
}

pub async fn try_all(endpoints: &[String]) -> Served {
    let results = join_all(endpoints.iter().map(|endpoint| try_node(endpoint))).await;
    match results.iter().filter(|has_served| **has_served).count() {
        0 => Served::None,
        count if count == endpoints.len() => Served::All,
        _ => Served::Some,
    }
}

async fn try_node(endpoint: &str) -> bool {
    let options = Options::default().with_timeout(TIMEOUT).with_attempt_timeout(TIMEOUT);
    let client = Client::new([endpoint], options).unwrap();
    let put = pb::PutRequest { key: "witness".into(), value: "v".into(), ..Default::default() };
    let get = pb::RangeRequest { key: "witness".into(), ..Default::default() };
    let (put, get) = futures::join!(client.put(put), client.range(get));
    put.is_ok() && get.is_ok()
}
