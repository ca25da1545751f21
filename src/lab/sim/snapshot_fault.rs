//! Damage to a snapshot file.

use serde::{Deserialize, Serialize};

use kvraft_chaos::catalog::Damage;
use kvraft_types::Random;

const KINDS: [Damage; 4] = [Damage::Flip, Damage::Shorten, Damage::Delete, Damage::Zero];

/// Fault that damages one of a node's snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotFault {
    pub damage: Damage,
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

    /// Returns the position at which the damage is done.
    pub(crate) fn rounded_position(self) -> f64 {
        let magnitude = match (self.damage, self.crashes) {
            (Damage::Zero, _) => 8.0,
            (Damage::Flip | Damage::Shorten, true) => 2.0,
            _ => 4.0,
        };
        round_position(self.position, magnitude)
    }

    /// Returns the words that follow "the snapshot of node 3".
    pub fn words(self) -> String {
        let damage = self.damage.words();
        format!("{damage} {}", if self.crashes { "after a crash" } else { "without a crash" })
    }
}

/// Rounds a position like the fraction of a number of this `magnitude`. Its last bits take part in
/// the choice of the damaged file, so saved runs and the seeds that catch known bugs depend on
/// them.
pub(crate) fn round_position(position: f64, magnitude: f64) -> f64 {
    ((magnitude * 1e9 + (position * 1e9).round()) / 1e9).fract()
}
