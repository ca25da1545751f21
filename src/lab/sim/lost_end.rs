//! Logs that lose their end, and the checks of their recovery.
//!
//! The damage stays within what a node promises to detect: zeros begin before the end that its
//! marker names. The model of the node's log then starts again from what is left on the disk. The
//! node's earlier votes and the committed entries stay on record, so the usual properties judge
//! what it does next.

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::node::{CLUSTER, Node};
use super::properties::log_model::{LogModel, Tail};
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, with_term_and_vote};
use super::schedule::CrashLoss;
use super::simulation::Simulation;
use super::snapshot_fault::round_position;
use kvraft_chaos::catalog::Damage;
use kvraft_consensus::{Entry, Persist, ToBytes};
use kvraft_storage::inspect::{Inspection, inspect};
use kvraft_storage::required_end::{END_FILE, EndMarker};
use kvraft_storage::{Identity, LogError, LogEvent, LogOptions, SegmentLog};
use kvraft_types::{Instant, WriteId};

impl<C: SimulatedCore> Node<C> {
    /// Damages a segment, mostly the newest. Returns false if there is nothing to lose.
    fn lose_end(&self, damage: Damage, position: f64) -> bool {
        let Ok(found) = inspect(self.healthy_copy(), &mut |_| {}) else { return false };
        let position = round_position(position, 8.0);
        let thousandths = (position * 1000.0) as usize;
        let age =
            if thousandths.is_multiple_of(4) { thousandths / 4 % found.segments.len() } else { 0 };
        let segment = &found.segments[found.segments.len() - 1 - age];
        let marker =
            EndMarker::read(&mut self.healthy_copy(), found.identity).map(|marker| marker.end);
        let recorded =
            marker.filter(|end| end.sequence == segment.sequence).map_or(0, |end| end.offset);
        let end = if damage == Damage::Zero && age == 0 { recorded } else { segment.end };
        // The first records name the members, without which the node could ask nobody.
        let mut start = end;
        let _ = inspect(self.healthy_copy(), &mut |record| {
            if record.file == segment.file && matches!(record.kind, "noop" | "command") {
                start = start.min(record.offset);
            }
        });
        if start == end || (damage == Damage::Delete && found.segments.len() == 1) {
            return false;
        }
        let offset = start + (position * (end - start) as f64) as u64;
        self.damage_at(&segment.file, damage, offset as usize);
        // A shortened file is noticed without the marker.
        if damage == Damage::Shorten && thousandths.is_multiple_of(3) {
            self.disk.remove(END_FILE);
        }
        true
    }

    /// Returns true if the running node says that it has lost the end of its log.
    pub(crate) fn is_recovering(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.is_recovering())
    }

    /// Returns true if the node would recover again after a power cut.
    fn has_unfinished_recovery(&self) -> bool {
        let Some(Inspection { recovered: Ok((log, _)), .. }) = self.inspect() else { return true };
        C::HardState::from_bytes(&log.hard_state)
            .is_some_and(|state| C::after_loss(&state) == Some(state))
    }
}

impl<C: SimulatedCore> Simulation<C> {
    /// Crashes a node and makes its log lose its end, unless another node is damaged.
    pub(crate) fn lose_end(&mut self, node_index: usize, damage: Damage, position: f64) {
        let is_intact = |node: &Node<C>| !node.damaged && !node.has_snapshot_damage();
        let is_repairable = match self.schedule.spares {
            0 => C::FAULT_MODEL.repairs_lost_end(self.nodes.len()),
            _ => self.can_spare(self.nodes[node_index].id),
        };
        if is_repairable && self.nodes[node_index].born && self.nodes.iter().all(is_intact) {
            self.crash(node_index, CrashLoss::Nothing);
            let node = &mut self.nodes[node_index];
            node.has_lost_end = node.lose_end(damage, position);
            node.damaged = node.has_lost_end;
        }
    }

    /// Checks that only a damaged node recovers, and notes the end of its recovery.
    pub(crate) fn track_recovery(&mut self, node_index: usize) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        // A liar signs statements of which its own core knows nothing.
        if node.is_recovering() && !node.damaged && !self.properties.liars.contains(&node.id) {
            return Err(unsound(format!("node {} wrongly reports a loss of data", node.id)));
        }
        let has_ended = node.has_lost_end && node.core().is_some() && !node.is_recovering();
        if has_ended && !node.has_unfinished_recovery() {
            (node.has_lost_end, node.damaged) = (false, false);
            self.properties.logs.entry(node.id).and_modify(|model| model.is_recovering = false);
            self.story.record(self.now, || format!("{} takes part again", node.id));
        }
        Ok(())
    }

    /// Replaces the model of a node's log with what the loss has left. In a strict run, a node that
    /// has not noticed a loss keeps its model, and so violates durability.
    pub(crate) fn adopt_shortened_log(&mut self, node_index: usize) -> Result<bool, LogError> {
        let node = &self.nodes[node_index];
        let is_adopted = self.properties.mirror(node.id).is_some_and(|model| model.is_recovering);
        if !node.has_lost_end || is_adopted || (self.properties.strict && !node.is_recovering()) {
            return Ok(false);
        }
        let identity = Identity { cluster: CLUSTER, node: node.id };
        let options = LogOptions { bugs: self.schedule.setting.bugs, ..LogOptions::default() };
        let (mut log, found) = SegmentLog::open(node.healthy_copy(), identity, options)?;
        let mut entries: Vec<Entry> = Vec::new();
        loop {
            let next = entries.last().map_or(found.snapshot.index, |entry| entry.index).next();
            log.read(next, found.last_index.max(next), usize::MAX);
            match log.poll(Instant::default())?.pop() {
                Some(LogEvent::Read { entries: read, .. }) => entries.extend(read),
                _ => break,
            }
        }
        let persist = with_term_and_vote::<C>(&Persist {
            seq: WriteId(0),
            snapshot: None,
            discard_log: false,
            hard_state: Some(C::HardState::from_bytes(&found.hard_state).unwrap_or_default()),
            truncate_from: None,
            entries,
        });
        let start = Tail { index: found.snapshot.index, term: found.snapshot.term };
        let mut model = LogModel::default();
        model.replace(start, self.properties.committed.chain(start.index).unwrap_or_default());
        model.asked(&persist, None);
        model.durable(persist.seq);
        model.is_recovering = true;
        self.properties.logs.insert(node.id, model);
        self.properties.durability.forget(node.id);
        self.coverage.count(CoverageEvent::EndLost);
        Ok(true)
    }
}
