//! Declaration of a set of metrics, and the sources from which it is refreshed.

use std::rc::Rc;

use prometheus::IntCounter;

use crate::peer_server::ReceivedTraffic;
use crate::peers::Peers;
use kvraft_peer::WireFormat;
use kvraft_replica::ReplicaStatus;
use kvraft_rpc::ServerCounters;
use kvraft_types::{Instant, NodeId};

/// Raises a counter to a total that is maintained elsewhere.
pub(super) fn set_total(counter: &IntCounter, total: u64) {
    counter.inc_by(total.saturating_sub(counter.get()));
}

/// Current values for the metrics.
pub struct MetricSources<'a, C: WireFormat> {
    /// Current time of the node.
    pub now: Instant,
    pub status: &'a ReplicaStatus,
    pub ready: bool,
    /// Quota in bytes, if there is one.
    pub quota: Option<u64>,
    pub peers: &'a Peers<C>,
    pub received: &'a std::collections::BTreeMap<NodeId, ReceivedTraffic>,
    pub refused_batches: u64,
    pub sockets: &'a [(&'static str, Rc<ServerCounters>)],
}

/// Declares a struct of metrics, each of which is registered with its name and its help text.
macro_rules! metrics {
    ($(#[$doc:meta])* $struct:ident {
        $($field:ident: $type:ty = $make:ident($name:literal, $help:literal $(, $extra:expr)*);)*
    }) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $struct { $($field: $type,)* }

        impl $struct {
            pub fn new(registry: &Registry) -> Result<$struct, MetricError> {
                Ok($struct { $($field: registry.$make($name, $help $(, $extra)*)?,)* })
            }
        }
    };
}

pub(super) use metrics;
