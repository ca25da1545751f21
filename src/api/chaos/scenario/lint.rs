//! Checks of a scenario as a whole: each part may be valid, but not all of them together.

use std::collections::BTreeSet;
use std::time::Duration;

use super::action::{AdminStep, StepAction};
use super::diagnostic::Diagnostic;
use super::expectation::{Expectation, OperationKind};
use super::model::{ExpectationScope, Expected, Scenario, Step};
use super::roles::Roles;
use super::trigger::Condition;
use crate::client::{self, ClientInjection};
use crate::{ClusterView, FaultId, Injection, Network};
use kvraft_config::settings::{Change, Edit, EditError};
use kvraft_config::{ClusterConfig, ClusterName};
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

/// Records an error for every inconsistency.
pub fn check(scenario: &Scenario, errors: &mut Vec<Diagnostic>) {
    check_nodes(scenario, errors);
    for (index, step) in scenario.steps.iter().enumerate() {
        check_fault(scenario, index, step, errors);
        check_end(scenario, index, step, errors);
        check_then(step, errors);
    }
    check_order(scenario, errors);
    check_settings(scenario, errors);
    for (of, expected) in scenario.expected() {
        errors.extend(check_expectation(scenario, of, expected));
    }
}

/// Returns the reasons why the scenario cannot run on a cluster with these nodes.
pub fn check_cluster(
    scenario: &Scenario,
    nodes: &BTreeSet<NodeId>,
    network: &Network,
) -> Vec<Diagnostic> {
    let wanted = scenario.nodes;
    let found = nodes.len();
    let mut errors = Vec::new();
    if wanted != found as u64 {
        let what = format!("the scenario is for {wanted} nodes, but the cluster has {found}");
        errors.push(Diagnostic::new(scenario.nodes_at.clone(), what));
    }
    if let Some(wanted) = &scenario.regions
        && (network.regions.as_ref() != Some(wanted) || network.round_trips != scenario.round_trips)
    {
        let what = "the cluster does not have these regions and their round trips";
        errors.push(Diagnostic::new(scenario.nodes_at.clone(), what));
    }
    let is_there = |id: &NodeId| nodes.contains(id) || scenario.joins() > 0;
    for (id, at) in scenario.mentions.iter().filter(|(id, _)| !is_there(id)) {
        let known: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
        let what = format!("the cluster has no node {id}; it has {}", known.join(", "));
        errors.push(Diagnostic::new(at.clone(), what));
    }
    errors
}

/// Returns the reasons why the scenario cannot run on a cluster whose nodes propose in turn.
pub fn check_leaderless(scenario: &Scenario) -> Vec<Diagnostic> {
    use AdminStep::{Add, Defragment, Promote, Remove, Replace, Snapshot, Transfer};
    use Expectation::{Elections, Leads, NewLeader, NotElected};
    let needs_raft = |step: &&Step| match &step.action {
        _ if step.trigger.condition == Condition::LeaderChanges => true,
        StepAction::Admin(request) => {
            matches!(
                request,
                Transfer { .. }
                    | Add { .. }
                    | Replace { .. }
                    | Promote { .. }
                    | Remove { .. }
                    | Snapshot
                    | Defragment { .. }
            )
        }
        _ => false,
    };
    let is_about_leaders = |it: &&Expected| {
        matches!(it.what, Elections { .. } | NewLeader { .. } | Leads { .. } | NotElected { .. })
    };
    let steps = scenario.steps.iter().filter(needs_raft).map(|step| &step.at);
    let expected = scenario.expected().map(|(_, it)| it).filter(is_about_leaders).map(|it| &it.at);
    let what = "this needs Raft: a Byzantine cluster has fixed members and no elections";
    steps.chain(expected).map(|at| Diagnostic::new(at.clone(), what)).collect()
}

fn check_nodes(scenario: &Scenario, errors: &mut Vec<Diagnostic>) {
    let most = scenario.nodes + scenario.joins();
    let expected = scenario.expected();
    let named = expected.filter_map(|(_, it)| it.what.node().map(|node| (node, it.at.clone())));
    for (NodeId(id), at) in scenario.mentions.iter().cloned().chain(named) {
        if id > most {
            let error = Diagnostic::new(at, format!("there is no node {id}"));
            let count = scenario.nodes;
            let help = format!("the scenario begins with `nodes = {count}`: 1 to {count}");
            errors.push(error.help(match most > count {
                true => format!("{help}, and those that join get the numbers up to {most}"),
                false => help,
            }));
        }
    }
}

