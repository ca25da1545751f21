//! Long calls of the supervisor, with its progress messages.

use std::time::Duration;

use crate::common::interrupt::Interrupt;
use crate::failure::{Exit, Failure};
use crate::output::Progress;
use kvraft_control::{ControlError, SupervisorClient};

/// Interval between updates of the progress line.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for `call` and [follows](follow) it.
pub async fn with_progress<T>(
    supervisor: &SupervisorClient,
    what: &str,
    call: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, Failure> {
    tokio::select! {
        // Ctrl-C must be handled before the call begins.
        biased;
        failure = follow(supervisor, what) => Err(failure),
        done = call => done.map_err(Failure::from),
    }
}

/// Shows the progress that the supervisor reports, until Ctrl-C cancels the call.
pub async fn follow(supervisor: &SupervisorClient, what: &str) -> Failure {
    let mut interrupt = match Interrupt::new() {
        Ok(interrupt) => interrupt,
        Err(failure) => return failure,
    };
    let spinner = Progress::spinner(what);
    let watch = async || -> std::convert::Infallible {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Ok(status) = supervisor.status().await else { continue };
            let message = status.nodes.iter().find_map(|node| {
                node.progress.as_ref().map(|progress| format!("node {} {progress}", node.node))
            });
            spinner.message(message.unwrap_or_else(|| what.to_owned()));
        }
    };
    tokio::select! {
        never = watch() => match never {},
        () = interrupt.wait() => {
            Failure::new(Exit::Interrupted, format!("interrupted while {what}"))
        }
    }
}
