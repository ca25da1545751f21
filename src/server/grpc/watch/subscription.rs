//! Watches inside the node, for services that wait for a change.

use std::rc::Rc;
use std::sync::Arc;

use super::event::EventList;
use super::feed::{Feed, FeedOutput};
use super::hub::{Hub, WatchRefusal};
use super::range::{EventFilter, KeyRange};
use kvraft_types::Revision;

/// Error: the next changes are compacted. The watcher must read the current state again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("compacted up to revision {0}")]
pub struct Compacted(pub Revision);

/// Watch of one range. Dropping it ends the watch.
pub struct Subscription {
    feed: Feed,
}

impl Hub {
    /// Watches `range` from a revision on, or from now on if there is none.
    ///
    /// # Errors
    /// The node has too many watches, or no history to watch.
    pub fn watch(
        self: &Rc<Hub>,
        range: KeyRange,
        from: Option<Revision>,
    ) -> Result<Subscription, WatchRefusal> {
        let mut feed = Feed::new(self);
        feed.watch(range, EventFilter::ALL, from)?;
        Ok(Subscription { feed })
    }
}

impl Subscription {
    /// Waits for the next changes. Returns whole revisions, each change once and in order.
    ///
    /// # Errors
    /// Some changes are compacted. The subscription delivers nothing after that.
    pub(crate) async fn next(&mut self) -> Result<Arc<EventList>, Compacted> {
        loop {
            self.feed.wait_for_turn().await;
            match self.feed.next() {
                FeedOutput::Events { events, .. } => return Ok(events),
                FeedOutput::Compacted { at, .. } => return Err(Compacted(at)),
                FeedOutput::Later => tokio::task::yield_now().await,
                FeedOutput::Nothing => self.feed.notified().await,
            }
        }
    }
}
