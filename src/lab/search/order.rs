//! Order of the plans.
//!
//! A search rarely has time for all plans, and one kind of fault can have dozens. So it runs in
//! rounds: each kind gets one run before any kind gets another, and sits out two rounds after a
//! slow fault. One table decides the rest, both which kind goes first in a round and which of its
//! plans goes first.

use crate::phases::Phase::{self, Acquiring, Connecting, Holding, Releasing, Watching, Writing};
use crate::plan::Form::{self, *};
use crate::plan::{Plan, PlannedKind};

/// Kind of fault, phases and form. An empty list stands for any phase, and `None` for any form.
type Row = (&'static str, &'static [Phase], Option<Form>);

/// A plan belongs to the first row that fits it. A plan that fits none comes after them.
const ORDER: &[Row] = &[
    // The client's lease has ended, its write has an unknown outcome, or its watch is broken.
    ("revoke-leases", &[], None),
    ("lose-request", &[], Some(Renewal)),
    ("expire-token", &[], None),
    ("lose-response", &[], Some(Creation)),
    ("compact-watch", &[], Some(Deletion)),
    ("lag-watch", &[], Some(Endless)),
    ("service-pause", &[], Some(BeforeCall)),
    ("cut", &[Holding], Some(Long)),
    ("expire-leases", &[], None),
    ("refuse", &[Holding], Some(Long)),
    ("lose-response", &[Writing], Some(Reset)),
    ("reset", &[Watching], Some(Brief)),
    ("compact-watch", &[], None),
    ("restart-server", &[], None),
    ("delay-watch", &[], Some(Gap)),
    ("error", &[Connecting], Some(Endless)),
    // The same can follow, but that depends on timing or on the client's library.
    ("error", &[], Some(Renewal)),
    ("error", &[Acquiring, Holding, Writing], Some(InARow)),
    ("refuse", &[], Some(InNewRecovery)),
    ("lose-response", &[Acquiring, Releasing], Some(Reset)),
    ("lose-response", &[], None),
    ("hold-write", &[Writing], Some(Unanswered)),
    ("service-kill", &[Holding, Writing], None),
    ("refuse", &[Watching], Some(Long)),
    ("kill", &[Holding, Watching], Some(Long)),
    ("stall-watch", &[], None),
    ("service-pause", &[Holding], None),
    ("service-terminate", &[Holding, Writing], None),
    // The client must reconnect, or wait for the store.
    ("hold-write", &[], None),
    ("error", &[Holding], None),
    ("error", &[Acquiring, Watching, Writing], None),
    ("lag-watch", &[], Some(Long)),
    ("cut", &[Watching], Some(Long)),
    ("reset", &[Holding, Watching], None),
    ("pause", &[Holding, Watching], None),
    ("isolate", &[Holding, Watching], None),
    ("lose-request", &[Acquiring, Holding, Writing], None),
    ("service-kill", &[], None),
    ("kill", &[Holding, Watching, Writing], None),
];

/// Number of the first rows, whose faults change what a client may believe.
const PROMISING_ROWS: usize = 16;

/// All tests of a suite run the plans of one stage before any of them begins the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// An error at each write, the loss of the leases, and a compaction under the watches.
    First,
    Promising,
    Immediate,
    Slow,
    /// A client sees little of these that the earlier stages have not shown it.
    Nodes,
}

pub fn stage(plan: &Plan) -> Stage {
    match (plan.kind().name(), plan.variant.form) {
        _ if plan.faults.len() > 1 && plan.is_immediate() => Stage::Promising,
        _ if plan.faults.len() > 1 => Stage::Slow,
        ("error", EachWrite) if plan.variant.is_deferred => Stage::Promising,
        ("error", EachWrite) | ("revoke-leases" | "expire-leases" | "compact-watch", _) => {
            Stage::First
        }
        _ if matches!(plan.kind(), PlannedKind::Store(_)) => Stage::Nodes,
        (_, form) if form == EachWrite || row(plan) < PROMISING_ROWS => Stage::Promising,
        _ if plan.is_immediate() => Stage::Immediate,
        _ => Stage::Slow,
    }
}

/// Returns the number of the plan's row.
pub fn row(plan: &Plan) -> usize {
    let fits = |(kind, phases, form): &Row| {
        *kind == plan.kind().name()
            && (phases.is_empty() || phases.contains(&plan.phase))
            && form.is_none_or(|form| form == plan.variant.form)
    };
    match plan.variant.form {
        // A controller's test only stops if its own set-up fails.
        _ if plan.resource.is_some() && plan.phase == Connecting => ORDER.len() + 2,
        // Many clients fail under this fault, and each run takes long.
        _ if plan.kind().name() == "half-open" => ORDER.len() + 1,
        FailedRecovery | EachWrite => 0,
        _ => ORDER.iter().position(fits).unwrap_or(ORDER.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_names_a_kind_and_no_earlier_row_hides_it() {
        for (index, (kind, phases, form)) in ORDER.iter().enumerate() {
            assert!(PlannedKind::all().any(|it| it.name() == *kind), "{kind}");
            let hides = |(earlier_kind, earlier_phases, earlier_form): &Row| {
                let has_all = phases.iter().all(|phase| earlier_phases.contains(phase));
                earlier_kind == kind
                    && (earlier_phases.is_empty() || (has_all && !phases.is_empty()))
                    && (earlier_form.is_none() || earlier_form == form)
            };
            assert!(!ORDER[..index].iter().any(hides), "row {index}");
        }
    }
}
