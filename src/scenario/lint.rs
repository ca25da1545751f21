//! Checks of a scenario as a whole: each part may be valid, but not all of them together.

use std::collections::BTreeSet;
use std::time::Duration;

use super::deed::{Deed, Order};
use super::expectation::{Calls, Expectation};
use super::mistake::Mistake;
use super::moment::Condition;
use super::script::{Expected, Of, Scenario, Step};
use crate::chaos::{FaultId, Injection, View};
use crate::types::NodeId;

/// Records an error for every inconsistency.
pub fn check(scenario: &Scenario, mistakes: &mut Vec<Mistake>) {
    nodes(scenario, mistakes);
    for (place, step) in scenario.steps.iter().enumerate() {
        fault(scenario, step, mistakes);
        end(scenario, place, step, mistakes);
        after(step, mistakes);
    }
    order(scenario, mistakes);
    for (of, expected) in scenario.expected() {
        mistakes.extend(expectation(scenario, of, expected));
    }
}

/// Returns the reasons why the scenario cannot run on a cluster with these nodes.
pub fn check_cluster(scenario: &Scenario, nodes: &BTreeSet<NodeId>) -> Vec<Mistake> {
    let (wanted, found) = (scenario.nodes, nodes.len());
    let mut mistakes = Vec::new();
    if wanted != found as u64 {
        let what = format!("the scenario is for {wanted} nodes, but the cluster has {found}");
        mistakes.push(Mistake::new(scenario.nodes_at.clone(), what));
    }
    let is_there = |id: &NodeId| nodes.contains(id) || scenario.joins() > 0;
    for (id, at) in scenario.mentions.iter().filter(|(id, _)| !is_there(id)) {
        let known: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
        let what = format!("the cluster has no node {id}; it has {}", known.join(", "));
        mistakes.push(Mistake::new(at.clone(), what));
    }
    mistakes
}

fn nodes(scenario: &Scenario, mistakes: &mut Vec<Mistake>) {
    let most = scenario.nodes + scenario.joins();
    let expected = scenario.expected();
    let named = expected.filter_map(|(_, it)| it.what.node().map(|node| (node, it.at.clone())));
    for (NodeId(id), at) in scenario.mentions.iter().cloned().chain(named) {
        if id > most {
            let mistake = Mistake::new(at, format!("there is no node {id}"));
            let count = scenario.nodes;
            let help = format!("the scenario begins with `nodes = {count}`: 1 to {count}");
            mistakes.push(mistake.help(match most > count {
                true => format!("{help}, and those that join get the numbers up to {most}"),
                false => help,
            }));
        }
    }
}

/// Reports a fault that would be refused whichever node leads.
fn fault(scenario: &Scenario, step: &Step, mistakes: &mut Vec<Mistake>) {
    let Deed::Fault(wish) = &step.deed else { return };
    let all: BTreeSet<NodeId> = (1..=scenario.nodes + scenario.joins()).map(NodeId).collect();
    let injection = Injection {
        wish: wish.clone(),
        flap: step.flap,
        duration_millis: step.lasts.map(|lasts| lasts.as_millis() as u64),
        by: String::new(),
        blind: false,
    };
    let refusal = |leader: &NodeId| {
        let (all, leader) = (all.clone(), Some(*leader));
        let view = View { voters: all.clone(), all, leader, ..View::default() };
        injection.clone().begin(FaultId(0), &view, 0).err()
    };
    let refusals: Option<Vec<String>> = all.iter().map(refusal).collect();
    let is_named = |(node, at): &(NodeId, _)| !all.contains(node) && within(at, &step.at);
    if let Some(why) = refusals.and_then(|all| all.into_iter().next())
        && !scenario.mentions.iter().any(is_named)
    {
        mistakes.push(Mistake::new(step.at.clone(), why));
    }
}

fn within(inner: &std::ops::Range<usize>, outer: &std::ops::Range<usize>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}

