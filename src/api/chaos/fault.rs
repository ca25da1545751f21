//! Requested faults and active faults.

pub mod catalog;
pub mod client;
mod command;
mod display;
pub mod grammar;
pub mod members;
mod netem;
mod resolved;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::catalog::{Effects, NodeFault};
use super::node_selector::NodeSelector;
use super::{DirectedLink, InvalidFault, partition};
use crate::link::{MAX_DELAY, Policy};
use kvraft_config::Region;
use kvraft_core_api::FaultModel;
use kvraft_core_api::roster::Change;
use kvraft_text::units::parse_positive_duration;
use kvraft_types::{LogIndex, NodeId, Term};

/// Id of a fault. A cluster never uses an id twice.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct FaultId(pub u64);

/// Link between two selected nodes, or all links between two groups of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkSelector {
    pub from: NodeSelector,
    pub to: NodeSelector,
    /// Includes the opposite direction.
    pub both: bool,
}

/// Links that a fault affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Links {
    All,
    These(Vec<LinkSelector>),
}

/// Requested fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum FaultSpec {
    /// Groups that do not reach each other. Nodes outside of all groups form another one.
    Partition { groups: Vec<Vec<NodeSelector>> },
    /// Nodes that reach no other node, and that no other node reaches.
    Isolate { nodes: Vec<NodeSelector> },
    /// Messages from `from` do not reach `to`. The opposite direction works.
    OneWay { from: Vec<NodeSelector>, to: Vec<NodeSelector> },
    /// Every node reaches a majority, and no two nodes reach the same one.
    Rings,
    /// Two halves, and one node that reaches both.
    Bridge { node: NodeSelector },
    /// Any disturbance of links, from a delay to a cut of individual links.
    Link { links: Links, policy: Policy },
    /// Fault of the nodes themselves, not of their links.
    Node { nodes: Vec<NodeSelector>, fault: NodeFault },
    /// Hidden fault of a drill. It can only be shown, not requested.
    Hidden,
}

/// Effect of a requested fault.
#[derive(Default)]
struct Resolved {
    links: BTreeSet<DirectedLink>,
    policy: Policy,
    nodes: BTreeSet<NodeId>,
}

/// Progress of a cluster. The difference between two values shows what the cluster did in between.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterProgress {
    pub term: Term,
    pub leader: Option<NodeId>,
    /// Highest commit index that any node knows.
    pub commit_index: LogIndex,
    /// Number of node starts since the cluster was created.
    pub starts: u64,
}

/// Phases of a fault that comes and goes, beginning with the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flap {
    pub on_millis: u64,
    pub off_millis: u64,
}

impl std::str::FromStr for Flap {
    type Err = String;

    /// Parses `ON/OFF`.
    fn from_str(text: &str) -> Result<Flap, String> {
        let (on, off) = text.split_once('/').ok_or("write two durations, as in `2s/500ms`")?;
        let millis = |text| parse_positive_duration(text).map(|time| time.as_millis() as u64);
        Ok(Flap { on_millis: millis(on)?, off_millis: millis(off)? })
    }
}

/// Request to inject a fault. Create it with [`new`](Self::new), and then set its fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Injection {
    #[serde(rename = "wish")]
    pub spec: FaultSpec,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flap: Option<Flap>,
    /// Duration of the fault. Without one, it lasts until `heal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_millis: Option<u64>,
    /// Owner of the fault: a person or a scenario.
    pub by: String,
    /// Hides the fault from others while it is active.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blind: bool,
}

/// Active fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fault {
    pub id: FaultId,
    /// Fault as it was requested.
    #[serde(rename = "wish")]
    pub spec: FaultSpec,
    /// Affected links, each in one direction.
    pub links: BTreeSet<DirectedLink>,
    pub policy: Policy,
    /// Affected nodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub nodes: BTreeSet<NodeId>,
    /// Affected nodes for which the fault is over: their disk has already failed its one sync, or
    /// an operator has stopped them meanwhile and wants them to stay down.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub spent: BTreeSet<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flap: Option<Flap>,
    /// Unix time in milliseconds.
    pub since_millis: u64,
    /// Unix time in milliseconds. `None` if the fault lasts until `heal`.
    pub until_millis: Option<u64>,
    pub by: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blind: bool,
    /// Progress of the cluster at the start of the fault.
    #[serde(default)]
    pub at_begin: ClusterProgress,
}

