//! Checks whether a history is linearizable (Herlihy & Wing 1990). The search is that of Wing and
//! Gong, with Lowe's cache of visited states.
//!
//! # The problem
//! Each operation takes some time and, if the store keeps its promise, takes effect at one moment
//! within it. Nobody observes these moments. A history is therefore correct if *some* order of its
//! operations, each between its call and its return, explains every response.
//!
//! # The rule
//! Choose any remaining operation that was called before the first remaining one returned, and
//! apply it to the model. If the model gives the same response, continue with the rest. Otherwise,
//! undo the operation and try another. Each visited pair of (set of applied operations, state) is
//! stored, because reaching the same pair by another order shows nothing new.
//!
//! An operation with an unknown outcome may take effect at any time after its call, or never.
//!
//! # Orders that are skipped
//! The search is exponential in the worst case. The hints of a [`Model`] avoid most of that. Each
//! of these rules skips an order only if another one remains that works whenever the skipped one
//! does:
//!
//! 1. *Reads are free.* An operation that returned, changes no state and fits the present one is
//!    applied at once, without alternatives. Any order that works with it later also works with it
//!    now, because it was called and the other operations do not notice it.
//! 2. *No way back.* If a remaining operation that returned needs a state that is gone and that no
//!    remaining operation can make, the search abandons this branch, however many orders it still
//!    has.
//! 3. *Twins.* Of several unknown operations that do the same, the one called first is applied
//!    first. Any order that works still works after they are swapped.
//! 4. *Junk.* All states that no operation needs are equivalent. An unknown operation that leads to
//!    such a state is useful only for a response that the present state refuses ("it was something
//!    else") and that comes before the next operation that overwrites the state. Without such a
//!    response, the unknown operation can be left out unnoticed. If no operation *grows* a state
//!    (as an append does), the operations in between change nothing, and the unknown operation can
//!    be postponed until right before that response.
//! 5. *In vain.* An unknown operation need not be applied if no remaining operation looks for what
//!    it makes. It can be left out unnoticed.
//! 6. *Not yet.* An unknown operation need not be applied before one that it can be exchanged with.
//!    After enough exchanges, it comes right before an operation that looks for what it makes or
//!    that spoils its effect (or among other unknown operations that do). It can always be
//!    postponed, because it never returned. It is therefore applied only if such an operation has
//!    been called.
//!
//! In addition, each operation may have a *witness*, such as the revision in its response. The
//! search tries candidates in the order of their witnesses, and hardly ever has to backtrack in a
//! correct history.
//!
//! # Caveats
//! The search gives up after a number of steps, or when its caller stops it
//! ([`SearchVerdict::Undecided`]). That proves nothing. A set of operations is stored as the sum of
//! its members' 128-bit hashes. Two sets in one search are less likely to share a sum (10⁻²⁴ for
//! ten million sets) than the memory that holds them is to fail.

mod search;

use self::search::Search;
pub use super::model::{Model, Operation};

/// Result of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchVerdict {
    /// Some order explains every response.
    Linearizable,
    /// No order explains every response. The longest one that was found ends before the operation
    /// at the index `stuck` returned.
    Violated { stuck: usize },
    /// The search gave up before it had tried all orders.
    Undecided,
}

/// Limits of a search. Each step stores one state, which takes about 64 bytes.
pub struct Budget<'a> {
    /// Number of remaining steps. Searches with the same budget share them.
    pub steps: u64,
    /// Callback that regularly receives the number of remaining steps. The search ends if it
    /// returns false.
    pub go_on: &'a mut dyn FnMut(u64) -> bool,
}

impl Budget<'_> {
    fn spend(&mut self) -> bool {
        let asks = self.steps.is_multiple_of(1024);
        if self.steps == 0 || (asks && !(self.go_on)(self.steps)) {
            return false;
        }
        self.steps -= 1;
        true
    }
}

/// Checks a history within `budget`. The operations may be in any order.
pub fn check_within<M: Model>(
    model: &M,
    history: &[Operation<M::Action, M::Result>],
    budget: &mut Budget<'_>,
) -> SearchVerdict {
    let mut search = Search::new(model, history);
    match search.never_possible() {
        Some(stuck) => SearchVerdict::Violated { stuck },
        None => search.run(budget),
    }
}
