//! Formatting of traces.

use kvraft_consensus::MembershipChange;
use kvraft_core_api::printer::Printer;

use crate::spec::explore::Counterexample;
use crate::spec::node::NodeFacts;
use crate::spec::world::{Action, StateSpace, World};

/// Formats a trace, one step per line, with the property that was violated.
pub fn render(space: &mut StateSpace, finding: &Counterexample) -> String {
    let mut world = space.initial_world();
    let mut text = String::new();
    for (number, action) in finding.trace.iter().enumerate() {
        let what = describe(space, &world, *action);
        let (next, _) = space.act(&world, *action);
        text += &format!("{:>3}. {what}\n", number + 1);
        for index in 0..world.nodes.len() {
            let (before, after) = (space.facts(&world, index).clone(), space.facts(&next, index));
            for change in changes(&before, after) {
                text += &format!("       {change}\n");
            }
        }
        world = next;
    }
    text + &format!("     {} is broken: {}\n", finding.violation.property, finding.violation.why)
}

fn describe(space: &StateSpace, world: &World, action: Action) -> String {
    let node = |index: usize| format!("node {}", index + 1);
    let message = |at: usize| {
        let (from, to, message) = &**space.messages.get(world.messages[at]);
        format!("{from} → {to}: {}", message.describe(Printer::CORE))
    };
    match action {
        Action::Deliver(at) => message(at),
        Action::Lose(at) => format!("lost: {}", message(at)),
        Action::Persist(index) => format!("{}'s disk has done its oldest write", node(index)),
        Action::Crash(index) => format!("{} crashes and starts again", node(index)),
        Action::Campaign(index) => format!("{} stands for election", node(index)),
        Action::ElectionTimeout(index) => format!("{} hears nobody, and asks", node(index)),
        Action::Propose(index) => format!("a client brings {} a command", node(index)),
        Action::Repeat(index) => format!("{} repeats what it says", node(index)),
        Action::ResponseTimeout(index) => format!("{} waits too long for answers", node(index)),
        Action::QuorumTimeout(index) => format!("{} has not heard from a quorum", node(index)),
        Action::Read(index) => format!("a client wants to read at {}", node(index)),
        Action::Change(index, change) => {
            let changes: Vec<_> =
                space.bounds.allowed_changes[change].iter().map(describe_change).collect();
            format!("an operator tells {}: {}", node(index), changes.join(", "))
        }
        Action::Snapshot(index) => format!("{} takes a snapshot", node(index)),
    }
}

fn describe_change(change: &MembershipChange) -> String {
    match change {
        MembershipChange::AddLearner { node, .. } => format!("add learner {node}"),
        MembershipChange::Promote { node } => format!("promote {node}"),
        MembershipChange::Demote { node } => format!("demote {node}"),
        MembershipChange::Relocate { node, .. } => format!("relocate {node}"),
        MembershipChange::Remove { node } => format!("remove {node}"),
    }
}

fn changes(before: &NodeFacts, after: &NodeFacts) -> Vec<String> {
    let mut changes = Vec::new();
    let id = after.id;
    if (before.role, before.term) != (after.role, after.term) {
        changes.push(format!("node {id} is {} of term {}", after.role, after.term));
    }
    if before.log != after.log {
        let entries: Vec<_> =
            after.log.entries.iter().map(|entry| Printer::CORE.entry(entry)).collect();
        changes.push(format!("node {id} has [{}]", entries.join(", ")));
    }
    if before.machine != after.machine {
        let new =
            after.machine.iter().skip(before.machine.len()).map(|entry| Printer::CORE.entry(entry));
        let new: Vec<_> = new.collect();
        let verb =
            if after.machine.len() < before.machine.len() { "starts from" } else { "applies" };
        changes.push(format!("node {id} {verb} [{}]", new.join(", ")));
    }
    changes
}