/// Fault that has ended, for the output of `heal`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Healed {
    pub id: FaultId,
    pub what: String,
    /// Time for which the fault was active.
    pub lasted_millis: u64,
    /// Progress of the cluster at the start and at the end of the fault.
    pub at_begin: ClusterProgress,
    pub at_end: ClusterProgress,
}

/// Nodes and leader of a cluster at the start of a fault.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub all: BTreeSet<NodeId>,
    pub voters: BTreeSet<NodeId>,
    pub leader: Option<NodeId>,
    pub regions: BTreeMap<NodeId, Region>,
    pub progress: ClusterProgress,
}

/// Maximum duration of a fault: a year.
const MAX_DURATION: Duration = Duration::from_secs(366 * 24 * 3600);
const MAX_OWNER: usize = 200;

impl ClusterView {
    /// Returns the selected nodes.
    fn resolve(
        &self,
        who: NodeSelector,
        model: FaultModel,
    ) -> Result<BTreeSet<NodeId>, InvalidFault> {
        let leader = || self.leader.ok_or(InvalidFault::NoLeader(who));
        let majority = || -> Result<BTreeSet<NodeId>, InvalidFault> {
            let leader = leader()?;
            let others = self.voters.iter().copied().filter(|id| *id != leader);
            Ok(std::iter::once(leader)
                .chain(others)
                .take(model.quorum(self.voters.len()))
                .collect())
        };
        Ok(match who {
            NodeSelector::Node(id) if self.all.contains(&id) => BTreeSet::from([id]),
            NodeSelector::Node(node) => {
                return Err(InvalidFault::NoSuchNode { node, known: self.all.clone() });
            }
            NodeSelector::Leader => BTreeSet::from([leader()?]),
            NodeSelector::Follower => return Err(InvalidFault::FollowerNotChosen),
            NodeSelector::Followers => self.without(&[leader()?].into()),
            NodeSelector::Majority => majority()?,
            NodeSelector::Minority => self.without(&majority()?),
            NodeSelector::All => self.all.clone(),
            NodeSelector::Region(region) => {
                let is_there = |node: &NodeId| self.regions.get(node) == Some(&region);
                let nodes = BTreeSet::from_iter(self.all.iter().copied().filter(is_there));
                (!nodes.is_empty()).then_some(nodes).ok_or(InvalidFault::EmptyRegion(region))?
            }
        })
    }

    fn without(&self, some: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.all.difference(some).copied().collect()
    }

    fn resolve_any(
        &self,
        whos: &[NodeSelector],
        model: FaultModel,
    ) -> Result<BTreeSet<NodeId>, InvalidFault> {
        let mut nodes = BTreeSet::new();
        for who in whos {
            nodes.extend(self.resolve(*who, model)?);
        }
        if nodes.is_empty() { Err(InvalidFault::EmptySelection) } else { Ok(nodes) }
    }

    fn resolve_links(
        &self,
        links: &Links,
        model: FaultModel,
    ) -> Result<BTreeSet<DirectedLink>, InvalidFault> {
        let Links::These(specs) = links else {
            return Ok(partition::one_way(&self.all, &self.all));
        };
        let mut found = BTreeSet::new();
        for LinkSelector { from, to, both } in specs {
            let (from, to) = (self.resolve(*from, model)?, self.resolve(*to, model)?);
            found.extend(partition::one_way(&from, &to));
            if *both {
                found.extend(partition::one_way(&to, &from));
            }
        }
        Ok(found)
    }
}

/// Returns the nodes that any of `selectors` selects. The `majority` is a quorum of `model`.
pub fn select_nodes(
    view: &ClusterView,
    selectors: &[NodeSelector],
    model: FaultModel,
) -> Result<BTreeSet<NodeId>, String> {
    view.resolve_any(selectors, model).map_err(|error| error.to_string())
}

