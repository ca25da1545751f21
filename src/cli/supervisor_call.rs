//! Long calls of the supervisor, with its progress messages.

use std::time::Duration;

use super::failure::{Exit, Failure};
use super::interrupt::Interrupt;
use super::output::Progress;
use kvraft_control::{ControlError, SupervisorClient};

/// Interval between updates of the progress line.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for `call` and shows the progress that the supervisor reports. Ctrl-C cancels the wait and
/// the call.
pub async fn with_progress<T>(
    supervisor: &SupervisorClient,
    what: &str,
    call: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, Failure> {
    let mut interrupt = Interrupt::new()?;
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
        done = call => done.map_err(|error| match error {
            // As in `kvctl node`, an unknown node is a usage error.
            ControlError::Refused(it) if it.why.contains("there is no node") => {
                Failure::usage(it.why)
            }
            other => other.into(),
        }),
        never = watch() => match never {},
        () = interrupt.wait() => {
            Err(Failure::new(Exit::Interrupted, format!("interrupted while {what}")))
        }
    }
}
