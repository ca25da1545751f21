//! The jump of the revision with which a restored or recovered cluster begins.
//!
//! Such a cluster has lost its latest revisions. Without a jump it would issue them again: fencing
//! tokens would repeat, and a watch that resumes would miss changes without noticing.

use super::StateMachine;
use kvraft_types::Revision;

/// Highest revision after a jump or an import. Some JSON parsers preserve no more than 53 bits.
pub const MAX_REVISION: u64 = 1 << 52;

/// Adds `amount` to the revision, and compacts all history before it. Zero changes nothing.
pub fn bump_revision(machine: &mut StateMachine, amount: u64) -> Result<(), String> {
    let revision = machine.revision().0.saturating_add(amount);
    if revision > MAX_REVISION {
        return Err(format!("the revision would exceed {MAX_REVISION}: bump it by less"));
    }
    if amount > 0 {
        machine.store.skip_to(Revision(revision));
    }
    Ok(())
}
