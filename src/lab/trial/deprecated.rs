//! Former names of methods, for programs written against the released library.

use crate::disruptions::{DisruptionTotals, Disruptions};
use crate::watchers::WatchPeriod;

#[doc(hidden)]
impl Disruptions {
    #[deprecated(note = "renamed to `totals`")]
    pub fn toll(&self, stands: &[WatchPeriod]) -> DisruptionTotals {
        self.totals(stands)
    }
}
