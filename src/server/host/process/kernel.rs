//! The oldest kernel that kvraft supports, and the error for an older one.
//!
//! The check tries a system call instead of comparing versions: distributions add calls to old
//! kernels, and the seccomp filter of an old container runtime removes them from new ones.

use std::io;

use rustix::io::Errno;
use rustix::process::{PidfdFlags, getpid, pidfd_open};

/// First version of Linux with `pidfd_open`, the newest system call that a cluster needs.
const MINIMUM_VERSION: &str = "5.3";

/// Returns the version of the running kernel.
pub fn release() -> String {
    rustix::system::uname().release().to_string_lossy().into_owned()
}

/// Checks that this process can watch other processes.
pub fn check() -> io::Result<()> {
    let opened = pidfd_open(getpid(), PidfdFlags::empty());
    opened.map(drop).map_err(|error| explain("pidfd_open", error.into()))
}

/// Names the minimum version if `error` means that the system call `call` is missing. That call
/// must need no permission, because some filters answer an unknown call with EPERM.
pub fn explain(call: &str, error: io::Error) -> io::Error {
    if !matches!(Errno::from_io_error(&error), Some(Errno::NOSYS | Errno::PERM)) {
        return error;
    }
    let text = format!(
        "this system (Linux {}) does not offer the system call {call}: kvraft needs Linux \
         {MINIMUM_VERSION} or later, and no seccomp filter on that call",
        release()
    );
    io::Error::new(io::ErrorKind::Unsupported, text)
}
