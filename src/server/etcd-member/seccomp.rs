//! Interception of `fsync` and `fdatasync`, as in seccomp_unotify(2).
//!
//! Go makes its system calls without libc, so a preloaded library would miss them. This module is
//! `unsafe` because the crates that wrap these three calls need the C library libseccomp.

#![allow(unsafe_code, reason = "makes the system calls of seccomp")]

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;
use std::{io, mem};

use nix::errno::Errno;
use nix::libc::{self, BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
use rustix::event::{PollFd, PollFlags, poll};

/// Listener that decides on the syncs of the process that installed it, and of its descendants.
pub struct SyncFilter(OwnedFd);

/// Call that waits for its answer.
pub struct PendingSync {
    pub thread: u32,
    id: u64,
}

impl SyncFilter {
    pub fn install() -> io::Result<SyncFilter> {
        let step = |code: u32, k, jt| libc::sock_filter { code: code as u16, jt, jf: 0, k };
        // The filter is no security boundary, so it ignores the architecture.
        let mut steps = [
            step(BPF_LD | BPF_W | BPF_ABS, mem::offset_of!(libc::seccomp_data, nr) as u32, 0),
            step(BPF_JMP | BPF_JEQ, libc::SYS_fsync as u32, 2),
            step(BPF_JMP | BPF_JEQ, libc::SYS_fdatasync as u32, 1),
            step(BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
            step(BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0),
        ];
        let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
        // TSYNC_ESRCH makes kernels before 5.7 refuse: some of them cannot let a call continue.
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
            | libc::SECCOMP_FILTER_FLAG_TSYNC_ESRCH
            | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        nix::sys::prctl::set_no_new_privs()?;
        // SAFETY: the program outlives the call, which returns a descriptor that nothing else owns.
        unsafe {
            let mode = libc::SECCOMP_SET_MODE_FILTER;
            let result = libc::syscall(libc::SYS_seccomp, mode, flags, &program);
            let listener = Errno::result(result).map_err(explain_refusal)?;
            Ok(SyncFilter(OwnedFd::from_raw_fd(listener as i32)))
        }
    }

    /// Waits for a call. Returns `None` after the timeout, or if a signal has interrupted the call.
    pub fn next(&self, timeout: Option<Duration>) -> Option<PendingSync> {
        if let Some(timeout) = timeout {
            let mut listener = [PollFd::new(&self.0, PollFlags::IN)];
            poll(&mut listener, Some(&timeout.try_into().ok()?)).ok().filter(|ready| *ready > 0)?;
        }
        // SAFETY: the struct consists of integers, and is the one that this request fills.
        unsafe {
            let mut call: libc::seccomp_notif = mem::zeroed();
            let code = libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call);
            (code == 0).then_some(PendingSync { thread: call.pid, id: call.id })
        }
    }

    /// Lets a call proceed, or fails it with EIO. Has no effect on an interrupted call.
    pub fn answer(&self, call: &PendingSync, fails: bool) {
        let proceed = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        let (error, flags) = if fails { (-libc::EIO, 0) } else { (0, proceed) };
        let mut answer = libc::seccomp_notif_resp { id: call.id, val: 0, error, flags };
        // SAFETY: the struct is the one that this request reads.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &mut answer) };
    }
}

fn explain_refusal(error: Errno) -> io::Error {
    match error {
        Errno::EBUSY => io::Error::other(
            "another program already receives them; in WSL2, turn mirrored networking off",
        ),
        Errno::EINVAL | Errno::ENOSYS => io::Error::other("they need Linux 5.7 or later"),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_listener_is_not_blamed_on_the_version_of_the_kernel() {
        // A filter cannot be removed, but it ends with its thread.
        let [first, second] =
            std::thread::spawn(|| [SyncFilter::install(), SyncFilter::install()]).join().unwrap();
        let refusal = second.err().expect("a thread can have only one listener").to_string();
        match first {
            Ok(_) => assert!(refusal.contains("WSL2") && !refusal.contains("5.7"), "{refusal}"),
            Err(error) => assert_eq!(refusal, error.to_string()),
        }
    }
}
