//! The clock by which faults end.
//!
//! # The problem
//!
//! A step of the calendar clock would prolong or shorten a fault. But several processes end the
//! same fault, and any of them may restart, so a process's own monotonic clock does not do either.
//!
//! # The rule
//!
//! The steady time is the kernel's time since the boot, plus an origin that makes it equal to the
//! Unix time until the calendar clock is set. A supervisor or a standalone node
//! [publishes](publish) its origin in a file, from which its successors and its children
//! [take](follow) it. Times leave these processes [on the calendar](to_calendar).

use std::fs;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use nix::time::ClockId;

use kvraft_text::unix_millis;

const FILE: &str = "clock-origin";

/// Smaller differences between the clocks come from reading one after the other.
const SMALLEST_STEP_MILLIS: u64 = 500;

static ORIGIN: OnceLock<Duration> = OnceLock::new();

fn since_boot() -> Duration {
    ClockId::CLOCK_BOOTTIME.now().expect("Linux has this clock").into()
}

fn origin() -> Duration {
    let now = || std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    *ORIGIN.get_or_init(|| now().saturating_sub(since_boot()))
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

pub fn steady_millis() -> u64 {
    (origin() + since_boot()).as_millis() as u64
}

/// Converts a steady time to the Unix time by the calendar clock as it is set now.
pub fn to_calendar(millis: u64) -> u64 {
    let (steady, calendar) = (steady_millis(), unix_millis());
    match steady.abs_diff(calendar) < SMALLEST_STEP_MILLIS {
        true => millis,
        false => millis.saturating_add(calendar).saturating_sub(steady),
    }
}

/// Takes the origin that was published in `directory` since the boot, unless the clock is in use.
pub fn follow(directory: &Path) {
    let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
    if let Some(nanos) = text.strip_prefix(&boot_id()).and_then(|rest| rest.parse().ok()) {
        let _ = ORIGIN.set(Duration::from_nanos(nanos));
    }
}

/// Same as [`follow`], and passes the origin on. A full disk must not prevent a start, so this
/// cannot fail.
pub fn publish(directory: &Path) {
    follow(directory);
    let text = format!("{}{}", boot_id(), origin().as_nanos());
    let _ = super::replace_file(&directory.join(FILE), text.as_bytes());
}
