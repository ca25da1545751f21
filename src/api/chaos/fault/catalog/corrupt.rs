//! A killed process, in whose log a file is damaged while it is down.

use serde::{Deserialize, Serialize};
use strum::{Display, VariantArray};

use super::random::{leader_or_one, node_fault};
use super::syntax::Body::Fault;
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Stop, Symptom,
};
use crate::FaultSpec;
use crate::fault::netem;
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "corrupt",
        about: "Kill a node and damage a file of its log while it is down; it restarts when the \
                fault ends",
        examples: "\
  kvctl chaos corrupt 3 --for 1s
  kvctl chaos corrupt 3 --segment 0           flip a bit in its oldest segment
  kvctl chaos corrupt 3 --damage shorten      its log loses acknowledged writes
  kvctl chaos corrupt 3 --file snapshot --damage delete",
        arguments: &[
            NODES,
            Argument(
                "[--file FILE=segment]",
                "File to damage: segment, snapshot, or marker, which says how far the log went",
            ),
            Argument(
                "[--damage KIND=flip]",
                "flip a bit, shorten the file, zero its end as in an older copy, or delete it",
            ),
            Argument("[--segment NUMBER]", "Segment to corrupt; 0 is the oldest [default: any]"),
        ],
        body: Fault(|it| {
            let nodes = it.texts["NODES"];
            if nodes.text.contains('%') {
                return Err(nodes.error(netem::CORRUPT));
            }
            let segment = it.has("--segment").then(|| it.number("--segment")).transpose()?;
            let file = it.get("--file", |text| choose(text, LogFile::VARIANTS))?;
            let damage = it.get("--damage", |text| choose(text, Damage::VARIANTS))?;
            if segment.is_some() && file != LogFile::Segment {
                return Err(it.texts["--segment"].error("this needs `--file segment`"));
            }
            it.on_nodes(NodeFault::Corrupt(Corruption { segment, file, damage }))
        }),
    },
    layer: Layer::Node { label: "corrupted log" },
    kinds: &[(FaultKind::Corrupt, Engines::OnlyKvraft)],
    clients_may_see: Symptom::Outage,
    random: &[
        // Other nodes must have the damaged entry, because a node cannot repair it alone.
        RandomFault::new("corrupt", 3, draw),
    ],
};

/// Damage that is done to a file of a node's log while the node is down.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Corruption {
    /// Segment of the log, counted from the oldest, 0. `None` allows any.
    pub segment: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub file: LogFile,
    #[serde(default, skip_serializing_if = "is_default")]
    pub damage: Damage,
}

/// File that a [`Corruption`] damages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, Display, VariantArray)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum LogFile {
    #[default]
    Segment,
    Snapshot,
    Marker,
}

/// Way in which a [`Corruption`] damages its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, Display, VariantArray)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Damage {
    #[default]
    Flip,
    Shorten,
    /// Zeros replace the end of the file, which keeps its length.
    Zero,
    Delete,
}

impl Damage {
    /// Returns the words that follow the name of a file.
    pub fn words(self) -> &'static str {
        match self {
            Damage::Flip => "has a bit flipped",
            Damage::Shorten => "is cut short",
            Damage::Zero => "has its end zeroed",
            Damage::Delete => "is deleted",
        }
    }
}

impl Corruption {
    /// Returns this damage in any segment.
    pub fn of_segment(damage: Damage) -> Corruption {
        Corruption { damage, ..Corruption::default() }
    }

    /// True if the node cannot tell afterwards which entries and votes it has lost.
    pub fn loses_end(&self) -> bool {
        self.file == LogFile::Segment && self.damage != Damage::Flip
    }
}

/// Older supervisors refuse fields that they do not know.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn choose<T: Copy + ToString>(text: &str, choices: &[T]) -> Result<T, String> {
    choices.iter().copied().find(|choice| choice.to_string() == text).ok_or_else(|| {
        format!(
            "`{text}` is not one of {}",
            Vec::from_iter(choices.iter().map(T::to_string)).join(", ")
        )
    })
}

impl NodeBehaviour for Corruption {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { stop: Some(Stop::Kill), corruption: Some(self.clone()), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        let Corruption { segment, file, damage } = self;
        let segment = segment.map(|number| format!(" --segment {number}")).unwrap_or_default();
        vec![format!("corrupt {nodes} --file {file} --damage {damage}{segment}")]
    }

    fn details(&self) -> String {
        let file = match (self.file, self.segment) {
            (LogFile::Segment, None) => "its log".to_owned(),
            (LogFile::Segment, Some(segment)) => format!("segment {segment} of its log"),
            (file, _) => format!("its {file}"),
        };
        match self.damage {
            Damage::Flip => format!("a bit of {file}"),
            Damage::Shorten | Damage::Zero => format!("the end of {file}"),
            Damage::Delete if self.file == LogFile::Segment && self.segment.is_none() => {
                "the newest segment of its log".to_owned()
            }
            Damage::Delete => format!("all of {file}"),
        }
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let damage =
        [Damage::Flip, Damage::Flip, Damage::Shorten, Damage::Zero][random.below(4) as usize];
    node_fault(leader_or_one(random, nodes), NodeFault::Corrupt(Corruption::of_segment(damage)))
}