impl FaultSpec {
    /// Returns true if the fault happens in one moment and ends by itself.
    pub fn is_momentary(&self) -> bool {
        self.natural_millis().is_some()
    }

    /// Returns the duration of such a fault.
    pub fn natural_millis(&self) -> Option<u64> {
        match self {
            FaultSpec::Node { fault, .. } => fault.effects().clock?.natural_millis(),
            _ => None,
        }
    }

    /// Determines the affected links and nodes, in the current state of the cluster.
    fn resolve(&self, view: &ClusterView, model: FaultModel) -> Result<Resolved, InvalidFault> {
        let cut = |links| Ok(Resolved { links, policy: Policy::cut(), ..Resolved::default() });
        match self {
            FaultSpec::Partition { groups } => {
                let sets: Vec<_> = groups
                    .iter()
                    .map(|group| view.resolve_any(group, model))
                    .collect::<Result<_, _>>()?;
                let mut seen = BTreeSet::new();
                let twice = sets.iter().flatten().find(|id| !seen.insert(**id));
                if let Some(id) = twice {
                    return Err(InvalidFault::InTwoGroups(*id));
                }
                cut(partition::partition(&sets, &view.all))
            }
            FaultSpec::Isolate { nodes } => {
                cut(partition::isolate(&view.resolve_any(nodes, model)?, &view.all))
            }
            FaultSpec::OneWay { from, to } => cut(partition::one_way(
                &view.resolve_any(from, model)?,
                &view.resolve_any(to, model)?,
            )),
            FaultSpec::Rings => {
                cut(partition::rings(&view.all, model).map_err(InvalidFault::Argument)?)
            }
            FaultSpec::Bridge { node } => {
                let nodes = view.resolve(*node, model)?;
                let mut nodes = nodes.into_iter();
                match (nodes.next(), nodes.next()) {
                    (Some(node), None) => {
                        cut(partition::bridge(node, &view.all).map_err(InvalidFault::Argument)?)
                    }
                    _ => Err(InvalidFault::SeveralBridges(*node)),
                }
            }
            FaultSpec::Link { links, policy } => {
                policy.validate().map_err(InvalidFault::argument)?;
                if policy.is_empty() {
                    return Err(InvalidFault::EmptyPolicy);
                }
                let links = view.resolve_links(links, model)?;
                Ok(Resolved { links, policy: policy.clone(), ..Resolved::default() })
            }
            FaultSpec::Hidden => Err(InvalidFault::Hidden),
            FaultSpec::Node { nodes, fault } => {
                fault.validate()?;
                let nodes = view.resolve_any(nodes, model)?;
                if fault.effects().corruption.is_some() && nodes.len() > 1 {
                    return Err(InvalidFault::CorruptsSeveral);
                }
                Ok(Resolved { nodes, ..Resolved::default() })
            }
        }
    }
}

pub(crate) fn check_options(
    by: &str,
    flap: Option<Flap>,
    duration_millis: Option<u64>,
) -> Result<(), String> {
    if by.len() > MAX_OWNER {
        return Err(format!("the owner's name can have at most {MAX_OWNER} bytes"));
    }
    if let Some(Flap { on_millis, off_millis }) = flap {
        let longest = MAX_DELAY.as_millis() as u64;
        if ![on_millis, off_millis].iter().all(|millis| (1..=longest).contains(millis)) {
            return Err("each phase of a flapping fault must last 1 ms to 1 h".to_owned());
        }
    }
    match duration_millis {
        Some(0) => return Err("a fault must last longer than 0 ms".to_owned()),
        Some(millis) if Duration::from_millis(millis) > MAX_DURATION => {
            return Err("a fault lasts a year at most; omit the duration for no limit".into());
        }
        _ => {}
    }
    Ok(())
}

/// True if the node can switch the effects on and off. A clock cannot undo its past.
fn can_flap(effects: &Effects) -> bool {
    effects.is_enforced_by_node() && effects.clock.is_none()
}

impl Injection {
    /// Returns the request for a visible and continuous fault that lasts until it is healed.
    pub fn new(spec: FaultSpec, by: impl Into<String>) -> Injection {
        Injection { spec, flap: None, duration_millis: None, by: by.into(), blind: false }
    }

