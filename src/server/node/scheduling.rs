//! Scheduling of a thread that serves many requests at once.
//!
//! # The problem
//! When all cores are busy, Linux lets a thread that wakes up take the core of another. A node then
//! interrupts its clients and peers for each message, and its batches stay tiny. The policy
//! `SCHED_BATCH` makes the thread wait for a core instead, and keeps its share of CPU time. But a
//! lone request would wait at every step too, and take four times as long beside busy programs.
//!
//! # The rule
//! A thread has that policy only while it serves several requests at once. With a free core, the
//! policy changes nothing.

use std::cell::Cell;

use nix::libc;

/// Number of concurrent requests from which a thread is busy.
const BUSY_REQUESTS: usize = 4;

/// Number of requests without so much company after which it is no longer busy. A busy thread often
/// answers all its requests together, and has none for a moment.
const QUIET_REQUESTS: usize = 16;

thread_local! {
    static IN_FLIGHT: Cell<usize> = const { Cell::new(0) };
    /// Number of quiet requests until the thread is no longer busy.
    static BUSY_FOR: Cell<usize> = const { Cell::new(0) };
}

/// Counts a request of the current thread until it is dropped.
#[derive(Debug)]
pub struct ThreadLoad(());

impl ThreadLoad {
    pub fn add_request() -> ThreadLoad {
        let busy_for = match IN_FLIGHT.replace(IN_FLIGHT.get() + 1) + 1 {
            BUSY_REQUESTS.. => QUIET_REQUESTS,
            _ => BUSY_FOR.get().saturating_sub(1),
        };
        match (BUSY_FOR.replace(busy_for), busy_for) {
            (0, 1..) => replace_policy(libc::SCHED_OTHER, libc::SCHED_BATCH),
            (1.., 0) => replace_policy(libc::SCHED_BATCH, libc::SCHED_OTHER),
            _ => {}
        }
        ThreadLoad(())
    }
}

impl Drop for ThreadLoad {
    fn drop(&mut self) {
        IN_FLIGHT.set(IN_FLIGHT.get() - 1);
    }
}

/// Leaves any other policy than `old` alone, because an operator has chosen it.
#[expect(unsafe_code, reason = "neither nix nor rustix wraps these calls")]
fn replace_policy(old: libc::c_int, new: libc::c_int) {
    // SAFETY: zero is valid for each field, and the kernel only reads the parameters. If it refuses
    // the policy, the thread keeps its old one.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        // musl's functions of these names always fail.
        if libc::syscall(libc::SYS_sched_getscheduler, 0) == libc::c_long::from(old) {
            libc::syscall(libc::SYS_sched_setscheduler, 0, new, &parameters);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy() -> libc::c_int {
        const POLICY_FIELD: usize = 38;
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        let (_, fields) = stat.rsplit_once(") ").unwrap();
        fields.split(' ').nth(POLICY_FIELD).unwrap().parse().unwrap()
    }

    fn serve(together: usize) {
        drop(Vec::from_iter((0..together).map(|_| ThreadLoad::add_request())));
    }

    #[test]
    fn only_a_busy_thread_waits_for_a_core_and_an_operators_policy_stays() {
        let initial = policy();
        let when_busy = if initial == libc::SCHED_OTHER { libc::SCHED_BATCH } else { initial };
        serve(BUSY_REQUESTS - 1);
        assert_eq!(policy(), initial);
        serve(BUSY_REQUESTS);
        (1..QUIET_REQUESTS).for_each(|_| serve(1));
        assert_eq!(policy(), when_busy);
        serve(1);
        assert_ne!(policy(), libc::SCHED_BATCH);

        replace_policy(policy(), libc::SCHED_IDLE);
        serve(BUSY_REQUESTS);
        assert_eq!(policy(), libc::SCHED_IDLE);
    }
}
