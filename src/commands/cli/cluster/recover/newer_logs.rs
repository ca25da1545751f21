//! Refusal of a recovery that would lose writes which another log on this machine still has.

use super::Recover;
use crate::failure::Failure;
use crate::{Global, output};
use kvraft_handle::recovery::Proposal;
use kvraft_supervisor::recover::NewerLog;
use kvraft_text::advice::{Advice, Command};

/// Refuses the `proposal` if there are newer logs. With `--force`, only warns.
pub(super) fn check(
    global: &Global,
    command: &Recover,
    proposal: &Proposal,
) -> Result<(), Failure> {
    let Some(objection) = proposal.comparison.objection(proposal.plan.chosen) else {
        return Ok(());
    };
    if command.replacement.force {
        output::warn(objection);
        return Ok(());
    }
    let mut failure = Failure::failed(format!("nothing was changed: {objection}"));
    failure.hints.extend(alternative(global, command, proposal));
    Err(failure.next("to give up those writes, pass --force"))
}

/// Suggests a step that keeps the writes.
fn alternative(global: &Global, command: &Recover, proposal: &Proposal) -> Option<Advice> {
    let comparison = &proposal.comparison;
    let is_local = command.data.is_none();
    if comparison.has_quorum {
        let start = is_local.then(|| global.command("cluster up"));
        return Some(Advice::new("a majority has its data, so start the cluster instead", start));
    }
    let NewerLog { node, directory, is_damaged } = comparison.newer.last()?;
    match (comparison.usable.contains(node), is_local) {
        (true, true) => Some(Advice::run(
            "use every log",
            global.command("cluster recover").list("--from", &comparison.usable),
        )),
        (true, false) => Some(Advice::run(
            "use the best log",
            Command::kvctl("cluster recover --data").path(directory),
        )),
        (false, _) if *is_damaged || !proposal.can_back_up_logs => None,
        (false, _) => Some(Advice::run(
            format!("node {node} was removed, but you can restore a backup of its log"),
            Command::kvctl("snapshot save removed.snap --data").path(directory),
        )),
    }
}
