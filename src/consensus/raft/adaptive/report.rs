//! Reports: the messages in which servers tell each other their speed, for a
//! [handover](super::handover).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::trial::Baseline;

/// Results of a server's latest period of measurement.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// The sender's commit time; `None` if it could not commit.
    pub commit: Option<Duration>,
    /// Time that its disk needs for a write; `None` if the disk is full.
    pub disk: Option<Duration>,
    /// Speed at which the sender has handed over, unless that has proved right.
    pub baseline: Option<Baseline>,
    /// The sender has recently been much slower than another voter.
    pub is_suspect: bool,
    pub has_lost_probes: bool,
    pub is_handing_over: bool,
    /// An operator has asked the sender to transfer its leadership to the receiver.
    pub is_receiver_chosen: bool,
}
