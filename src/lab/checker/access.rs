//! Access control: no client got what it had no right to, and none was refused what it had.
//!
//! # The problem
//! Time cannot decide whether a read was allowed. A node that lags behind a revocation may still
//! answer a stale read, and is right to: the answer is from a state in which the user had the role.
//!
//! # The rule
//! Each answer names the revision of its state. The client that changes the roles writes a key
//! before and after each change, so two revisions enclose the change in the log. An answer is
//! wrong if no [`Grant`] of a needed right can have been in force at its revision.
//!
//! A refusal names no revision. It is wrong if the request was linearizable, and grants of all the
//! rights that it needed were in force from the call to the response.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// Right of one user to read or write one area of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Right {
    pub user: u8,
    pub area: u8,
    pub is_write: bool,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_write { "write" } else { "read" };
        write!(f, "user {} to {verb} area {}", self.user, self.area)
    }
}

/// One period in which a user had a right. A range ends at `u64::MAX` until the right is revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub right: Right,
    /// Revisions at which the grant may have been in force: from that of the write before the
    /// grant to that of the write after the revocation.
    pub possible: Range<u64>,
    /// Times at which it certainly was: from the response to the grant to the call of the
    /// revocation.
    pub certain: Range<u64>,
}

/// Response that a user received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// Kind of request, for a report.
    pub request: &'static str,
    pub node: u64,
    pub needs: Vec<Right>,
    pub decision: Decision,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The request was served from, or applied to, the state at this revision.
    Allowed { revision: u64 },
    /// A linearizable request was refused between these times.
    Refused { during: Range<u64> },
}

/// Returns a description of each wrong decision.
pub fn violations(grants: &[Grant], observations: &[Observation]) -> Vec<String> {
    let mut by_right: BTreeMap<Right, Vec<&Grant>> = BTreeMap::new();
    grants.iter().for_each(|grant| by_right.entry(grant.right).or_default().push(grant));
    let any = |right: &Right, is: &dyn Fn(&Grant) -> bool| {
        by_right.get(right).is_some_and(|grants| grants.iter().any(|grant| is(grant)))
    };
    let judge = |Observation { request, node, needs, decision }: &Observation| match decision {
        Decision::Allowed { revision } => {
            let lacking =
                needs.iter().find(|it| !any(it, &|grant| grant.possible.contains(revision)))?;
            Some(format!(
                "node {node} served a {request} at revision {revision}, when no role allowed \
                 {lacking}"
            ))
        }
        Decision::Refused { during } => {
            let throughout =
                |it: &Grant| it.certain.start < during.start && during.end < it.certain.end;
            let first = needs.first().filter(|_| needs.iter().all(|it| any(it, &throughout)))?;
            Some(format!("node {node} refused a {request}, although a role allowed {first}"))
        }
    };
    observations.iter().filter_map(judge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Right = Right { user: 1, area: 2, is_write: false };
    const WRITE: Right = Right { is_write: true, ..READ };

    fn is_wrong(needs: &[Right], decision: Decision) -> bool {
        let grants = [Grant { right: READ, possible: 10..20, certain: 100..200 }];
        let observation = Observation { request: "get", node: 1, needs: needs.to_vec(), decision };
        !violations(&grants, &[observation]).is_empty()
    }

    #[test]
    fn an_answer_needs_every_right_at_its_revision() {
        let wrong =
            [9, 10, 19, 20].map(|revision| is_wrong(&[READ], Decision::Allowed { revision }));
        assert_eq!(wrong, [true, false, false, true]);
        assert!(is_wrong(&[READ, WRITE], Decision::Allowed { revision: 15 }));
        assert!(is_wrong(&[Right { user: 2, ..READ }], Decision::Allowed { revision: 15 }));
    }

    #[test]
    fn a_refusal_is_wrong_only_if_every_right_was_certain_throughout() {
        let refused = |during| Decision::Refused { during };
        let wrong = [99..150, 101..199, 150..201].map(|during| is_wrong(&[READ], refused(during)));
        assert_eq!(wrong, [false, true, false]);
        assert!(!is_wrong(&[READ, WRITE], refused(101..199)));
    }
}
