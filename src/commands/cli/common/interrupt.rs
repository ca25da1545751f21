//! Handling of Ctrl-C, SIGTERM and a closed terminal (SIGHUP).
//!
//! Commands that need cleanup wait for these signals beside their work. All other commands are
//! killed by them as usual. A second Ctrl-C terminates the process at once.

use std::time::Duration;

use futures::future::OptionFuture;
use procfs::process::Process;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

/// Time in which a further signal is a copy of the first. `timeout` signals its child, and then its
/// whole process group.
const ECHO_TIME: Duration = Duration::from_millis(200);

/// Receiver of these signals.
pub struct Interrupt {
    int: Signal,
    term: Signal,
    /// `None` under `nohup`, and after the first SIGHUP: both the shell and the kernel send one.
    hangup: Option<Signal>,
    seen: bool,
}

impl Interrupt {
    /// Starts to handle the signals, which then do not kill the process.
    pub fn new() -> Result<Interrupt, Failure> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::failed(format!("cannot listen for signals: {error}")))
        };
        Ok(Interrupt {
            int: listen(SignalKind::interrupt())?,
            term: listen(SignalKind::terminate())?,
            hangup: if ignores_hangup() { None } else { Some(listen(SignalKind::hangup())?) },
            seen: false,
        })
    }

    /// Returns when a signal arrives. The caller decides what further signals mean.
    pub async fn signalled(&mut self) {
        tokio::select! {
            _ = self.int.recv() => {}
            _ = self.term.recv() => {}
            Some(_) = OptionFuture::from(self.hangup.as_mut().map(Signal::recv)) => {
                self.hangup = None;
            }
        }
    }

    /// Returns when the first signal arrives. A second one terminates the process.
    pub async fn wait(&mut self) {
        if self.seen {
            std::future::pending::<()>().await;
        }
        self.signalled().await;
        self.seen = true;
        tokio::task::spawn_local(async {
            tokio::time::sleep(ECHO_TIME).await;
            if let Ok(Interrupt { mut int, .. }) = Interrupt::new() {
                int.recv().await;
                std::process::exit(130);
            }
        });
    }
}

fn ignores_hangup() -> bool {
    let mask = 1 << (SignalKind::hangup().as_raw_value() - 1);
    Process::myself().and_then(|it| it.status()).is_ok_and(|status| status.sigign & mask != 0)
}
