//! Settings of a group.

use kvraft_types::known_bugs::EnabledBug;

/// Settings for the cores of a group.
#[derive(Clone, Copy, Default)]
pub struct Setup {
    /// True if writes are pending until the script completes them.
    pub manual_disks: bool,
    /// True if leaders use leases for reads.
    pub leases: bool,
    /// Number of entries kept in the log although a snapshot covers them.
    pub keep_entries: u64,
    /// Bytes of a snapshot per message; ten by default.
    pub chunk: Option<usize>,
    /// True if a timeout starts an election at once, as in the Raft paper.
    pub skips_pre_vote: bool,
    pub bugs: EnabledBug,
    /// True if a read must include every applied entry, even one that no client has seen. Random
    /// tests then find a bug of the core in fewer runs.
    pub checks_read_index: bool,
    /// True if the cores' steps are explained. Random tests save that time.
    pub explains: bool,
}
