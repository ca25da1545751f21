//! Rules for leaving out operations from a history of several keys that change together.
//!
//! Take an order that explains the history, and remove an operation that changes keys. Each of
//! these keys then keeps its previous value until another operation changes it. No remaining
//! operation notices that if one of these conditions holds for each of the keys:
//!
//! - No remaining operation looks for the removed value, nothing is appended to the key, the
//!   removed write belongs to no lease, and no mismatch could reveal the difference.
//! - No remaining operation looks at the key at all.
//!
//! The end of a lease changes the lease and everything that is ever attached to it.

use std::collections::BTreeSet;

use super::{IndexedOperation, Shrinkable};
use crate::linearizable::{Budget, SearchVerdict};
use crate::multi_key::{CellStep, MultiKeyOperation, MultiKeyResponse, check_within};

impl Shrinkable for Vec<CellStep> {
    type Told = MultiKeyResponse;

    fn check(history: &[MultiKeyOperation], budget: &mut Budget<'_>) -> SearchVerdict {
        check_within(history, budget)
    }

    fn looks(item: &IndexedOperation<Self>) -> bool {
        let is_mismatch = matches!(item.operation.returned, Some((_, MultiKeyResponse::Mismatch)));
        is_mismatch
            || item.operation.action.iter().all(|step| matches!(step, CellStep::Look { .. }))
    }

    fn is_honest(gone: &[IndexedOperation<Self>], rest: &[IndexedOperation<Self>]) -> bool {
        let seen = ObservableEffects::by(gone, rest);
        let steps =
            gone.iter().filter(|item| !Self::looks(item)).flat_map(|it| &it.operation.action);
        steps.into_iter().all(|step| seen.can_remove(step))
    }
}

/// Everything that the remaining operations can notice.
struct ObservableEffects<'a> {
    looked_at: BTreeSet<usize>,
    values: BTreeSet<(usize, Option<&'a [u8]>)>,
    mismatched: BTreeSet<usize>,
    appended: BTreeSet<usize>,
    /// Pairs of a lease and a key that is ever attached to it.
    attached: BTreeSet<(usize, usize)>,
}

impl<'a> ObservableEffects<'a> {
    fn by(
        gone: &'a [IndexedOperation<Vec<CellStep>>],
        rest: &'a [IndexedOperation<Vec<CellStep>>],
    ) -> ObservableEffects<'a> {
        let mut seen = ObservableEffects {
            looked_at: BTreeSet::new(),
            values: BTreeSet::new(),
            mismatched: BTreeSet::new(),
            appended: BTreeSet::new(),
            attached: BTreeSet::new(),
        };
        for item in gone.iter().chain(rest) {
            for step in &item.operation.action {
                match step {
                    CellStep::Append { cell, lease, .. } => {
                        seen.appended.insert(*cell);
                        seen.attached.extend(lease.map(|lease| (lease, *cell)));
                    }
                    CellStep::Set { cell, lease, .. } => {
                        seen.attached.extend(lease.map(|lease| (lease, *cell)));
                    }
                    CellStep::Look { .. } | CellStep::End { .. } => {}
                }
            }
        }
        for item in rest {
            let is_mismatch =
                matches!(item.operation.returned, Some((_, MultiKeyResponse::Mismatch)));
            for step in &item.operation.action {
                if let CellStep::Look { cell, value } = step {
                    seen.looked_at.insert(*cell);
                    seen.values.insert((*cell, value.as_deref()));
                    if is_mismatch {
                        seen.mismatched.insert(*cell);
                    }
                }
            }
        }
        seen
    }

    fn can_remove(&self, gone: &CellStep) -> bool {
        match gone {
            CellStep::Look { .. } => true,
            CellStep::Set { cell, .. } | CellStep::Append { cell, .. }
                if !self.looked_at.contains(cell) =>
            {
                true
            }
            CellStep::Set { cell, value, lease: None } => {
                !self.values.contains(&(*cell, value.as_deref()))
                    && !self.mismatched.contains(cell)
                    && !self.appended.contains(cell)
            }
            CellStep::Set { .. } | CellStep::Append { .. } => false,
            CellStep::End { lease } => {
                let attached = self.attached.range((*lease, 0)..=(*lease, usize::MAX));
                !self.looked_at.contains(lease)
                    && attached.into_iter().all(|(_, cell)| !self.looked_at.contains(cell))
            }
        }
    }
}
