//! Numbers that the hubs of a node share.

/// Metrics of a hub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HubStats {
    pub watches: u64,
    /// Clients' streams, and watchers inside the node.
    pub feeds: u64,
    /// Watches that are catching up.
    pub behind: u64,
    /// Events sent to clients.
    pub events: u64,
}

/// Counts over the hubs of all threads.
#[derive(Default)]
pub struct Totals {
    pub stats: HubStats,
    pub overflows: u64,
}
