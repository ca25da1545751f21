//! Leader Completeness: if a log entry is committed in a given term, then that entry will be
//! present in the logs of the leaders for all higher-numbered terms (figure 3; §5.4).
//!
//! Why it matters: this property lets entries flow in one direction only, from leaders to
//! followers. A leader never has to ask another server for missing entries.
//!
//! Checked when a leader is elected, against the entries known to be committed: those that any node
//! has applied. The check takes the term in which an entry was committed from the first node that
//! applied it. That is the term of the committing leader or a later one, which only weakens the
//! check.

use crate::properties::log_model::LogModel;
use crate::properties::state_machine_safety::Committed;
use crate::properties::{PropertyResult, Rule};
use kvraft_types::{NodeId, Term};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "Leader Completeness",
    section: "paper, figure 3 and §5.4",
    says: "if an entry is committed in a given term, it is present in the logs of the leaders of \
           all later terms",
};

/// Checks that the new leader of `term` has every entry committed before that term.
pub fn check(id: NodeId, term: Term, model: &LogModel, committed: &Committed) -> PropertyResult {
    let Some((index, chain)) = committed.before(term) else { return Ok(()) };
    match model.held.chain(index) {
        None if model.held.is_covered(index) => Ok(()),
        Some(own) if own == chain => Ok(()),
        own => {
            let first = committed.first_to_apply(index);
            let first = first.map(|id| format!(" and applied by node {id}")).unwrap_or_default();
            let had = match own.and_then(|_| model.held.term(index)) {
                Some(other) => format!("has an entry {index} of term {other} instead of the one"),
                None => format!("lacks entry {index}"),
            };
            RULE.violated(format!(
                "node {id} leads term {term} and {had} that was committed{first}; as leader it \
                 will overwrite the other logs with its own"
            ))
        }
    }
}
