//! Programs that must answer within a scrape, even on a busy machine.
//!
//! Linux divides CPU time among sessions first (`sched_autogroup_enabled`). Each node of a
//! supervisor has a session of its own. The children of all tests share one, and may starve.

use std::ffi::OsStr;
use std::process::Command;

/// Returns a command that runs `program` in a new session. The program ends with the test's thread,
/// because Ctrl-C no longer reaches it.
pub fn in_own_session(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setsid");
    command.args(["setpriv", "--pdeathsig", "KILL"]).arg(program);
    command
}
