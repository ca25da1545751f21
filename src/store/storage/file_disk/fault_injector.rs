//! Fault injection for the real disk.
//!
//! The owner of a disk keeps its [`DiskFaultInjector`] and sets the faults. The disk's thread
//! checks them before each operation. Without faults, that costs one load of a flag.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::super::disk::Operation;
use kvraft_config::DiskFaultPolicy;
use kvraft_types::Random;

/// Control for the faults of a disk. All clones control the same disk.
#[derive(Clone, Debug, Default)]
pub struct DiskFaultInjector(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    active: AtomicBool,
    state: Mutex<InjectorState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct InjectorState {
    policy: DiskFaultPolicy,
    /// True if the single sync that must fail has failed.
    sync_failed: bool,
    stopping: bool,
}

impl DiskFaultInjector {
    /// Replaces all faults with `policy`. An operation that is being delayed continues after the
    /// delay in `policy`.
    pub fn set(&self, policy: DiskFaultPolicy) {
        let mut state = self.state();
        state.sync_failed &= policy.sync_error;
        self.0.active.store(!policy.is_empty(), Ordering::Release);
        state.policy = policy;
        self.0.changed.notify_all();
    }

    /// Ends all delays, because the log has stopped.
    pub(super) fn stop(&self) {
        self.state().stopping = true;
        self.0.changed.notify_all();
    }

    /// Locks the state. Its value is consistent after every step, so a panic of another holder is
    /// harmless.
    fn state(&self) -> MutexGuard<'_, InjectorState> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_active(&self) -> bool {
        self.0.active.load(Ordering::Acquire)
    }

    /// Blocks the caller for as long as the operation must be delayed.
    pub(super) fn wait(&self, random: &mut Random) {
        if !self.is_active() {
            return;
        }
        let (begin, sample) = (Instant::now(), random_fraction(random));
        let mut state = self.state();
        loop {
            let left = delay(&state.policy, sample).saturating_sub(begin.elapsed());
            if left.is_zero() || state.stopping {
                return;
            }
            let waited = self.0.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Returns an error if `operation` must fail.
    pub(super) fn fails(&self, operation: &Operation, random: &mut Random) -> io::Result<()> {
        if !self.is_active() {
            return Ok(());
        }
        let state = self.state();
        let policy = &state.policy;
        let fails =
            |probability: f64, random: &mut Random| match random_fraction(random) < probability {
                true => Err(io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())),
                false => Ok(()),
            };
        match operation {
            Operation::Create { .. } | Operation::Allocate { .. } | Operation::Write { .. }
                if policy.full =>
            {
                Err(io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error()))
            }
            Operation::Write { .. } => fails(policy.write_errors, random),
            Operation::Read { .. } => fails(policy.read_errors, random),
            _ => Ok(()),
        }
    }

    /// Returns true if the current sync is the one that must fail.
    pub(super) fn fails_sync(&self) -> bool {
        if !self.is_active() {
            return false;
        }
        let mut state = self.state();
        let fails = state.policy.sync_error && !state.sync_failed;
        state.sync_failed |= fails;
        fails
    }

    /// Returns two flags: true if writes are held back until they are synced, and true if half of
    /// each is written at once.
    pub(super) fn holds_back(&self) -> (bool, bool) {
        if !self.is_active() {
            return (false, false);
        }
        let state = self.state();
        let DiskFaultPolicy { lose_unsynced, torn, sync_error, .. } = state.policy;
        // A failing sync loses the writes that it should have saved.
        (lose_unsynced || torn || sync_error && !state.sync_failed, torn)
    }
}

/// Returns a random number, evenly distributed from 0 to 1.
fn random_fraction(random: &mut Random) -> f64 {
    random.bits() as f64 / u64::MAX as f64
}

/// Returns the delay of an operation for a random number `sample` from 0 to 1.
fn delay(policy: &DiskFaultPolicy, sample: f64) -> Duration {
    let (delay, jitter) = (policy.delay_millis as f64, policy.jitter_millis as f64);
    Duration::from_secs_f64((delay + (2.0 * sample - 1.0) * jitter).max(0.0) / 1e3)
}
