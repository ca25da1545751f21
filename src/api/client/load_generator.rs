//! Load generator for measurements, with a closed loop.
//!
//! Each client has one operation in flight and starts the next one when it is answered, as most
//! programs do. The rate thus shows what the store sustains, and the latencies show what a caller
//! experiences. The loop drives a [`Target`], so it can measure other stores too.
//!
//! # What can go wrong
//!
//! - *The load generator slows down the store on the same machine.* All clients are tasks of one
//!   thread, share a few connections, and create their values once.
//! - *The last operations distort the result.* Operations still in flight at the end are awaited.
//!   Their latencies count, so that an operation that hangs is visible. They do not count for the
//!   rate, which covers only the requested time.
//! - *A store that fails fast looks fast.* Errors are counted separately, never as operations.

use std::cell::RefCell;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hdrhistogram::Histogram;
use tokio::time::{Instant, sleep};

use super::{Client, ClientError};
use kvraft_kv::protocol::Consistency;
use kvraft_types::Random;

/// Maximum latency that the histogram distinguishes, in microseconds.
const LATENCY_MAX: u64 = 120_000_000;
/// Pause of a client after an error.
const ERROR_PAUSE: Duration = Duration::from_millis(10);
/// Number of puts in flight while the keys for the reads are written.
const FILL_IN_FLIGHT: usize = 64;

/// Store that can be put under load.
pub trait Target {
    /// Sets `key` to `value`.
    fn put(&self, key: Bytes, value: Bytes) -> impl Future<Output = Result<(), String>>;
    /// Reads `key`. With `stale`, it uses the store's cheapest kind of read.
    fn get(&self, key: Bytes, stale: bool) -> impl Future<Output = Result<(), String>>;
}

impl Target for Client {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        Client::put(self, key, value).await.map(drop).map_err(text)
    }

    async fn get(&self, key: Bytes, stale: bool) -> Result<(), String> {
        let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
        Client::get(self, key, consistency).await.map(drop).map_err(text)
    }
}

fn text(error: ClientError) -> String {
    error.to_string()
}

/// Kind of operations that the clients execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mix {
    Put,
    Get,
    StaleGet,
    /// Half puts, half linearizable gets.
    Mixed,
}

/// Parameters of a measurement.
#[derive(Clone, Debug)]
pub struct Workload {
    pub mix: Mix,
    pub clients: usize,
    pub value_bytes: usize,
    /// Number of keys. Each operation uses one of them, drawn uniformly.
    pub keys: u64,
    /// Time before the measurement. Operations in this time are executed but not counted.
    pub warm_up: Duration,
    /// Time of the measurement.
    pub duration: Duration,
    /// Seed for the choice of keys.
    pub seed: u64,
}

/// Result of a measurement.
#[derive(Clone, Debug)]
pub struct Report {
    /// Operations that succeeded within the time.
    pub operations: u64,
    pub errors: u64,
    pub first_error: Option<String>,
    pub duration: Duration,
    /// Latencies of all successful operations, in microseconds.
    pub latency: Histogram<u64>,
    /// Times from one successful operation to the next, of any client, in microseconds. They show
    /// how long the system as a whole was silent.
    pub gaps: Histogram<u64>,
}

impl Report {
    /// Returns the number of operations per second.
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.duration.as_secs_f64()
    }

    /// Returns the latency that a share of `quantile` (0 to 1) of the operations did not exceed.
    pub fn latency_at(&self, quantile: f64) -> Duration {
        Duration::from_micros(self.latency.value_at_quantile(quantile))
    }

    /// Returns the silence that a share of `quantile` (0 to 1) of the gaps did not exceed.
    pub fn gap_at(&self, quantile: f64) -> Duration {
        Duration::from_micros(self.gaps.value_at_quantile(quantile))
    }
}

/// Returns the key with the number `index`.
pub fn key(index: u64) -> Bytes {
    format!("bench/{index:012}").into()
}

/// Returns a value of `size` bytes that does not compress.
pub fn value(size: usize) -> Bytes {
    let mut random = Random::from_seed(size as u64);
    let mut bytes = Vec::with_capacity(size + 8);
    while bytes.len() < size {
        bytes.extend_from_slice(&random.bits().to_le_bytes());
    }
    bytes.truncate(size);
    bytes.into()
}

/// Writes every key once, so that reads find something.
pub async fn fill<T: Target>(targets: &[T], workload: &Workload) -> Result<(), String> {
    let value = value(workload.value_bytes);
    let mut in_flight = FuturesUnordered::new();
    for (index, target) in (0..workload.keys).zip(targets.iter().cycle()) {
        if in_flight.len() >= FILL_IN_FLIGHT
            && let Some(result) = in_flight.next().await
        {
            result?;
        }
        in_flight.push(target.put(key(index), value.clone()));
    }
    while let Some(result) = in_flight.next().await {
        result?;
    }
    Ok(())
}

struct Tally {
    report: Report,
    /// Start of the measurement.
    begin: Instant,
    /// End of the measurement.
    end: Instant,
    /// Time of the last success.
    last: Option<Instant>,
}

/// Runs `workload` against `targets`, and spreads the clients over them evenly.
pub async fn run<T: Target>(targets: &[T], workload: &Workload) -> Report {
    let value = value(workload.value_bytes);
    drive(targets, workload, async |target: &T, _, random: &mut Random| {
        let key = key(random.below(workload.keys.max(1)));
        match workload.mix {
            Mix::Put => target.put(key, value.clone()).await,
            Mix::Get => target.get(key, false).await,
            Mix::StaleGet => target.get(key, true).await,
            Mix::Mixed if random.chance(0.5) => target.put(key, value.clone()).await,
            Mix::Mixed => target.get(key, false).await,
        }
    })
    .await
}

