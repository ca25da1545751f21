//! Notification of the tasks that wait for a change.

use std::time::Duration;

use tokio::sync::watch;

#[derive(Clone, Default)]
pub struct Notifier(watch::Sender<()>);

impl Notifier {
    pub fn notify(&self) {
        self.0.send_replace(());
    }

    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.0.subscribe()
    }

    /// Waits until `done` returns true after a change.
    pub async fn wait_for(&self, mut done: impl FnMut() -> bool) {
        let mut changes = self.subscribe();
        while !done() && changes.changed().await.is_ok() {}
    }

    /// Like [`wait_for`](Self::wait_for), with a time limit. No event reports that a process is
    /// suspended, so `done` is also checked at short intervals.
    pub async fn wait_until(&self, timeout: Duration, done: impl Fn() -> bool) {
        let check = || tokio::time::timeout(Duration::from_millis(5), self.wait_for(&done));
        let _ = tokio::time::timeout(timeout, async { while check().await.is_err() {} }).await;
    }
}
