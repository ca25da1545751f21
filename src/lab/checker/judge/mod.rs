//! Checks a whole history.
//!
//! Linearizability is *local*: a history is linearizable if that of each key is (Herlihy & Wing
//! 1990, theorem 1). Each key is therefore checked alone, and a violation of one key decides the
//! result, even if other keys remain undecided. Keys that change together, through a transaction or
//! the end of a lease, form one *subject* and are checked together. Each watched range is a
//! subject, too.
//!
//! Violations are classified by property, because each property points to different faults:
//!
//! - *linearizability*: some order explains all responses;
//! - *durability*, a special case: an acknowledged write is missing from a later read and from
//!   every read after that. A violation counts as such if the smallest contradiction shows nothing
//!   else;
//! - *revisions*: a change of a key that began after another had ended has the higher revision, and
//!   no two changes have the same. The revisions can be wrong even if an order explains the values;
//! - *transactions*, *leases*, *locks*: linearizability again, for contradictions that involve one
//!   of them. The steps of a transaction take effect together. A lease lives as long as it is kept
//!   alive, and no key outlives its lease. A lock has one holder at a time, and its tokens increase
//!   from holder to holder;
//! - *watches*: a watch receives every change, once and in order, and nothing that never happened.

mod attachments;
mod durability;
mod fencing_tokens;
pub(crate) mod leases;
mod partition;
mod revisions;
mod steps;
mod watches;

use std::collections::BTreeMap;

use self::attachments::Attachments;
pub use self::leases::Expiry;
use self::leases::expiries;
use super::explanation::Explanation;
use super::history::{History, KeyKind};
pub use crate::property::Property;

/// Violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// Property that does not hold.
    pub property: Property,
    /// Smallest contradictory part that was found, as indexes of operations in the order of their
    /// calls.
    pub part: Vec<usize>,
    /// Explanation of that part for readers.
    pub story: Explanation,
    /// False if the explanation says only that no order of the operations fits.
    pub is_reason_specific: bool,
}

impl Violation {
    #[doc(hidden)]
    pub fn new(property: Property, part: Vec<usize>, story: Explanation) -> Violation {
        Violation { property, part, story, is_reason_specific: true }
    }
}

/// Reason why there is no verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnknownReason {
    /// The search needed more steps or more memory than allowed.
    Steps,
    /// The caller stopped the search, for example after a timeout.
    Stopped,
}

/// The verdict on a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubjectVerdict {
    Valid,
    Violated(Box<Violation>),
    Unknown(UnknownReason),
}

/// Keys that can only be checked together, with the verdict on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// Indexes in [`History::keys`]: usually only one.
    pub keys: Vec<usize>,
    pub verdict: SubjectVerdict,
}

impl Subject {
    /// Returns the names of the keys. Only the first ones are named if there are many.
    pub fn name(&self, history: &History) -> String {
        /// Maximum number of keys that are named.
        const MAX_NAMED: usize = 3;
        let names: Vec<String> =
            self.keys.iter().map(|key| history.keys[*key].to_string()).collect();
        match names.len() {
            0..=MAX_NAMED => names.join(", "),
            more => format!("{} and {} more", names[..MAX_NAMED].join(", "), more - MAX_NAMED),
        }
    }
}

/// Limits of a check.
pub struct Limits<'a> {
    /// Maximum number of search steps for each subject. Each step takes about 64 bytes of memory.
    pub steps: u64,
    /// Callback that regularly receives the number of keys done so far. The check ends if it
    /// returns false.
    pub go_on: &'a mut dyn FnMut(usize) -> bool,
}

/// Maximum number of subjects whose contradictions are shrunk, counted separately for plain keys,
/// transactions, leases and locks. Other violations are only reported.
const MAX_SHRUNK: usize = 10;

/// Searches for an order of the operations of all keys. Each key belongs to one subject, and the
/// subjects are in the order of their first keys.
pub(crate) fn check_operations(history: &History, limits: Limits<'_>) -> Vec<Subject> {
    let expiries = expiries(history);
    let watches = watches::ChangeIndex::of(history, Attachments::of(history, &expiries));
    let Limits { steps, go_on } = limits;
    let (mut stopped, mut done, mut violated) = (false, 0, BTreeMap::new());
    let mut results = Vec::new();
    let mut subjects = partition::subjects(history);
    // Small subjects come first, so that a hard one does not hold up those that can be decided.
    subjects.sort_by_key(|(_, indexes)| indexes.len());
    for (keys, indexes) in subjects {
        let has = |f| indexes.iter().any(|at| history.operations[*at].call.name() == f);
        let kind = Property::ALL.into_iter().rfind(|it| it.needs().is_some_and(has));
        let violated = violated.entry(kind).or_insert(0);
        let mut ask = |_| {
            stopped = stopped || !go_on(done);
            !stopped
        };
        let mut verdict = SubjectVerdict::Unknown(UnknownReason::Stopped);
        if ask(0) {
            verdict = match history.keys[keys[0]].kind {
                KeyKind::Watched { .. } => {
                    watches::check_watches(history, &watches, &indexes, &mut ask)
                }
                KeyKind::Data | KeyKind::Lease => partition::SubjectChecker {
                    history,
                    keys: &keys,
                    indexes: &indexes,
                    expiries: &expiries,
                    should_shrink: *violated < MAX_SHRUNK,
                }
                .run(steps, &mut ask),
            };
        }
        if stopped && matches!(verdict, SubjectVerdict::Unknown(_)) {
            verdict = SubjectVerdict::Unknown(UnknownReason::Stopped);
        }
        done += keys.len();
        *violated += usize::from(matches!(verdict, SubjectVerdict::Violated(_)));
        results.push(Subject { keys, verdict });
    }
    results.sort_by_key(|subject| subject.keys[0]);
    results
}
