//! Damage to a snapshot file.

use kvraft_types::Random;

/// Kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileDamage {
    FlippedBit,
    Truncated,
    Deleted,
}

const KINDS: [FileDamage; 3] = [FileDamage::FlippedBit, FileDamage::Truncated, FileDamage::Deleted];

/// Fault that damages one of a node's snapshots.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SnapshotFault {
    pub damage: FileDamage,
    /// True if the node is down from the damage until the fault ends.
    pub crashes: bool,
    /// Position in the file, from 0 to less than 1.
    pub position: f64,
}

impl SnapshotFault {
    /// Draws a fault. Header and end are a small part of a file, so they are favoured.
    pub fn draw(random: &mut Random) -> SnapshotFault {
        let choice = random.below(2 * KINDS.len() as u64) as usize;
        let thousandths = match random.below(4) {
            0 => random.below(10),
            1 => 999 - random.below(5),
            _ => random.below(1000),
        };
        SnapshotFault {
            damage: KINDS[choice % KINDS.len()],
            crashes: choice < KINDS.len(),
            position: thousandths as f64 / 1000.0,
        }
    }

    /// Returns the words that follow "the snapshot of node 3".
    pub fn words(self) -> String {
        let damage = match self.damage {
            FileDamage::FlippedBit => "has a bit flipped",
            FileDamage::Truncated => "is cut short",
            FileDamage::Deleted => "is deleted",
        };
        format!("{damage} {}", if self.crashes { "after a crash" } else { "without a crash" })
    }
}
