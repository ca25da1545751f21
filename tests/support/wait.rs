//! Waiting for a condition. No test sleeps, or has a polling loop of its own.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Limit of every wait. Only a test that fails anyway reaches it, so it suits a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(100);

/// Limit of one command. It exceeds the longest run of `kvctl verify` on a busy machine.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the time until the next attempt. The interval grows, because most attempts start a
/// process, and so take CPU time from the nodes that they wait for.
fn interval(waited: Duration) -> Duration {
    (waited / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)
}

/// Returns the time until the next attempt, or fails the test.
#[track_caller]
fn next_interval(start: Instant, problem: impl Display) -> Duration {
    let waited = start.elapsed();
    assert!(waited < TIMEOUT, "timed out: {problem}");
    interval(waited)
}

/// Repeats `attempt` until it succeeds. After [`TIMEOUT`], the test fails with the last error.
#[track_caller]
pub fn wait_for<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(problem) => std::thread::sleep(next_interval(start, problem)),
        }
    }
}

/// Repeats `attempt` until it succeeds. After `limit`, it returns the last error.
pub fn wait_at_most<T, E>(
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => std::thread::sleep(interval(start.elapsed())),
            result => return result,
        }
    }
}

/// Same as [`wait_for`], inside a runtime.
pub async fn wait_for_async<T, E: Display>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(problem) => tokio::time::sleep(next_interval(start, problem)).await,
        }
    }
}

/// Waits until `condition` is true. `what` is the message if it never is.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(|| condition().then_some(()).ok_or(what))
}

/// Waits inside a runtime until `attempt` returns a value. `what` is the message if it never does.
pub async fn eventually<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    wait_for_async(async || attempt().await.ok_or(what)).await
}

/// Runs a future on a single thread with local tasks, as kvctl and the nodes do.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, future)
}
