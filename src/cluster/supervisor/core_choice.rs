//! Choice of the consensus core whose logs the supervisor's tools read and write.

use super::hard_state_format::HardStateFormat;
use kvraft_consensus::raft::Raft;

/// Returns the encoding of the hard state in a cluster's logs.
pub const fn hard_state_format() -> HardStateFormat {
    HardStateFormat::of::<Raft>()
}
