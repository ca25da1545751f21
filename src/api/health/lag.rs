//! Progress of a follower that its leader has not reached.

use kvraft_types::LogIndex;

/// Returns the last entry that a leader can assume a follower to have. `state` is that of the
/// replication: `probe`, `replicate` or `snapshot`.
///
/// A new leader sets every match index to zero (figure 2 of the Raft paper), which would make the
/// whole log count as lag. Until the first acknowledgement, its best guess is the next index. That
/// begins at the end of the leader's log, and each rejection lowers it.
pub fn assumed_match(match_index: LogIndex, next_index: LogIndex, state: &str) -> LogIndex {
    match match_index.0 == 0 && state == "probe" {
        true => LogIndex(next_index.0.saturating_sub(1)),
        false => match_index,
    }
}
