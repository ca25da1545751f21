//! Logs that lose their end, and the checks of their recovery.
//!
//! The damage stays within what a node promises to detect: zeros begin before the end that its
//! marker names. The model of the node's log then starts again from what is left on the disk. The
//! node's earlier votes and the committed entries stay on record, so the usual properties judge
//! what it does next.

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::disk_damage::DiskDamage;
use super::node::Node;
use super::properties::log_model::{LogModel, Tail};
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, PropertyViolation, progress, with_term_and_vote};
use super::simulation::Simulation;
use super::snapshot_fault::round_position;
use kvraft_chaos::catalog::Damage;
use kvraft_chaos::link::Policy;
use kvraft_core_api::{CoreHardState, Entry, Persist, ToBytes};
use kvraft_storage::inspect::{Inspection, inspect};
use kvraft_storage::required_end::{END_FILE, EndMarker};
use kvraft_storage::{LogError, LogEvent, LogOptions, SegmentLog};
use kvraft_types::{Instant, LogIndex, Random, WriteId};

/// Share of the runs that end with a partial partition, if they have enough voters.
const PARTITION_SHARE: f64 = 0.25;

impl<C: SimulatedCore> Node<C> {
    /// Damages a segment, mostly the newest. Returns false if there is nothing to lose.
    pub(crate) fn lose_end(&self, damage: Damage, position: f64) -> bool {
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
        // A shortened file is noticed without the marker, unless it ends right after a group, as a
        // new log does. No group ends at an odd offset.
        let loses_marker = damage == Damage::Shorten && thousandths.is_multiple_of(3);
        let is_unmarked = loses_marker || recorded == 0;
        self.damage_at(&segment.file, damage, offset as usize | usize::from(is_unmarked));
        if loses_marker {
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
        C::HardState::from_bytes(&log.hard_state).is_some_and(|state| state.after_loss() == state)
    }
}

impl<C: SimulatedCore> Simulation<C> {
    /// Checks that only a damaged node recovers, and notes the end of its recovery.
    pub(crate) fn track_recovery(&mut self, node_index: usize) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        // A liar signs statements of which its own core knows nothing.
        if node.is_recovering() && !node.damaged && !self.properties.liars.contains(&node.id) {
            return Err(unsound(format!("node {} wrongly reports a loss of data", node.id)));
        }
        if node.core().is_none() || node.is_recovering() {
            return Ok(());
        }
        node.counted_at = self.now;
        if node.has_lost_end && !node.has_unfinished_recovery() {
            (node.has_lost_end, node.damaged) = (false, false);
            self.properties.logs.entry(node.id).and_modify(|model| model.is_recovering = false);
            self.story.record(self.now, || format!("{} takes part again", node.id));
        }
        Ok(())
    }

    /// Checks that a leader gives way if its majority includes a voter that recovers.
    ///
    /// The leader and that voter reach a bare majority. The voter waits for the answers of the
    /// rest, so it never counts. All the other voters are connected, and must make progress.
    pub(crate) fn check_partial_partition(&mut self) -> PropertyResult {
        let mut random = Random::from_seed(self.schedule.seed ^ 0x9a27_1a15);
        let voters = self.live_voters();
        let is_wanted = random.chance(PARTITION_SHARE) && !self.schedule.faults.is_empty();
        let Some((pair, others)) = voters.split_at_checked(2) else { return Ok(()) };
        if !is_wanted || !C::HAS_LEADER || !self.can_lose(pair) {
            return Ok(());
        }
        let position = random.below(1000) as f64 / 1000.0;
        self.damage(pair[1], DiskDamage::LoseEnd(Damage::Shorten, position))?;
        self.start(pair[1])?;
        let (leader, victim) = (&self.nodes[pair[0]], &self.nodes[pair[1]]);
        if !victim.has_lost_end {
            return Ok(());
        }
        self.story.record(self.now, || {
            format!("— {} and the damaged {} reach only a bare majority", leader.id, victim.id)
        });
        for far in &voters[C::FAULT_MODEL.quorum(self.members.1.voters.len())..] {
            for (from, to) in pair.iter().flat_map(|near| [(*near, *far), (*far, *near)]) {
                self.set_policy(from, to, Policy { cut: true, ..Policy::default() });
            }
        }
        self.probe(others, "a partial partition").map_err(|violation| {
            let has_stayed = violation.rule == &progress::RULE && self.nodes[pair[0]].leads;
            let rule = if has_stayed { &progress::CHECK_QUORUM } else { violation.rule };
            PropertyViolation { rule, ..violation }
        })?;
        self.apply_policies();
        self.await_repairs()
    }

    /// Replaces the model of a node's log with what the loss has left. In a strict run, a node that
    /// has not noticed a loss keeps its model, and so violates durability.
    pub(crate) fn adopt_shortened_log(&mut self, node_index: usize) -> Result<bool, LogError> {
        let node = &self.nodes[node_index];
        let is_adopted = self.properties.mirror(node.id).is_some_and(|model| model.is_recovering);
        if !node.has_lost_end || is_adopted || (self.properties.strict && !node.is_recovering()) {
            return Ok(false);
        }
        let options = LogOptions { bugs: self.schedule.setting.bugs, ..LogOptions::default() };
        let (mut log, found) = SegmentLog::open(node.healthy_copy(), node.identity(), options)?;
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
        let old = self.properties.logs.insert(node.id, model).unwrap_or_default();
        let lost = found.last_index.max(LogIndex(1)).next()..=old.durable.tail().index;
        self.coverage.add(CoverageEvent::MembersLost, lost.contains(&self.members.0).into());
        self.properties.durability.forget(node.id);
        self.coverage.count(CoverageEvent::EndLost);
        Ok(true)
    }
}