    /// Returns the fault, which starts now. The error explains why it cannot.
    pub fn start(
        self,
        id: FaultId,
        view: &ClusterView,
        model: FaultModel,
        now_millis: u64,
    ) -> Result<Fault, InvalidFault> {
        let Injection { spec, flap, duration_millis, by, blind } = self;
        check_options(&by, flap, duration_millis).map_err(InvalidFault::Argument)?;
        let Resolved { links, policy, nodes } = spec.resolve(view, model)?;
        if links.is_empty() && nodes.is_empty() {
            return Err(InvalidFault::NoEffect);
        }
        if let FaultSpec::Node { fault, .. } = &spec
            && flap.is_some()
            && !can_flap(&fault.effects())
        {
            return Err(InvalidFault::CannotFlap { fault: fault.description().command.name });
        }
        let duration_millis = duration_millis.or(spec.natural_millis());
        let until_millis = duration_millis.map(|millis| now_millis.saturating_add(millis));
        Ok(Fault {
            id,
            spec,
            links,
            policy,
            nodes,
            spent: BTreeSet::new(),
            flap,
            since_millis: now_millis,
            until_millis,
            by,
            blind,
            at_begin: view.progress,
        })
    }
}

impl Fault {
    /// Returns true if the fault has ended.
    pub fn is_over(&self, now_millis: u64) -> bool {
        self.until_millis.is_some_and(|until| until <= now_millis)
    }

    /// Returns the fault as others may see it.
    pub fn shown(&self) -> Fault {
        match self.blind {
            false => self.clone(),
            true => Fault {
                spec: FaultSpec::Hidden,
                links: BTreeSet::new(),
                policy: Policy::default(),
                nodes: BTreeSet::new(),
                ..self.clone()
            },
        }
    }

    /// Returns the fault of `node` itself, if it has one.
    pub fn on(&self, node: NodeId) -> Option<&NodeFault> {
        match &self.spec {
            FaultSpec::Node { fault, .. } if self.nodes.contains(&node) => Some(fault),
            _ => None,
        }
    }

    /// Returns the effects on `node` itself. They are empty if the fault is not one of that node.
    pub fn effects_on(&self, node: NodeId) -> Effects {
        self.on(node).map(NodeFault::effects).unwrap_or_default()
    }

    /// Returns the links on which the fault lets no message through.
    pub fn cut_links(&self) -> impl Iterator<Item = DirectedLink> {
        self.links.iter().copied().filter(|_| self.policy.passes_nothing())
    }

    /// Returns the links and the nodes that a quorum must do without while the fault is active.
    pub fn losses(&self) -> impl Iterator<Item = Change> {
        let disables = |node: &&NodeId| {
            let effects = self.effects_on(**node);
            let disk = effects.disk.as_ref();
            let cannot_write = disk.is_some_and(|disk| disk.full || disk.write_errors >= 1.0);
            effects.takes_away() || effects.kill_interval_millis.is_some() || cannot_write
        };
        let cuts = self.cut_links().map(|(from, to)| Change::Cut(from, to));
        cuts.chain(self.nodes.iter().filter(disables).map(|node| Change::Lose(*node)))
    }

    /// Returns the affected nodes by id, and the affected links as `FROM:TO`.
    pub fn targets(&self) -> Vec<String> {
        let links = self.links.iter().map(|(from, to)| format!("{from}:{to}"));
        self.nodes.iter().map(ToString::to_string).chain(links).collect()
    }

    /// Returns the nodes that cannot take part in the cluster while the fault is active.
    pub fn taken_away(&self) -> BTreeSet<NodeId> {
        match &self.spec {
            FaultSpec::Node { fault, .. } if fault.effects().takes_away() => self.nodes.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns the summary of a fault that ends now. `at_end` is the progress of the cluster.
    pub fn healed(&self, now_millis: u64, at_end: ClusterProgress) -> Healed {
        let end = self.until_millis.map_or(now_millis, |until| until.min(now_millis));
        let lasted_millis = end.saturating_sub(self.since_millis);
        let (what, at_begin) = (self.to_string(), self.at_begin);
        Healed { id: self.id, what, lasted_millis, at_begin, at_end }
    }
}