/// Checks that every fault ends, and that stopped nodes are started again.
fn end(scenario: &Scenario, place: usize, step: &Step, mistakes: &mut Vec<Mistake>) {
    let starts = |step: &Step| matches!(step.deed, Deed::Order(Order::Start { .. }));
    let later = |is: &dyn Fn(&Step) -> bool| scenario.steps[place + 1..].iter().any(is);
    let heals = |step: &Step| step.deed == Deed::Heal;
    let (what, help) = match &step.deed {
        Deed::Fault(_) if step.lasts.is_some() && step.is_momentary() => {
            ("a jump has no duration", "leave out its `for`")
        }
        Deed::Fault(wish) if step.lasts.is_none() && !wish.is_momentary() && !later(&heals) => {
            ("this fault has no end", "give it `for = \"5s\"`, or a later step `do = \"heal\"`")
        }
        Deed::Order(Order::Stop { .. }) if !later(&starts) => {
            ("the stopped nodes never restart", "add a later step `do = \"node start …\"`")
        }
        _ => return,
    };
    mistakes.push(Mistake::new(step.at.clone(), what).help(help));
}

/// Checks that `then` belongs to a fault that lasts.
fn after(step: &Step, mistakes: &mut Vec<Mistake>) {
    let lasts = matches!(step.deed, Deed::Fault(_)) && !step.is_momentary();
    if let (Some(first), false) = (step.then.first(), lasts) {
        let what = "`then` needs a fault with a duration, but this step is not one";
        mistakes.push(Mistake::new(first.at.clone(), what).help("move it to `expect`"));
    }
}

/// Checks that the steps are in order, and that each can begin before the end.
fn order(scenario: &Scenario, mistakes: &mut Vec<Mistake>) {
    let mut earliest = Duration::ZERO;
    let mut faults = false;
    for step in &scenario.steps {
        let before = earliest;
        earliest = match step.moment.condition {
            Condition::At(at) => at + step.moment.wait,
            _ => earliest + step.moment.wait,
        };
        if earliest < before {
            let what = format!(
                "this step begins at {earliest:?}, but the previous step cannot begin before \
                 {before:?}"
            );
            mistakes.push(Mistake::new(step.at.clone(), what).help("sort the steps by time"));
            earliest = before;
        }
        if earliest >= scenario.lasts {
            let (sooner, lasts) = (earliest, scenario.lasts);
            let what = format!(
                "this step never begins: not due before {sooner:?}, but the run ends at {lasts:?}"
            );
            mistakes.push(Mistake::new(step.at.clone(), what).help("let the scenario last longer"));
        }
        if step.moment.condition == Condition::FaultsOver && !faults {
            let what = "no earlier step is a fault, so there is nothing to wait for";
            mistakes.push(Mistake::new(step.at.clone(), what));
        }
        faults |= matches!(step.deed, Deed::Fault(_));
    }
}

/// Reports an expectation that could never be evaluated, or could never fail.
fn expectation(scenario: &Scenario, of: Of, expected: &Expected) -> Option<Mistake> {
    let wrong = |what: String, help: &str| {
        Some(Mistake::new(expected.at.clone(), what).help(help.to_owned()))
    };
    let reads = scenario.workload.reads;
    match expected.what.calls() {
        Some(Calls::Reads) if reads == 0.0 => {
            return wrong("no client reads".into(), "see `reads` in the workload");
        }
        Some(Calls::Writes) if reads == 1.0 => {
            return wrong("no client writes".into(), "see `reads` in the workload");
        }
        _ => {}
    }
    if let Some(within) = expected.what.within()
        && within > scenario.lasts
    {
        let what =
            format!("{within:?} is longer than the scenario, which lasts {:?}", scenario.lasts);
        return wrong(what, "it can never be checked: make it shorter, or the scenario longer");
    }
    if let (Of::Step(step), Some(within)) = (of, expected.what.within())
        && let Some(lasts) = scenario.steps.get(step).and_then(|step| step.lasts)
        && within > lasts
    {
        let what = format!("{within:?} is longer than the fault, which lasts {lasts:?}");
        return wrong(what, "make it shorter; use `then` for the time after the fault");
    }
    if expected.what.is_of_the_whole() && of != Of::Whole {
        let help = "move it to the `expect` at the top of the file";
        return wrong("this expectation applies only to the whole run".into(), help);
    }
    let span = match of {
        Of::Whole => Some(scenario.lasts),
        Of::Step(step) => scenario.steps.get(step).and_then(|step| step.lasts),
        Of::After(_) => None,
    };
    match (expected.what, span) {
        (Expectation::GoOn { gap, .. }, Some(span)) if gap >= span => {
            let what = format!("in a span of {span:?} nothing can stop for {gap:?}");
            wrong(what, "it can never fail: make it shorter")
        }
        _ => None,
    }
}
