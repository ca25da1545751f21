//! Report of a panic, in the log and on standard error.

use std::io::{Write, stderr};

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};

const LOG_TARGET: &str = "kvraft::node::run";

/// Installs the hook that reports panics.
///
/// A node with a memory limit prints no backtrace. The standard library deadlocks if it runs out of
/// memory while it prints one, and the node would then hang instead of being restarted.
pub fn install() {
    let previous_hook = std::panic::take_hook();
    let wants_backtrace = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    std::panic::set_hook(Box::new(move |panic| {
        tracing::error!(target: LOG_TARGET, "{panic}");
        if wants_backtrace && is_memory_limited() {
            // A failure to report must not cause another panic.
            let _ = writeln!(stderr(), "{panic}");
        } else {
            previous_hook(panic);
        }
    }));
}

fn is_memory_limited() -> bool {
    [Resource::RLIMIT_DATA, Resource::RLIMIT_AS]
        .into_iter()
        .any(|resource| getrlimit(resource).is_ok_and(|(soft, _)| soft != RLIM_INFINITY))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::time::{Duration, Instant};

    use nix::sys::resource::setrlimit;

    use super::*;

    /// The test runs itself in another process, because limits and hooks apply to all threads.
    #[test]
    fn a_panic_without_memory_ends_the_process() {
        const IS_CHILD: &str = "KVRAFT_TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            install();
            setrlimit(Resource::RLIMIT_DATA, 1, 1).unwrap();
            panic!("the reason");
        }
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["a_panic_without_memory_ends_the_process", "--nocapture"])
            .envs([(IS_CHILD, "1"), ("RUST_BACKTRACE", "1")])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        while child.try_wait().unwrap().is_none() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        let has_ended = child.try_wait().unwrap().is_some();
        child.kill().unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        assert!(has_ended && output.contains("the reason"), "{output}");
    }
}
