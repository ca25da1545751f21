//! Effects that a fault of a client can have.

use serde::{Deserialize, Serialize};

/// Effect of a fault. `kvctl chaos client KIND --help` has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ClientFaultKind {
    /// Connections stay open, but carry nothing.
    Cut,
    /// Open and new connections are reset.
    Reset,
    /// Open connections are reset, and new ones refused.
    Refuse,
    Delay {
        millis: u64,
    },
    Rate {
        bytes_per_second: u64,
    },
    /// A call never reaches the node. It times out, or with `reset` loses its connection.
    LoseRequest {
        reset: bool,
    },
    /// A call takes effect, and then ends as if its request had been lost.
    LoseResponse {
        reset: bool,
    },
    /// A write commits this long after its client has given up, or when the fault ends.
    HoldWrite {
        late_millis: u64,
    },
    /// A call fails without effect.
    Error {
        error: TransientError,
    },
    /// Events arrive only when the fault ends.
    StallWatch,
    /// A watch misses its next event, which is compacted after one more write.
    CompactWatch,
    /// Renewals are held back until the client's leases have expired.
    ExpireLeases,
    /// The connection that carries the next event of a watch goes silent. Others still work.
    HalfOpen,
    /// The client's leases are revoked, as by an operator.
    RevokeLeases,
    /// The request that creates a watch reaches the node this much later.
    DelayWatch {
        millis: u64,
    },
    /// An event arrives this much later. Those that follow it on its watch keep their order.
    LagWatch {
        millis: u64,
    },
    /// The client's token is no longer accepted, and its connections are reset.
    ExpireToken,
    /// Kubernetes' API server is down for the client, and then no longer resumes its watches.
    RestartServer,
}

/// Error after which a later attempt may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum TransientError {
    NoLeader,
    LeaderChanged,
    Timeout,
    TooManyRequests,
    /// Status 503 of Kubernetes' API server. etcd has no such error.
    Unavailable,
}

kvraft_text::impl_words!(TransientError: NoLeader = "no-leader", LeaderChanged = "leader-changed",
    Timeout = "timeout", TooManyRequests = "too-many-requests", Unavailable = "unavailable");
