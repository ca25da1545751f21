//! The sentence for each reason. It begins with its verb, and mentions only the reason's facts.

mod election;
mod read;
mod replication;

use std::fmt;

use kvraft_core_api::{Configuration, Refusal};

use super::reason::{Entries, Nodes, Other, Part, Pending, Reason, Snapshot, Tally};
use crate::stepper::frame::{Sentence, entry_range, node_list};

pub fn sentence(reason: &Reason) -> Sentence {
    match reason {
        Reason::Election(reason) => election::sentence(reason),
        Reason::Replication(reason) => replication::sentence(reason),
        Reason::Commit(reason) => replication::commit(reason),
        Reason::Read(reason) => read::sentence(reason),
        Reason::Snapshot(reason) => snapshot(reason),
        Reason::Other(reason) => other(reason),
    }
}

impl fmt::Display for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&entry_range(self.first, self.last))
    }
}

fn list(nodes: &Nodes) -> String {
    node_list(nodes.iter().copied())
}

/// Names the majority that a decision needs.
fn majority(Configuration { voters, outgoing, .. }: &Configuration) -> String {
    let least = |voters: &Nodes| voters.len() / 2 + 1;
    match (voters.len(), outgoing.is_empty()) {
        (1, true) => format!("only {}", list(voters)),
        (count, true) => format!("{} of the {count} voters", least(voters)),
        (_, false) => format!(
            "{} of the old voters ({}) and {} of the new ones ({})",
            least(outgoing),
            list(outgoing),
            least(voters),
            list(voters)
        ),
    }
}

/// Says what a tally without a majority needs.
fn need(Tally { members, awaits_disk, .. }: &Tally) -> String {
    let learners = if members.learners.is_empty() { "" } else { "; learners do not count" };
    let disk = if *awaits_disk { "; it counts itself once its disk has finished" } else { "" };
    format!("needs {}{learners}{disk}", majority(members))
}

/// Names the majority that a tally has reached, or both during a change of the members.
fn reached(Tally { agreeing, members, .. }: &Tally) -> String {
    if members.outgoing.is_empty() {
        return format!("a majority ({})", list(agreeing));
    }
    format!(
        "both a majority of the old voters ({}) and a majority of the new ones ({})",
        list(&(agreeing & &members.outgoing)),
        list(&(agreeing & &members.voters))
    )
}

fn snapshot(reason: &Snapshot) -> Sentence {
    let detail = |text: String| Sentence::detail("snapshot", text);
    let notable = |text: String| Sentence::notable("snapshot", text);
    match reason {
        Snapshot::Saves { index } => {
            notable(format!("saves its state up to entry {index} in a snapshot"))
        }
        Snapshot::Discards { to } => {
            notable(format!("discards its log up to entry {to}: the snapshot covers it"))
        }
        Snapshot::Sends { follower } => {
            notable(format!("sends its snapshot: node {follower} needs entries that are discarded"))
        }
        Snapshot::GetsPart { index, offset, part } => {
            let what = format!("the part of snapshot {index} from byte {offset}");
            detail(match part {
                Part::Stored => format!("stores {what}"),
                Part::Needless => format!("ignores {what}: it has entry {index} already"),
                Part::OutOfOrder => format!("ignores {what}: it expects another part next"),
            })
        }
        Snapshot::Installs { index } => {
            notable(format!("replaces its state with the complete snapshot of entry {index}"))
        }
        Snapshot::LearnsProgress { follower, bytes } => {
            detail(format!("learns that node {follower} has {bytes} bytes of the snapshot"))
        }
        Snapshot::LearnsInstalled { follower, index } => {
            detail(format!("learns that node {follower} has everything up to entry {index}"))
        }
    }
}

fn other(reason: &Other) -> Sentence {
    match reason {
        Other::NewerTerm { term, was_leader: true } => {
            Sentence::notable("state", format!("sees the newer term {term}, and steps down"))
        }
        Other::NewerTerm { term, was_leader: false } => {
            Sentence::detail("state", format!("sees the newer term {term}, and adopts it"))
        }
        Other::OlderTerm { sender, theirs, own, replies } => {
            let verb = if *replies { "rejects" } else { "ignores" };
            let why = format!("the sender's term, {theirs}, is older than its own, {own}");
            Sentence::detail("state", format!("{verb} the message of node {sender}: {why}"))
        }
        Other::Invalid { sender, why } => {
            Sentence::notable("validation", format!("rejects a message of node {sender}: {why}"))
        }
        Other::UsesMembers { members, is_leader } => {
            let text = format!("uses its latest members: a decision needs {}", majority(members));
            let with_weight = if *is_leader { Sentence::notable } else { Sentence::routine };
            with_weight("membership", text)
        }
        Other::LeavesJointPhase { index } => {
            let text = format!(
                "appends entry {index}, which names only the new voters: the joint entry is \
                 committed"
            );
            Sentence::notable("membership", text)
        }
        Other::Transfers { to, waits_for_log } => {
            let when = if *waits_for_log { ", once that has its whole log" } else { " at once" };
            Sentence::detail("transfer", format!("hands the leadership to node {to}{when}"))
        }
        Other::HoldsWrite => {
            Sentence::detail("transfer", "holds the write back while it hands the leadership over")
        }
        Other::ChecksForLoss { sender } => {
            let text = format!("checks with node {sender} whether an acknowledged entry was lost");
            Sentence::detail("replication", text)
        }
        Other::IsAskedToTakeOver { leader } => {
            Sentence::detail("transfer", format!("is asked by node {leader} to take over"))
        }
        Other::Refuses(why) => {
            let (chapter, why) = refusal(why);
            Sentence::notable(chapter, format!("refuses the request: {why}"))
        }
        Other::RefusesWhile(pending) => {
            let (chapter, why) = match pending {
                Pending::OwnEntry => {
                    ("membership", "it has not committed an entry of its own term")
                }
                Pending::Change => {
                    ("membership", "the last change of the members is not committed")
                }
                Pending::Transfer => ("transfer", "it is handing the leadership over"),
            };
            Sentence::notable(chapter, format!("refuses the request: {why}"))
        }
        Other::AbandonsRequest => {
            let text = "gives up a waiting request: the leadership that it relied on has ended";
            Sentence::notable("state", text)
        }
    }
}

fn refusal(why: &Refusal) -> (&'static str, String) {
    match why {
        Refusal::NotLeader { leader: Some(id) } => ("state", format!("it follows node {id}")),
        Refusal::NotLeader { leader: None } => ("state", "it knows no leader".into()),
        Refusal::Busy | Refusal::ChangeUnderWay => {
            ("replication", "it must first finish what is in progress".into())
        }
        Refusal::NotCaughtUp { node } => ("membership", format!("node {node} has not caught up")),
        Refusal::Invalid(why) => ("membership", why.clone()),
        Refusal::TransferFailed { to } => {
            ("transfer", format!("node {to} did not take over in time"))
        }
    }
}