/// Reports a fault that would be refused whichever node leads.
fn check_fault(scenario: &Scenario, index: usize, step: &Step, errors: &mut Vec<Diagnostic>) {
    let all: BTreeSet<NodeId> = (1..=scenario.nodes + scenario.joins()).map(NodeId).collect();
    let flap = step.flap;
    let duration_millis = step.lasts.map(|lasts| lasts.as_millis() as u64);
    // A scenario names no core. The run checks the step again, with its core's quorum.
    let model = FaultModel::Crash;
    let mut network = Network { regions: scenario.regions.clone(), ..Network::default() };
    network.follow_members(&all);
    let refusal = |leader: &NodeId| {
        let view = ClusterView {
            regions: network.nodes.clone(),
            voters: all.clone(),
            all: all.clone(),
            leader: Some(*leader),
            ..ClusterView::default()
        };
        let roles =
            Roles { view, fault_model: model, running: all.clone(), stopped: BTreeSet::new() };
        let view = &roles.view;
        let action = match roles.choose_follower(&step.action) {
            Ok(action) => action,
            Err(why) => return Some(why.to_string()),
        };
        match action {
            StepAction::Fault(spec) => {
                let by = String::new();
                let mut injection = Injection::new(spec, by);
                injection.flap = flap;
                injection.duration_millis = duration_millis;
                injection.start(FaultId(0), view, model, 0).err().map(|why| why.to_string())
            }
            StepAction::ClientFault(injection) => {
                let injection = ClientInjection { flap, duration_millis, ..injection };
                client::start(injection, FaultId(0), view, model, 0).err()
            }
            _ => None,
        }
    };
    // The plan does not tell which regions the nodes join.
    if scenario.regions.is_some() && scenario.steps[..index].iter().any(places_node) {
        return;
    }
    let refusals: Option<Vec<String>> = all.iter().map(refusal).collect();
    let is_named = |(node, at): &(NodeId, _)| !all.contains(node) && within(at, &step.at);
    if let Some(why) = refusals.and_then(|all| all.into_iter().next())
        && !scenario.mentions.iter().any(is_named)
    {
        errors.push(Diagnostic::new(step.at.clone(), why));
    }
}

fn places_node(step: &Step) -> bool {
    matches!(step.action, StepAction::Admin(AdminStep::Add { region: Some(_), .. }))
}

/// Reports a setting that does not exist, has a wrong value, or cannot change in a running cluster.
fn check_settings(scenario: &Scenario, errors: &mut Vec<Diagnostic>) {
    let config = ClusterConfig::new(ClusterName::default(), scenario.nodes as u32);
    let check_regions = |changed: ClusterConfig| {
        changed.round_trips.unwrap_or_default().check(scenario.regions.as_ref())
    };
    for step in &scenario.steps {
        let StepAction::Admin(AdminStep::Configure { settings }) = &step.action else { continue };
        let apply = |config: ClusterConfig, text: &String| {
            let edit: Edit = text.parse().map_err(|error: EditError| error.to_string())?;
            match edit.setting.change {
                Change::AtOnce | Change::RestartNodes => {
                    edit.apply(&config).map_err(|error| error.to_string())
                }
                _ => Err(format!("a step cannot change `{}`", edit.key())),
            }
        };
        // Whether the values fit each other depends on the cluster.
        if let Err(why) = settings.iter().try_fold(config.clone(), apply).and_then(check_regions) {
            errors.push(Diagnostic::new(step.at.clone(), why));
        }
    }
}

fn within(inner: &std::ops::Range<usize>, outer: &std::ops::Range<usize>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}

/// Checks that every fault ends, and that stopped nodes are started again.
fn check_end(scenario: &Scenario, index: usize, step: &Step, errors: &mut Vec<Diagnostic>) {
    let starts = |step: &Step| matches!(step.action, StepAction::Admin(AdminStep::Start { .. }));
    let later = |is: &dyn Fn(&Step) -> bool| scenario.steps[index + 1..].iter().any(is);
    let heals = |step: &Step| matches!(step.action, StepAction::Heal(_));
    let ends_by_itself = match &step.action {
        StepAction::ClientFault(it) => it.clients.iter().all(|fault| fault.count.is_some()),
        _ => step.is_momentary(),
    };
    let (what, help) = match &step.action {
        StepAction::Fault(_) if step.lasts.is_some() && step.is_momentary() => {
            ("a jump has no duration", "leave out its `for`")
        }
        _ if step.is_fault() && step.lasts.is_none() && !ends_by_itself && !later(&heals) => {
            ("this fault has no end", "give it `for = \"5s\"`, or a later step `do = \"heal\"`")
        }
        StepAction::Admin(AdminStep::Stop { .. }) if !later(&starts) => {
            ("the stopped nodes never restart", "add a later step `do = \"node start …\"`")
        }
        _ => return,
    };
    errors.push(Diagnostic::new(step.at.clone(), what).help(help));
}