/// Runs `workload`, but its clients execute `operate` instead. It gets the number of the client,
/// from 0, and the client's random generator for the choice of keys.
pub async fn drive<T>(
    targets: &[T],
    workload: &Workload,
    operate: impl AsyncFn(&T, usize, &mut Random) -> Result<(), String>,
) -> Report {
    let begin = Instant::now() + workload.warm_up;
    let report = Report {
        operations: 0,
        errors: 0,
        first_error: None,
        duration: workload.duration,
        latency: histogram(),
        gaps: histogram(),
    };
    let end = begin + workload.duration;
    let tally = RefCell::new(Tally { report, begin, end, last: None });
    // Computed seeds could lie a few steps apart in one sequence, and choose the same keys.
    let mut seeds = Random::from_seed(workload.seed);
    let mut clients: FuturesUnordered<_> = (0..workload.clients)
        .zip(targets.iter().cycle())
        .map(|(number, target)| client(target, number, seeds.bits(), &operate, &tally))
        .collect();
    while clients.next().await.is_some() {}
    drop(clients);
    tally.into_inner().report
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX, 3)
        .unwrap_or_else(|error| unreachable!("the bounds are constants: {error}"))
}

/// Runs the operations of one client, one after the other, until the time is over.
async fn client<T>(
    target: &T,
    number: usize,
    seed: u64,
    operate: &impl AsyncFn(&T, usize, &mut Random) -> Result<(), String>,
    tally: &RefCell<Tally>,
) {
    let mut random = Random::from_seed(seed);
    let end = tally.borrow().end;
    loop {
        let began = Instant::now();
        if began >= end {
            return;
        }
        let result = operate(target, number, &mut random).await;
        let failed = result.is_err();
        tally.borrow_mut().record(began, result);
        if failed {
            sleep(ERROR_PAUSE).await;
        }
    }
}

impl Tally {
    fn record(&mut self, began: Instant, result: Result<(), String>) {
        let now = Instant::now();
        if now < self.begin {
            return;
        }
        match result {
            Ok(()) => {
                if now <= self.end {
                    self.report.operations += 1;
                }
                let micros = now.duration_since(began).as_micros() as u64;
                self.report.latency.saturating_record(micros.max(1));
                if let Some(last) = self.last.replace(now) {
                    let micros = now.duration_since(last).as_micros() as u64;
                    self.report.gaps.saturating_record(micros.max(1));
                }
            }
            Err(error) => {
                self.report.errors += 1;
                self.report.first_error.get_or_insert(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use super::*;

    /// Target that answers after a fixed time. Every tenth put fails.
    #[derive(Default)]
    struct Fake {
        puts: Cell<u64>,
        gets: Cell<u64>,
    }

    impl Target for Fake {
        async fn put(&self, _: Bytes, value: Bytes) -> Result<(), String> {
            assert_eq!(value.len(), 100);
            sleep(Duration::from_millis(10)).await;
            self.puts.set(self.puts.get() + 1);
            if self.puts.get().is_multiple_of(10) { Err("tenth".into()) } else { Ok(()) }
        }

        async fn get(&self, _: Bytes, stale: bool) -> Result<(), String> {
            assert!(!stale);
            sleep(Duration::from_millis(2)).await;
            self.gets.set(self.gets.get() + 1);
            Ok(())
        }
    }

    fn workload(mix: Mix) -> Workload {
        Workload {
            mix,
            clients: 4,
            value_bytes: 100,
            keys: 50,
            warm_up: Duration::from_millis(500),
            duration: Duration::from_secs(10),
            seed: 1,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_matches_the_targets_rate_latency_and_errors() {
        let report = run(&[Fake::default(), Fake::default()], &workload(Mix::Put)).await;
        // Four clients, 10 ms for each put, and 10 ms more after each error.
        assert!((300.0..400.0).contains(&report.rate()), "{}", report.rate());
        assert_eq!(report.latency_at(0.5), Duration::from_millis(10).max(report.latency_at(0.01)));
        assert!(report.gap_at(1.0) <= Duration::from_millis(21), "{:?}", report.gap_at(1.0));
        assert!((report.errors as f64 / report.operations as f64 - 1.0 / 9.0).abs() < 0.01);
        assert_eq!(report.first_error.as_deref(), Some("tenth"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_clients_draw_their_keys_independently() {
        for seed in 0..4 {
            let drawn = RefCell::new(Vec::new());
            let draw = async |_: &(), _, random: &mut Random| {
                drawn.borrow_mut().push(random.bits());
                sleep(Duration::from_secs(1)).await;
                Ok(())
            };
            drive(&[()], &Workload { clients: 64, seed, ..workload(Mix::Put) }, draw).await;
            let drawn = drawn.into_inner();
            assert!(drawn.len() >= 640);
            assert_eq!(drawn.iter().collect::<BTreeSet<_>>().len(), drawn.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_mixed_load_is_half_puts_and_half_gets() {
        let targets = [Fake::default()];
        run(&targets, &workload(Mix::Mixed)).await;
        let (puts, gets) = (targets[0].puts.get() as f64, targets[0].gets.get() as f64);
        assert!((0.9..1.1).contains(&(puts / gets)), "{puts} puts, {gets} gets");
    }
}
