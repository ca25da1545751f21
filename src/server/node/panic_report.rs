//! Report of a panic, in the log and on standard error.

use std::io::{Write, stderr};

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use tokio::sync::SetOnce;

/// Message of the first panic in this process. Tokio would otherwise only end the task.
static FIRST_PANIC: SetOnce<String> = SetOnce::const_new();

/// Waits until any thread has panicked, and returns the message.
pub async fn first_panic() -> String {
    FIRST_PANIC.wait().await.clone()
}

/// Installs the hook that reports panics.
///
/// A node with a memory limit prints no backtrace. The standard library deadlocks if it runs out of
/// memory while it prints one, and the node would then hang instead of being restarted.
pub fn install() {
    let previous_hook = std::panic::take_hook();
    let wants_backtrace = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    std::panic::set_hook(Box::new(move |panic| {
        tracing::error!("{panic}");
        if wants_backtrace && is_memory_limited() {
            // A failure to report must not cause another panic.
            let _ = writeln!(stderr(), "{panic}");
        } else {
            previous_hook(panic);
        }
        let _ = FIRST_PANIC.set(panic.payload_as_str().unwrap_or("a thread panicked").to_owned());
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
    use crate::{NodeError, RunOptions};
    use kvraft_config::NodeConfig;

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

    #[test]
    fn a_panic_in_a_task_of_another_thread_stops_the_node() {
        const DIRECTORY: &str = "KVRAFT_TEST_NODE";
        let Ok(directory) = std::env::var(DIRECTORY) else {
            let directory = tempfile::tempdir().unwrap();
            let child = Command::new(std::env::current_exe().unwrap())
                .arg("a_panic_in_a_task_of_another_thread_stops_the_node")
                .env(DIRECTORY, directory.path())
                .output()
                .unwrap();
            let log = std::fs::read_to_string(directory.path().join("node.log")).unwrap();
            assert!(child.status.success() && log.contains("stopped: an invariant"), "{log}");
            return;
        };
        // A socket's path must be short.
        std::env::set_current_dir(&directory).unwrap();
        let config: NodeConfig = toml::from_str(&format!(
            "cluster_name = 'a'\ncluster = 1\nnode = 1\ndirectory = '{directory}'\n\
             peer = 'unix:/proc/self/cwd/p'\nclient = 'unix:/proc/self/cwd/c'\n\
             control = 'unix:/proc/self/cwd/o'\nhttp = '127.0.0.1:0'\ngrpc = '127.0.0.1:0'\n\
             clients.threads = 2"
        ))
        .unwrap();
        crate::join(&config).unwrap();
        std::thread::spawn(|| {
            let has_started = |log: String| log.contains("client threads: 2");
            while !std::fs::read_to_string("node.log").is_ok_and(has_started) {
                std::thread::sleep(Duration::from_millis(10));
            }
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(runtime.spawn(async { panic!("the reason") }))
        });
        let error = crate::run(config, RunOptions::default()).unwrap_err();
        assert!(matches!(&error, NodeError::Panicked(reason) if reason == "the reason"), "{error}");
    }
}
