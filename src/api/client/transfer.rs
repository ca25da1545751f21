//! Large messages in transit, which make a working node look silent.
//!
//! # The problem
//!
//! A connection carries one message at a time. A value of 1.5 MiB takes 1.5 s at 8 Mbit/s, and the
//! next `hello` waits behind it. If the client took that delay for silence, it would close the
//! connection and send the value again, for ever.
//!
//! # The rule
//!
//! - A time limit does not end while the node sends data at a useful rate.
//! - The client cannot see the progress of its own data, because buffers on the way accept
//!   megabytes at once. So a request gets additional time for its size, and the connection stays
//!   open while the attempt of a large request lasts. On a slower link, the attempt times out and
//!   the next one gets twice as long.
//! - A large write is not sent again while its first copy may be under way, to the node or between
//!   the nodes: a second copy would only share the link. Its attempt lasts while the node answers
//!   `hello` or is the only choice, for as long as a slow link needs.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::counter::Counted;

/// Rate in bytes per second that the first attempt of a request expects.
const UPLOAD_RATE: f64 = (512 << 10) as f64;

/// Rate in bytes per second that a write gets if its value crosses a line of 1 Mbit/s a few times.
const SLOW_RATE: f64 = (32 << 10) as f64;

/// Size in bytes above which a request may delay a `hello` noticeably.
const LARGE_REQUEST_BYTES: usize = 16 << 10;

/// Rate in bytes per second above which a node counts as sending. The answers to `hello` alone stay
/// well below it.
const MIN_DOWNLOAD_RATE: f64 = (16 << 10) as f64;

/// Returns the additional time for a request of `bytes`.
pub(super) fn upload_time(bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / UPLOAD_RATE)
}

/// Returns the time that a request of `bytes` may take on slow links, or `None` if it is small.
pub(super) fn slow_link_time(bytes: usize) -> Option<Duration> {
    (bytes > LARGE_REQUEST_BYTES).then(|| Duration::from_secs_f64(bytes as f64 / SLOW_RATE))
}

/// Traffic with one endpoint.
#[derive(Default)]
pub(super) struct Transfers {
    /// Total number of bytes received, over all connections.
    pub(super) received: Rc<Cell<u64>>,
    /// Number of large requests that wait for their answers.
    uploads: Cell<usize>,
}

impl Transfers {
    /// Registers a request of `bytes`, if it is large.
    pub(super) fn upload(&self, bytes: usize) -> Option<Counted<'_>> {
        (bytes > LARGE_REQUEST_BYTES).then(|| Counted::within(&self.uploads))
    }

    /// Waits for `limit`, and then for as long as the node keeps sending.
    pub(super) async fn silence(&self, limit: Duration) {
        let period = limit / 2;
        sleep(period).await;
        loop {
            let before = self.received.get();
            sleep(period).await;
            if (self.received.get() - before) as f64 <= MIN_DOWNLOAD_RATE * period.as_secs_f64() {
                return;
            }
        }
    }

    /// Waits for a [`silence`](Self::silence) that no large request explains.
    pub(super) async fn unexplained_silence(&self, limit: Duration) {
        self.silence(limit).await;
        while self.uploads.get() > 0 {
            self.silence(limit).await;
        }
    }
}
