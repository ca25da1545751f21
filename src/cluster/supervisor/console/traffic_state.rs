//! State that outlasts one page's traffic. The supervisor keeps it, to end the traffic in time.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::AbortHandle;

use kvraft_types::NodeId;

/// Time for which the end of the supervisor waits for the removal. Without a quorum it is in vain.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The traffic of all pages.
#[derive(Default)]
pub struct Traffic {
    pub(crate) activity: watch::Sender<Activity>,
    /// Nodes that may still hold a write, and could thus create a key after its removal.
    pub(crate) unanswered: RefCell<BTreeSet<NodeId>>,
    pub(crate) removal: RefCell<Option<AbortHandle>>,
}

#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) pages: usize,
    /// True from the end of a page's traffic until its keys are gone.
    pub(crate) has_leftovers: bool,
    pub(crate) is_closed: bool,
}

impl Traffic {
    /// Ends the traffic of all pages for good, and removes its keys.
    pub async fn close(&self) {
        self.activity.send_modify(|it| it.is_closed = true);
        let mut activity = self.activity.subscribe();
        let is_clean = activity.wait_for(|it| it.pages == 0 && !it.has_leftovers);
        // The keys that remain are removed with those of the next traffic.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, is_clean).await;
    }
}
