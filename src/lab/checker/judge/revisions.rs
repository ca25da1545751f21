//! Checks revisions: of two successive changes of a key, the later one has the higher revision, and
//! no two changes share a revision.

use crate::history::{Call, History, Operation, TxnAction};

/// Returns two changes of a key whose revisions contradict each other, and the reason.
pub fn contradiction(
    history: &History,
    key: usize,
    indexes: &[usize],
) -> Option<(Vec<usize>, &'static str)> {
    let mut changes: Vec<(u64, usize, ChangeCertainty)> = Vec::new();
    for &index in indexes {
        let operation = &history.operations[index];
        if let (Some(rev), Some(change)) = (operation.outcome.rev(), change(operation, key)) {
            changes.push((rev, index, change));
        }
    }
    find_out_of_order(history, &changes).or_else(|| find_duplicate(changes))
}

/// Effect of a successful operation on a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangeCertainty {
    /// The key changed, and the change has its own revision.
    Certain,
    /// The key may be unchanged, because deleting an absent key need not create a revision.
    Possible,
}

fn change(operation: &Operation, key: usize) -> Option<ChangeCertainty> {
    match &operation.call {
        _ if !operation.outcome.is_ok() => None,
        Call::Cas { old: None, new: None } | Call::Delete => Some(ChangeCertainty::Possible),
        Call::Write(_)
        | Call::Append(_)
        | Call::Cas { .. }
        | Call::Acquire(_)
        | Call::Release(_) => Some(ChangeCertainty::Certain),
        Call::Txn(steps) => {
            let last = steps.iter().filter(|step| step.key == key).filter_map(|it| match it.deed {
                TxnAction::Write(_) | TxnAction::Append(_) => Some(ChangeCertainty::Certain),
                TxnAction::Delete => Some(ChangeCertainty::Possible),
                TxnAction::Check(_) | TxnAction::Read => None,
            });
            last.last()
        }
        Call::Read | Call::Grant(_) | Call::KeepAlive | Call::Revoke | Call::Watch { .. } => None,
    }
}

/// Finds a change that began after another had ended, but does not have a higher revision.
fn find_out_of_order(
    history: &History,
    changes: &[(u64, usize, ChangeCertainty)],
) -> Option<(Vec<usize>, &'static str)> {
    let ended =
        |index: usize| history.operations[index].ended.map_or(u64::MAX, |moment| moment.line);
    let mut by_end: Vec<_> = changes.to_vec();
    by_end.sort_by_key(|(_, index, _)| ended(*index));
    let mut by_end = by_end.into_iter().peekable();
    let mut highest: Option<(u64, usize)> = None;
    for (rev, index, change) in changes {
        let called = history.operations[*index].called.line;
        while let Some((rev, index, _)) = by_end.next_if(|(_, index, _)| ended(*index) < called) {
            highest = highest.filter(|highest| highest.0 >= rev).or(Some((rev, index)));
        }
        let is_wrong = |highest: &(u64, usize)| match change {
            ChangeCertainty::Certain => highest.0 >= *rev,
            ChangeCertainty::Possible => highest.0 > *rev,
        };
        if let Some((_, before)) = highest.filter(is_wrong) {
            let why = "The second change began after the first had ended, but its revision is not \
                 higher.";
            return Some((vec![before, *index], why));
        }
    }
    None
}

/// Finds two changes that share a revision.
fn find_duplicate(
    mut changes: Vec<(u64, usize, ChangeCertainty)>,
) -> Option<(Vec<usize>, &'static str)> {
    changes.retain(|(.., change)| *change == ChangeCertainty::Certain);
    changes.sort_unstable_by_key(|(rev, index, _)| (*rev, *index));
    let pair = changes.windows(2).find(|pair| pair[0].0 == pair[1].0)?;
    let why = "Both operations changed the key, but they received the same revision.";
    Some((vec![pair[0].1, pair[1].1], why))
}
