//! The sentence for each reason. It begins with its verb, and mentions only the reason's facts.

use std::collections::BTreeSet;

use kvraft_simplex::Statement;
use kvraft_types::NodeId;

use super::reason::{Obstacle, Reason};
use crate::stepper::frame::{Sentence, node_list};

pub fn sentence(reason: &Reason) -> Sentence {
    let detail = |chapter, text: String| Sentence::detail(chapter, text);
    let notable = |chapter, text: String| Sentence::notable(chapter, text);
    let routine = |chapter, text: String| Sentence::routine(chapter, text);
    match reason {
        Reason::KeepsRequest => {
            Sentence::detail("requests", "keeps the client's request until a block holds it")
        }
        Reason::GetsRequests { from, count } => {
            let requests = counted(*count, "request");
            routine("requests", format!("gets {requests} from node {from}, for a later block"))
        }
        Reason::RefusesRequest { why } => {
            let why = why.as_deref().unwrap_or("too many requests are waiting");
            notable("requests", format!("refuses the request: {why}"))
        }
        Reason::Proposes { view, block, has_requests } => {
            let need = if *has_requests {
                "a request is waiting"
            } else {
                "an earlier block is not final yet"
            };
            let why = format!("it is the proposer of view {view}, and {need}");
            detail("proposal", signs(Statement::Propose { view: *view, block: *block }, &why))
        }
        Reason::GetsProposal { from, view, block, writes } => {
            let writes = if writes.is_empty() { "no write".to_owned() } else { writes.join(", ") };
            let text = format!(
                "gets block {block} with {writes} from node {from}, the proposer of view {view}"
            );
            detail("proposal", text)
        }
        Reason::RejectsForgery { from, write } => notable(
            "requests",
            format!("rejects the block of node {from}: {write} lacks a client's signature"),
        ),
        Reason::Notarizes { view, block } => {
            let why = format!("this is its first valid block of view {view}");
            detail("notarization", signs(Statement::Notarize { view: *view, block: *block }, &why))
        }
        Reason::DoesNotNotarize { block, obstacle } => {
            let why = match obstacle {
                Obstacle::HasLeftView { view } => format!("it has left view {view}"),
                Obstacle::HasVoted { view, block } => {
                    format!("it has already voted for block {block} in view {view}")
                }
                Obstacle::LacksAncestor => "it lacks an earlier block".to_owned(),
            };
            detail("notarization", format!("casts no vote for block {block}: {why}"))
        }
        Reason::Nullifies { view, is_on_request } => {
            let why = if *is_on_request {
                format!("it gives up view {view} on request")
            } else {
                format!("its timer has expired before a quorum has ended view {view}")
            };
            notable("nullification", signs(Statement::Nullify { view: *view }, &why))
        }
        Reason::Finalizes { view, block } => {
            let why =
                format!("a quorum has notarized the block, and it has not signed Nullify({view})");
            detail("finalization", signs(Statement::Finalize { view: *view, block: *block }, &why))
        }
        Reason::DoesNotFinalize { view } => {
            let text =
                format!("does not sign Finalize for view {view}: it has signed Nullify({view})");
            detail("finalization", text)
        }
        Reason::Counts { from, statement, signers, quorum, voters } => {
            let result = if signers.len() >= *quorum {
                format!("It has that vote from {}", quorum_of(signers))
            } else {
                let signers = node_list(signers.iter().copied());
                format!("It has that vote from {signers}, and a quorum is {quorum} of the {voters}")
            };
            detail("vote", format!("gets {statement} from node {from}. {result}"))
        }
        Reason::GetsCertificate { statement, signers } => detail(
            "certificates",
            format!("gets proof that {} has signed {statement}", quorum_of(signers)),
        ),
        Reason::EntersView { view, statement, signers } => {
            let why = format!("{} has signed {statement}", quorum_of(signers));
            detail("certificates", format!("enters view {view}: {why}"))
        }
        Reason::Applies { writes } => {
            let why = "a quorum has finalized its block or a later one";
            notable("finalization", format!("applies {}: {why}", writes.join(", ")))
        }
        Reason::Repeats => Sentence::routine(
            "catch_up",
            "reports its progress and repeats its open votes, because messages can get lost",
        ),
        Reason::GetsProgress { from, is_behind: true } => {
            detail("catch_up", format!("sends node {from} the certificates that its report lacks"))
        }
        Reason::GetsProgress { from, is_behind: false } => {
            routine("catch_up", format!("has no certificate that the report of node {from} lacks"))
        }
        Reason::Fetches { peer, view } => {
            let why = format!(
                "a quorum has voted for a block of view {view}, and it lacks that or an earlier one"
            );
            notable("catch_up", format!("asks node {peer} for blocks: {why}"))
        }
        Reason::IsAskedForBlocks { from } => {
            detail("catch_up", format!("answers node {from} with the blocks that it can prove"))
        }
        Reason::GetsBlocks { from, count } => {
            let blocks = counted(*count, "notarized block");
            detail("catch_up", format!("gets {blocks} from node {from}"))
        }
        Reason::HoldsRead => Sentence::detail(
            "reads",
            "holds the read until a quorum has named its views: it may have missed a block",
        ),
        Reason::TellsView { from, view } => detail(
            "reads",
            format!("tells node {from}, which has a read, that it is in view {view}"),
        ),
        Reason::LearnsView { from, view } => {
            let rule = "which counts for a read once it has committed or skipped all earlier views";
            detail("reads", format!("learns that node {from} is in view {view}, {rule}"))
        }
        Reason::OrdersRead => Sentence::detail(
            "reads",
            "asks for a block that confirms its read: no quorum has done so in time",
        ),
        Reason::AnswersRead { index, is_by_block } => {
            let why = if *is_by_block {
                "it has committed a block that was proposed after the read arrived"
            } else {
                "a quorum has named its views after the read arrived, and it has committed or \
                 skipped all earlier ones"
            };
            notable("reads", format!("answers the read once it has applied entry {index}: {why}"))
        }
        Reason::GetsEvidence { from } => {
            detail("evidence", format!("gets two contradictory votes from node {from}"))
        }
        Reason::ProvesLie(evidence) => notable("evidence", format!("proves a lie: {evidence}")),
        Reason::Invalid { from, why } => {
            notable("proposal", format!("rejects a message of node {from}: {why}"))
        }
    }
}

fn signs(statement: Statement, why: &str) -> String {
    format!("signs {statement}: {why}")
}

fn quorum_of(signers: &BTreeSet<NodeId>) -> String {
    format!("a quorum ({})", node_list(signers.iter().copied()))
}

fn counted(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}
