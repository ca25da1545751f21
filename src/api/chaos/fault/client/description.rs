//! Description of a kind of fault, which the commands, scenarios, relay and search all read.

use super::kind::{ClientFaultKind, TransientError};

#[derive(Debug)]
pub struct Description {
    /// Name in `kvctl chaos client`, in scenarios and in metrics.
    pub name: &'static str,
    /// Text for `--help`. Its first line is the summary.
    pub about: &'static str,
    pub examples: &'static str,
    /// Position among the commands in `kvctl chaos client --help`.
    pub help_position: u8,
    pub parameter: Parameter,
    pub target: Target,
}

/// The name identifies a description.
impl PartialEq for Description {
    fn eq(&self, other: &Description) -> bool {
        self.name == other.name
    }
}

impl Eq for Description {}

/// The fault's own argument, with the function that makes the fault from its value.
#[derive(Clone, Copy, Debug)]
pub enum Parameter {
    None(ClientFaultKind),
    /// Milliseconds.
    Delay {
        help: &'static str,
        kind: fn(u64) -> ClientFaultKind,
    },
    /// Bytes per second.
    Rate(fn(u64) -> ClientFaultKind),
    /// True to reset the connection instead of letting the call time out.
    Reset(fn(bool) -> ClientFaultKind),
    /// Milliseconds after the client has given up.
    Late(fn(u64) -> ClientFaultKind),
    Error(fn(TransientError) -> ClientFaultKind),
}

/// Part of a client's traffic on which a fault acts. It decides the fault's options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Connections,
    /// The bytes of the connections, in one direction or in both.
    Bytes,
    /// Single calls, by default of any method.
    Calls,
    /// Single calls, by default those that write keys.
    Writes,
    /// Single requests that create a watch.
    WatchRequests,
    /// Single events of a watch.
    Events,
    /// All events of a watch, from the selected one on.
    AllEvents,
    /// All leases of the client, once.
    Leases,
    /// The tokens that the client has, once.
    Tokens,
    /// Kubernetes' API server, as the client sees it.
    ApiServer,
}

/// Option that narrows the target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter {
    Method,
    /// A key or a prefix.
    Key,
    Deletions,
    Skip,
    Count,
    Nodes,
    Direction,
}

kvraft_text::impl_words!(Filter: Method = "method", Key = "key", Deletions = "deletions",
    Skip = "skip", Count = "count", Nodes = "nodes", Direction = "direction");

impl Target {
    /// Returns the filters that apply, in the order of the help.
    pub fn filters(self) -> &'static [Filter] {
        use Filter::{Count, Deletions, Direction, Key, Method, Nodes, Skip};
        match self {
            Target::Connections => &[Nodes],
            Target::Bytes => &[Nodes, Direction],
            Target::Calls | Target::Writes => &[Method, Key, Skip, Count, Nodes],
            Target::WatchRequests => &[Key, Skip, Count, Nodes],
            Target::Events => &[Key, Deletions, Skip, Count, Nodes],
            Target::AllEvents => &[Key, Deletions, Skip, Nodes],
            Target::Leases | Target::Tokens | Target::ApiServer => &[],
        }
    }

    pub(super) fn takes(self, filter: Filter) -> bool {
        self.filters().contains(&filter)
    }

    /// Returns the number of times that a fault fires unless it has a count of its own.
    pub(super) fn default_count(self) -> Option<u64> {
        (self.takes(Filter::Count) || matches!(self, Target::Leases | Target::Tokens)).then_some(1)
    }
}
