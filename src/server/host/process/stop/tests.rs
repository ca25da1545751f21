use std::io::Read;
use std::process::{Command, Stdio};

use super::*;
use crate::process::Exit;

/// Starts a shell that runs `setup` and then waits.
fn shell(setup: &str) -> Process {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{setup}; echo; exec sleep 1000")]).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    Process::of_child(child).unwrap()
}

#[tokio::test]
async fn a_suspended_process_gets_its_chance_to_stop() {
    let process = shell(":");
    process.send(Signal::Pause).unwrap();
    while !process.is_paused() {
        tokio::task::yield_now().await;
    }
    let identities = [process.identity.clone()];
    assert!(!stop(&identities, Duration::from_secs(30)).await.unwrap());
    assert_eq!(process.ended().await.unwrap(), Exit::Signal(15));
    assert!(!stop(&identities, Duration::ZERO).await.unwrap(), "nothing is left to kill");
}

#[tokio::test]
async fn a_process_that_ignores_sigterm_is_killed() {
    let process = shell("trap '' TERM");
    let identities = [process.identity.clone()];
    assert!(stop(&identities, Duration::from_millis(10)).await.unwrap());
    assert_eq!(process.ended().await.unwrap(), Exit::Signal(9));
    assert_eq!(process.ended().await.unwrap(), Exit::Signal(9), "the status is kept");
}
