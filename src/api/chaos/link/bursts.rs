//! Arithmetic of Gilbert's model of [loss](super::loss) in bursts.

/// Share of lost messages, and the requested average length of a burst.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bursts {
    pub share: f64,
    /// With 0 or 1, each loss is independent.
    pub length: f64,
}

/// Returns the average length of bursts that lose `share` if only one message passes after each.
pub(super) fn shortest_burst(share: f64) -> f64 {
    share / (1.0 - share)
}

impl Bursts {
    /// Returns the probability that a message passes if the one before it was lost.
    pub fn end_chance(self) -> f64 {
        1.0 / self.length.max(shortest_burst(self.share))
    }

    /// Returns the probability that a message is lost if the one before it has passed.
    pub fn start_chance(self) -> f64 {
        match self.length > 1.0 {
            true => shortest_burst(self.share) * self.end_chance(),
            false => self.share,
        }
    }

    /// Returns the losses of two faults together.
    pub fn and(self, other: Bursts) -> Bursts {
        let either = |a: f64, b: f64| 1.0 - (1.0 - a) * (1.0 - b);
        let share = either(self.share, other.share);
        let longer = self.length.max(other.length);
        let length = match (self.share > 0.0, other.share > 0.0) {
            (true, false) => self.length,
            (false, true) => other.length,
            (true, true) if longer > 1.0 && share < 1.0 => {
                let start_chance = either(self.start_chance(), other.start_chance());
                // `chaos status` shows this number.
                (shortest_burst(share) / start_chance * 100.0).round() / 100.0
            }
            _ => longer,
        };
        Bursts { share, length }
    }
}
