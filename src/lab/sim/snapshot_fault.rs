//! Damage to a snapshot file, as a schedule describes it.
//!
//! `SimFaultKind` is released and cannot grow, so such a fault is a `Rot` whose `place` is above 1.
//! The whole part selects the damage, and the fraction its position in the file:
//!
//! | damage | the node crashes first | the node keeps running |
//! |---|---|---|
//! | a bit flips | 2 | 5 |
//! | the file is cut | 3 | 6 |
//! | the file is deleted | 4 | 7 |

use kvraft_types::Random;

/// Smallest `place` that stands for a snapshot.
const FIRST_PLACE: usize = 2;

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
    pub share: f64,
}

impl SnapshotFault {
    /// Returns the fault that the `place` of a `Rot` stands for, if it stands for one.
    pub fn at(place: f64) -> Option<SnapshotFault> {
        let code = (place as usize).checked_sub(FIRST_PLACE).filter(|it| *it < 2 * KINDS.len())?;
        let (damage, crashes) = (KINDS[code % KINDS.len()], code < KINDS.len());
        Some(SnapshotFault { damage, crashes, share: place.fract() })
    }

    /// Draws the `place` of a fault. Header and end are a small part of a file, so they are
    /// favoured.
    pub fn draw_place(random: &mut Random) -> f64 {
        let code = FIRST_PLACE as u64 + random.below(2 * KINDS.len() as u64);
        let thousandths = match random.below(4) {
            0 => random.below(10),
            1 => 999 - random.below(5),
            _ => random.below(1000),
        };
        (code * 1000 + thousandths) as f64 / 1000.0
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
