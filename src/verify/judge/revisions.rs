//! Checks revisions: of two successive changes of a key, the later one has the higher revision, and
//! no two changes share a revision.

use crate::verify::history::{Call, Deed, History, Operation};

/// Returns two changes of a key whose revisions contradict each other, and the reason.
pub fn contradiction(
    history: &History,
    key: usize,
    places: &[usize],
) -> Option<(Vec<usize>, &'static str)> {
    let mut changes: Vec<(u64, usize, Change)> = Vec::new();
    for &place in places {
        let operation = &history.operations[place];
        if let (Some(rev), Some(change)) = (operation.outcome.rev(), change(operation, key)) {
            changes.push((rev, place, change));
        }
    }
    disorder(history, &changes).or_else(|| twins(changes))
}

/// Effect of a successful operation on a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The key changed, and the change has its own revision.
    Sure,
    /// The key may be unchanged, because deleting an absent key need not create a revision.
    Perhaps,
}

fn change(operation: &Operation, key: usize) -> Option<Change> {
    match &operation.call {
        _ if !operation.outcome.is_ok() => None,
        Call::Cas { old: None, new: None } | Call::Delete => Some(Change::Perhaps),
        Call::Write(_)
        | Call::Append(_)
        | Call::Cas { .. }
        | Call::Acquire(_)
        | Call::Release(_) => Some(Change::Sure),
        Call::Txn(steps) => {
            let last = steps.iter().filter(|step| step.key == key).filter_map(|it| match it.deed {
                Deed::Write(_) | Deed::Append(_) => Some(Change::Sure),
                Deed::Delete => Some(Change::Perhaps),
                Deed::Check(_) | Deed::Read => None,
            });
            last.last()
        }
        Call::Read | Call::Grant(_) | Call::KeepAlive | Call::Revoke | Call::Watch { .. } => None,
    }
}

/// Finds a change that began after another had ended, but does not have a higher revision.
fn disorder(
    history: &History,
    changes: &[(u64, usize, Change)],
) -> Option<(Vec<usize>, &'static str)> {
    let ended =
        |place: usize| history.operations[place].ended.map_or(u64::MAX, |moment| moment.line);
    let mut by_end: Vec<_> = changes.to_vec();
    by_end.sort_by_key(|(_, place, _)| ended(*place));
    let mut by_end = by_end.into_iter().peekable();
    let mut highest: Option<(u64, usize)> = None;
    for (rev, place, change) in changes {
        let called = history.operations[*place].called.line;
        while let Some((rev, place, _)) = by_end.next_if(|(_, place, _)| ended(*place) < called) {
            highest = highest.filter(|highest| highest.0 >= rev).or(Some((rev, place)));
        }
        let is_wrong = |highest: &(u64, usize)| match change {
            Change::Sure => highest.0 >= *rev,
            Change::Perhaps => highest.0 > *rev,
        };
        if let Some((_, before)) = highest.filter(is_wrong) {
            let why = "The second change began after the first had ended, but its revision is not \
                 higher.";
            return Some((vec![before, *place], why));
        }
    }
    None
}

/// Finds two changes that share a revision.
fn twins(mut changes: Vec<(u64, usize, Change)>) -> Option<(Vec<usize>, &'static str)> {
    changes.retain(|(.., change)| *change == Change::Sure);
    changes.sort_unstable_by_key(|(rev, place, _)| (*rev, *place));
    let pair = changes.windows(2).find(|pair| pair[0].0 == pair[1].0)?;
    let why = "Both operations changed the key, but they received the same revision.";
    Some((vec![pair[0].1, pair[1].1], why))
}
