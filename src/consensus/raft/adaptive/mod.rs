//! Adaptation to slow links, disks and servers. **A first reading can skip this directory.**
//!
//! The paper assumes that a round trip is much shorter than an election timeout, and that any
//! server is as good a leader as another. Two chapters remove these assumptions:
//!
//! - [`timeouts`]: timeouts that follow the network and the disks (§5.6).
//! - [`handover`]: a slow leader makes way for a faster server.
//!
//! Both are off until the driver calls [`adapt_timeouts`](crate::Consensus::adapt_timeouts). They
//! only change *when* a server acts, so safety does not depend on them. The other files here
//! measure for these two, except for `loss.rs`, which repeats a lost message early.
//!
//! # Interface
//! The paper's chapters cannot read the measurements. They call these functions, and no others:
//!
//! | caller | function | result with fixed timeouts |
//! |---|---|---|
//! | `step` | `before_step`, `after_step`, `measure`, `next_measurement` | nothing |
//! | `receive` | `probe`, `probe_reply`, `report`, `disk_changed` | only an answer to a probe |
//! | timers | `growth_of`, `longest_election_timeout`, `read_retry_interval` | as configured |
//! | leader | `response_timeout`, `leader_and_timeouts` | as configured |
//! | election | `send_probes`, `forget_peer`, `note_speed_at_election` | nothing |
//! | pre-vote | `note_rival`, `forget_rival`, `yield_to_rival` | no server yields |
//! | transfer | `note_choice`, `keep_fastest` | all candidates are equal |
//! | driver | `begin_measuring`, `disk_hint_for`, `describe_*` | `None` |

mod commit_time;
mod commit_timer;
pub mod handover;
mod latency;
mod link_meter;
mod loss;
mod measurements;
pub mod probe;
mod report;
mod suspicion;
pub mod timeouts;
mod trial;

pub(super) use measurements::Measurements;
pub use probe::ProbeId;
pub use report::Report;
pub use trial::Baseline;
