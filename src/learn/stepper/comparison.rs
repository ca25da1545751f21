//! The moves that solved a challenge, repeated with the rule on.

use std::collections::BTreeMap;

use kvraft_types::{LogIndex, NodeId};
use serde::Serialize;

use crate::stepper::frame::{ClientView, Frame, NodeView};
use crate::stepper::interpreter::Interpreter;

#[derive(Debug, Serialize)]
pub struct Comparison {
    /// The run with the rule on.
    pub frames: Vec<Frame>,
    /// Step at which the rule helps: from there to the damage, the two runs differ.
    pub helps_at: usize,
}

/// Visible state of a cluster, apart from timers and disks.
#[derive(Default, PartialEq)]
struct Picture {
    nodes: BTreeMap<NodeId, NodeView>,
    clients: BTreeMap<String, ClientView>,
    in_flight: usize,
    /// Highest commit index so far. A crash hides it, but clients have relied on it.
    commit: LogIndex,
    is_broken: bool,
}

impl Picture {
    fn update(&mut self, frame: &Frame) {
        for node in &frame.nodes {
            self.commit = self.commit.max(node.commit);
            self.nodes.insert(node.id, NodeView { timer: None, is_writing: false, ..node.clone() });
        }
        self.clients
            .extend(frame.clients.iter().map(|client| (client.name.clone(), client.clone())));
        self.in_flight = frame.in_flight.len();
        self.is_broken |= !frame.violations.is_empty();
    }
}

impl Comparison {
    /// Runs the commands of a run's frames with and without the rule.
    pub fn of<'a>(steps: impl Iterator<Item = &'a String>) -> Result<Comparison, String> {
        let (mut off, mut on) = (Interpreter::default(), Interpreter::with_all_rules());
        let (mut without, mut with) = (Picture::default(), Picture::default());
        let (mut frames, mut helps_at) = (Vec::new(), 0);
        for step in steps {
            if with == without {
                helps_at = frames.len();
            }
            off.execute(step)?.frames.iter().for_each(|frame| without.update(frame));
            frames.extend(on.execute(step)?.frames.into_iter().inspect(|frame| with.update(frame)));
        }
        Ok(Comparison { frames, helps_at })
    }
}
