//! Threads that run one simulation at a time, until there are no more seeds or the user interrupts.

use std::collections::BTreeSet;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep_until;

use kvraft_chaos::scenario::{ExpectationResult, Finding};
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_cli::output::Progress;
use kvraft_sim::{self as sim, Algorithm, Coverage, Report, Schedule, Simulate, SimulationOptions};

/// Combined results of many seeds.
#[derive(Debug, Default)]
pub struct Totals {
    pub seeds: u64,
    pub steps: u64,
    pub simulated: Duration,
    pub elapsed: Duration,
    pub acknowledged: u64,
    pub undecided: u64,
    pub coverage: Coverage,
    pub violations: Vec<Report>,
    /// Results of each expectation of a scenario: the number of seeds in which it held, and the
    /// number in which it was checked.
    pub findings: Vec<(Finding, u64, u64)>,
    pub interrupted: bool,
    /// First seed that has not finished.
    pub next: u64,
    /// Finished seeds after `next`.
    ahead: BTreeSet<u64>,
}

/// Time for which running simulations may continue after an interrupt. They are abandoned
/// afterwards.
const GRACE: Duration = Duration::from_secs(1);

/// Name of the threads in which a panic is a finding and not a crash.
pub const THREAD: &str = "sim";

/// Runs every seed of `seeds`. With `until_broken`, stops after the first failure. Seeds start in
/// order, so that the failures found are among the first ones.
pub async fn run(
    interrupt: &mut Interrupt,
    algorithm: Algorithm,
    seeds: Range<u64>,
    plan: &SimulationOptions,
    jobs: usize,
    what: &str,
    until_broken: bool,
) -> Result<Totals, Failure> {
    let began = Instant::now();
    let total = seeds.end - seeds.start;
    let next = Arc::new(AtomicU64::new(seeds.start));
    let stop = Arc::new(AtomicBool::new(false));
    let (sender, mut reports) = mpsc::channel::<Report>(256);
    let mut threads = Vec::new();
    for _ in 0..jobs.clamp(1, total.clamp(1, 512) as usize) {
        let (next, stop, sender, plan) =
            (Arc::clone(&next), Arc::clone(&stop), sender.clone(), plan.clone());
        let end = seeds.end;
        let work = move || {
            while !stop.load(Ordering::Relaxed) {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= end || sender.blocking_send(algorithm.run(seed, &plan)).is_err() {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name(THREAD.into()).spawn(work);
        threads.push(thread.map_err(|e| Failure::failed(format!("cannot start a thread: {e}")))?);
    }
    drop(sender);
    let progress = Progress::count(what, total);
    let mut totals = Totals { next: seeds.start, ..Totals::default() };
    let mut give_up_at = None;
    loop {
        let given_up = async move {
            match give_up_at {
                Some(at) => sleep_until(at).await,
                None => pending().await,
            }
        };
        tokio::select! {
            report = reports.recv() => match report {
                Some(report) => totals.add(report),
                None => break,
            },
            () = interrupt.wait() => {
                totals.interrupted = true;
                stop.store(true, Ordering::Relaxed);
                give_up_at = Some(tokio::time::Instant::now() + GRACE);
            }
            () = given_up => break,
        }
        if until_broken && !totals.violations.is_empty() {
            stop.store(true, Ordering::Relaxed);
        }
        let rate = totals.seeds as f64 / began.elapsed().as_secs_f64().max(1e-9);
        progress.position(totals.seeds);
        progress.message(format!("{rate:.0} seeds/s, {} failed", totals.violations.len()));
    }
    drop(progress);
    // Threads with abandoned simulations end with the process.
    for thread in threads.into_iter().filter(|thread| !totals.interrupted || thread.is_finished()) {
        // Each simulation catches its own panics.
        let _ = thread.join();
    }
    totals.elapsed = began.elapsed();
    totals.violations.sort_by_key(|report| report.seed);
    Ok(totals)
}

impl Totals {
    fn add(&mut self, report: Report) {
        self.seeds += 1;
        self.ahead.insert(report.seed);
        while self.ahead.remove(&self.next) {
            self.next += 1;
        }
        self.steps += report.steps;
        self.simulated += report.lived;
        self.acknowledged += report.acknowledged;
        self.undecided += report.undecided;
        self.coverage += &report.coverage;
        for (index, finding) in report.findings.iter().enumerate() {
            if self.findings.len() <= index {
                self.findings.push((finding.clone(), 0, 0));
            }
            let (_, held, judged) = &mut self.findings[index];
            *held += u64::from(finding.held == ExpectationResult::Yes);
            *judged += u64::from(finding.held != ExpectationResult::Unknown);
        }
        if report.broken.is_some() && self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(report);
        }
    }
}

/// Maximum number of failures to keep.
const MAX_VIOLATIONS: usize = 1_000;

/// Runs long work in its own thread. After an interrupt, the thread ends with the process.
async fn run_on_thread<T: Send + 'static>(
    interrupt: &mut Interrupt,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let (sender, done) = oneshot::channel();
    let work = move || {
        // The receiver is gone only after an interrupt.
        let _ = sender.send(work());
    };
    let thread = std::thread::Builder::new().name(THREAD.into()).spawn(work);
    thread.map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
    tokio::select! {
        done = done => done.map_err(|_| Failure::failed("the simulator itself failed")),
        () = interrupt.wait() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    }
}

/// Runs one simulation.
pub async fn run_one(
    interrupt: &mut Interrupt,
    algorithm: Algorithm,
    schedule: Schedule,
    tracing: bool,
) -> Result<Report, Failure> {
    run_on_thread(interrupt, move || algorithm.run_schedule(schedule, tracing)).await
}

/// Reduces a failing simulation to a small one.
pub async fn shrink(
    interrupt: &mut Interrupt,
    algorithm: Algorithm,
    schedule: Schedule,
) -> Result<Option<(Schedule, sim::Report)>, Failure> {
    let progress = Progress::count("shrinking", sim::shrink::MAX_RUNS as u64);
    let (sender, mut runs) = mpsc::unbounded_channel();
    let work = run_on_thread(interrupt, move || {
        sim::shrink(algorithm, schedule, &mut |runs| {
            // The receiver is gone only if the command has ended.
            let _ = sender.send(runs);
        })
    });
    tokio::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            Some(finished) = runs.recv() => progress.position(finished as u64),
        }
    }
}
