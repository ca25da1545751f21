//! Refusal of a recovery that would lose writes which another log on this machine still has.

use super::Recover;
use crate::failure::Failure;
use crate::{Global, output};
use kvraft_handle::recovery::Proposal;
use kvraft_supervisor::recover::NewerLog;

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
fn alternative(global: &Global, command: &Recover, proposal: &Proposal) -> Option<String> {
    let comparison = &proposal.comparison;
    let kvctl = format!("kvctl{}", global.flag());
    let is_local = command.data.is_none();
    if comparison.has_quorum {
        let how = if is_local { format!(": {kvctl} cluster up") } else { String::new() };
        return Some(format!("a majority has its data, so start the cluster instead{how}"));
    }
    let Some(best) = comparison.newer.iter().rfind(|log| !log.is_damaged) else {
        return Some("to repair a damaged log, see ops/runbooks/corruption.md".to_owned());
    };
    let NewerLog { node, directory, .. } = best;
    let directory = directory.to_string_lossy();
    let directory = shlex::try_quote(&directory).ok()?;
    match (comparison.intact.contains(node), is_local) {
        (true, true) => {
            let intact: Vec<_> = comparison.intact.iter().map(ToString::to_string).collect();
            Some(format!(
                "use every intact log: {kvctl} cluster recover --from {}",
                intact.join(",")
            ))
        }
        (true, false) => {
            Some(format!("use the best log: kvctl cluster recover --data {directory}"))
        }
        (false, _) if !proposal.can_back_up_logs => None,
        (false, _) => Some(format!(
            "node {node} was removed, but you can restore a backup of its log: kvctl snapshot save \
             removed.snap --data {directory}"
        )),
    }
}
