//! Clients that put keys at a steady pace, and remember what they saw.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use kvraft_etcd_client::{Client, Options, pb};
use tokio::time::MissedTickBehavior;

use crate::support::{Kind, block_on};

/// Time between two puts of one client. A closed loop would starve the other tests.
const PACE: Duration = Duration::from_millis(100);

/// The same in a Byzantine cluster, whose signatures would otherwise leave Prometheus no CPU time.
const BYZANTINE_PACE: Duration = Duration::from_secs(1);

fn options() -> Options {
    Options::default()
        .with_timeout(Duration::from_secs(3))
        .with_attempt_timeout(Duration::from_secs(2))
}

/// Time that a summary covers. The tiles' rates cover about as much.
const WINDOW: Duration = Duration::from_secs(4);

struct Put {
    ended: Instant,
    took: Duration,
    has_succeeded: bool,
}

/// Puts that have ended recently.
#[derive(Debug, Default)]
pub struct Experience {
    pub successes: usize,
    pub failures: usize,
    pub slowest: Duration,
}

impl Experience {
    pub fn per_second(&self) -> f64 {
        (self.successes + self.failures) as f64 / WINDOW.as_secs_f64()
    }
}

/// Clients that run until this value is dropped.
pub struct Clients(Arc<Mutex<Vec<Put>>>);

impl Clients {
    /// Starts one client for each endpoint, which tries that one first.
    pub fn start(kind: Kind, endpoints: &[String]) -> Clients {
        let pace = if kind == Kind::Byzantine { BYZANTINE_PACE } else { PACE };
        let puts = Arc::default();
        for first in 0..endpoints.len() {
            let mut endpoints = endpoints.to_vec();
            endpoints.rotate_left(first);
            let puts = Arc::downgrade(&puts);
            std::thread::spawn(move || block_on(keep_putting(endpoints, pace, puts)));
        }
        Clients(puts)
    }

    pub fn experience(&self) -> Experience {
        let puts = self.0.lock().unwrap();
        let recent = || puts.iter().filter(|put| put.ended.elapsed() < WINDOW);
        Experience {
            successes: recent().filter(|put| put.has_succeeded).count(),
            failures: recent().filter(|put| !put.has_succeeded).count(),
            slowest: recent().map(|put| put.took).max().unwrap_or_default(),
        }
    }
}

async fn keep_putting(endpoints: Vec<String>, pace: Duration, puts: Weak<Mutex<Vec<Put>>>) {
    let client = Client::new(endpoints, options()).unwrap();
    let mut pace = tokio::time::interval(pace);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        pace.tick().await;
        let began = Instant::now();
        let request =
            pb::PutRequest { key: "load".into(), value: "v".into(), ..Default::default() };
        let has_succeeded = client.put(request).await.is_ok();
        let Some(puts) = puts.upgrade() else { return };
        let put = Put { ended: Instant::now(), took: began.elapsed(), has_succeeded };
        puts.lock().unwrap().push(put);
    }
}
