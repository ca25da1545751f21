//! Revisions from which one client can no longer resume a watch.
//!
//! The server keeps the recent events of each resource in memory. It loses the old ones as new ones
//! arrive, and all of them when it restarts. The relay keeps that loss to a single client.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kvraft_chaos::FaultId;

/// Number of resources that are tracked. Watches of further ones can always resume.
const MAX_RESOURCES: usize = 4096;

#[derive(Default)]
pub struct History {
    resources: RefCell<BTreeMap<String, ResourceHistory>>,
}

#[derive(Default)]
struct ResourceHistory {
    /// Highest revision that a watch of the client has reached.
    reached: i64,
    compaction: Option<Loss>,
    /// The relay does not know at which revision the server would have started again. So this is
    /// just beyond the client's watches, and lasts only until the client has read anew.
    restart: Option<Loss>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Oldest revision from which a watch can still resume.
    pub oldest: i64,
    pub fault: FaultId,
}

impl History {
    pub fn note_progress(&self, resource: &str, revision: i64) {
        self.update(resource, |history| history.reached = history.reached.max(revision));
    }

    /// Notes that the client has got the current objects of a resource.
    pub fn note_list(&self, resource: &str) {
        self.update(resource, |history| history.restart = None);
    }

    /// Loses the events of a resource up to and including the one at `revision`.
    pub fn compact(&self, resource: &str, revision: i64, fault: FaultId) {
        self.update(resource, |history| {
            if history.compaction.is_none_or(|earlier| earlier.oldest < revision) {
                history.compaction = Some(Loss { oldest: revision, fault });
            }
        });
    }

    /// Loses all events, as a restart does.
    pub fn forget(&self, fault: FaultId) {
        for history in self.resources.borrow_mut().values_mut() {
            history.restart = Some(Loss { oldest: history.reached.saturating_add(1), fault });
        }
    }

    /// Returns the reason why a watch cannot resume from `revision`, if there is one.
    pub fn loss_since(&self, resource: &str, revision: i64) -> Option<Loss> {
        let resources = self.resources.borrow();
        let history = resources.get(resource)?;
        let losses = history.compaction.into_iter().chain(history.restart);
        losses.filter(|loss| revision < loss.oldest).max_by_key(|loss| loss.oldest)
    }

    fn update(&self, resource: &str, change: impl FnOnce(&mut ResourceHistory)) {
        let mut resources = self.resources.borrow_mut();
        if let Some(history) = resources.get_mut(resource) {
            change(history);
        } else if resources.len() < MAX_RESOURCES {
            change(resources.entry(resource.to_owned()).or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULT: FaultId = FaultId(1);

    #[test]
    fn a_compaction_outlasts_a_list_and_spares_other_resources() {
        let history = History::default();
        history.compact("pods", 7, FAULT);
        history.note_list("pods");
        assert_eq!(history.loss_since("pods", 6), Some(Loss { oldest: 7, fault: FAULT }));
        assert_eq!(history.loss_since("pods", 7), None);
        assert_eq!(history.loss_since("secrets", 6), None);
    }

    #[test]
    fn after_a_restart_a_watch_can_begin_at_any_new_list() {
        let history = History::default();
        history.note_progress("pods", 7);
        history.forget(FAULT);
        assert_eq!(history.loss_since("pods", 7), Some(Loss { oldest: 8, fault: FAULT }));
        // Nothing has changed, so the list has the same revision.
        history.note_list("pods");
        assert_eq!(history.loss_since("pods", 7), None);
    }
}