/// Checks that `then` belongs to a fault that lasts.
fn check_then(step: &Step, errors: &mut Vec<Diagnostic>) {
    let lasts = step.is_fault() && !step.is_momentary();
    if let (Some(first), false) = (step.then.first(), lasts) {
        let what = "`then` needs a fault with a duration, but this step is not one";
        errors.push(Diagnostic::new(first.at.clone(), what).help("move it to `expect`"));
    }
}

/// Checks that the steps are in order, and that each can begin before the end.
fn check_order(scenario: &Scenario, errors: &mut Vec<Diagnostic>) {
    let mut earliest = Duration::ZERO;
    let mut faults = false;
    for step in &scenario.steps {
        let before = earliest;
        earliest = match step.trigger.condition {
            Condition::At(at) => at + step.trigger.wait,
            _ => earliest + step.trigger.wait,
        };
        if earliest < before {
            let what = format!(
                "this step begins at {earliest:?}, but the previous step cannot begin before \
                 {before:?}"
            );
            errors.push(Diagnostic::new(step.at.clone(), what).help("sort the steps by time"));
            earliest = before;
        }
        if earliest >= scenario.lasts {
            let sooner = earliest;
            let lasts = scenario.lasts;
            let what = format!(
                "this step never begins: not due before {sooner:?}, but the run ends at {lasts:?}"
            );
            errors
                .push(Diagnostic::new(step.at.clone(), what).help("let the scenario last longer"));
        }
        if step.trigger.condition == Condition::FaultsOver && !faults {
            let what = "no earlier step is a fault, so there is nothing to wait for";
            errors.push(Diagnostic::new(step.at.clone(), what));
        }
        faults |= step.is_fault();
    }
}

/// Reports an expectation that could never be evaluated, or could never fail.
fn check_expectation(
    scenario: &Scenario,
    of: ExpectationScope,
    expected: &Expected,
) -> Option<Diagnostic> {
    let wrong = |what: String, help: &str| {
        Some(Diagnostic::new(expected.at.clone(), what).help(help.to_owned()))
    };
    let reads = scenario.workload.reads;
    match expected.what.calls() {
        Some(OperationKind::Reads) if reads == 0.0 => {
            return wrong("no client reads".into(), "see `reads` in the workload");
        }
        Some(OperationKind::Writes) if reads == 1.0 => {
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
    if let (ExpectationScope::Step(step), Some(within)) = (of, expected.what.within())
        && let Some(lasts) = scenario.steps.get(step).and_then(|step| step.lasts)
        && within > lasts
    {
        let what = format!("{within:?} is longer than the fault, which lasts {lasts:?}");
        return wrong(what, "make it shorter; use `then` for the time after the fault");
    }
    if expected.what.is_of_the_whole() && of != ExpectationScope::Whole {
        let help = "move it to the `expect` at the top of the file";
        return wrong("this expectation applies only to the whole run".into(), help);
    }
    let span = match of {
        ExpectationScope::Whole => Some(scenario.lasts),
        ExpectationScope::Step(step) => scenario.steps.get(step).and_then(|step| step.lasts),
        ExpectationScope::After(_) => None,
    };
    match (&expected.what, span) {
        (
            Expectation::Latency { client: Some(name), .. }
            | Expectation::Errors { client: Some(name), .. },
            _,
        ) if !scenario.clients.contains_key(name) => {
            let help = format!("list a client at the top: clients = [\"{name}\"]");
            wrong(format!("`{name}` is not a client"), &help)
        }
        (&Expectation::GoOn { gap, .. }, Some(span)) if gap >= span => {
            let what = format!("in a span of {span:?} nothing can stop for {gap:?}");
            wrong(what, "it can never fail: make it shorter")
        }
        _ => None,
    }
}
