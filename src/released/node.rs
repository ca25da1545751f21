pub use self::admin_metrics as order_metrics;
pub use self::admin_requests as operator_desk;
pub use self::in_flight as desk;
pub use self::read_batcher as reads;
#[cfg(feature = "otel")]
pub use self::request_tracing as paths;
pub use self::send_queue as outgoing;
pub use self::shutdown as stop;
pub use self::state_change_log as chronicle;
pub use kvraft_node::{
    DirectoryLock, EXIT_CONFIGURATION, LockError, LogFile, LostLog, NodeError, StartRecord, init,
    join, run, run_in_sandbox, run_up_to_version,
};

pub mod admin_metrics {
    pub use kvraft_node::admin_metrics::{AdminMetrics as OrderMetrics, AdminMetrics};
}

pub mod admin_requests {
    pub use kvraft_node::admin_requests::{
        InFlightAdminRequests as OperatorDesk, InFlightAdminRequests,
    };
}

pub mod client_metrics {
    pub use kvraft_node::client_metrics::{ClientMetrics, RequestKind as Kind, RequestKind};
}

pub mod client_server {
    pub use kvraft_node::client_server::{
        ClientServer, ClientServices, HelloSource as Greeting, HelloSource, StateReader,
    };
}

pub mod clock {
    pub use kvraft_node::clock::{Clock, monotonic_time as time_passed, monotonic_time};
}

pub mod control_server {
    pub use kvraft_node::control_server::ControlServer;
}

pub mod deprecated {
    pub use kvraft_node::deprecated::{Sender, readiness};
}

pub mod etcd_metrics {
    pub use kvraft_node::etcd_metrics::{EtcdMetrics, EtcdSeries as Figures, EtcdSeries};
}

pub mod event_loop {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::event_loop::{
        DiskWaker as DiskBell, DiskWaker, log_throttle as complaints, log_throttle,
    };
    pub type EventLoop<D> = kvraft_node::event_loop::EventLoop<Raft, D>;
}

pub mod faults {
    pub use kvraft_node::faults::{FAULTS_FILE, Faults, FaultsError, read_table};
}

pub mod grpc_backend {
    use crate::consensus::raft::Raft;
    pub type GrpcBackend<D> = kvraft_node::grpc_backend::GrpcBackend<Raft, D>;
    pub type WatchSource<D> = kvraft_node::grpc_backend::WatchSource<Raft, D>;
    pub type Changes<D> = kvraft_node::grpc_backend::WatchSource<Raft, D>;
}

pub mod in_flight {
    pub use kvraft_node::in_flight::{
        ConnectionShare as Share, ConnectionShare, InFlightLimits as DeskLimits, InFlightLimits,
        InFlightRequests as Desk, InFlightRequests, ResponseFuture as Answer, ResponseFuture,
        refused,
    };
}

pub mod inbox {
    use crate::consensus::raft::Raft;
    pub type Inbox = kvraft_node::inbox::Inbox<Raft>;
}

pub mod link_metrics {
    pub use kvraft_node::link_metrics::LinkMetrics;
}

pub mod metrics {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::metrics::{
        LeaseMetrics as LeaseFigures, LeaseMetrics, NodeMetrics, ReplicaMetrics as NodeFigures,
        ReplicaMetrics, SnapshotMetrics as SnapshotFigures, SnapshotMetrics,
    };
    pub type MetricSources<'a> = kvraft_node::metric_set::MetricSources<'a, Raft>;
    pub type Seen<'a> = kvraft_node::metric_set::MetricSources<'a, Raft>;
}

pub mod peer_connector {
    pub use kvraft_discovery::peer_connector::{PeerConnector, is_local};
}

pub mod peer_server {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::peer_server::{ReceivedTraffic as Received, ReceivedTraffic};
    pub type PeerServer = kvraft_node::peer_server::PeerServer<Raft>;
}

pub mod peers {
    use crate::consensus::raft::Raft;
    pub type Peers = kvraft_node::peers::Peers<Raft>;
}

pub mod read_batcher {
    pub use kvraft_node::read_batcher::{ReadBatcher as Reads, ReadBatcher};
}

pub mod recorder {
    pub use kvraft_node::recorder::{FILE_BYTES, Options, RING_BYTES, Recorder};
    pub use kvraft_node_files::spool::unwritten_parts;

    pub mod ring {
        pub use kvraft_node_files::ring::{EXTENSION, Ring, files, number};
    }

    pub mod spool {
        pub use kvraft_node_files::spool::{Mark, Part, Spool, UnwrittenParts, Writer};
    }
}

#[cfg(feature = "otel")]
pub mod request_tracing {
    pub use kvraft_node::request_tracing::{
        RequestTracer as Paths, RequestTracer, trace_read as read, trace_read,
    };
}

pub mod sandbox {
    pub use kvraft_node_files::sandbox::{SANDBOX_VARIABLE, SandboxSupport, support};
}

pub mod send_queue {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::send_queue::{
        BatchLimits as Take, BatchLimits, SendQueueLimits as OutgoingLimits, SendQueueLimits,
    };
    pub type OutgoingBatch = kvraft_node::send_queue::OutgoingBatch<Raft>;
    pub type QueuedMessage = kvraft_node::send_queue::QueuedMessage<Raft>;
    pub type SendQueue = kvraft_node::send_queue::SendQueue<Raft>;
    pub type Taken = kvraft_node::send_queue::OutgoingBatch<Raft>;
    pub type Measured = kvraft_node::send_queue::QueuedMessage<Raft>;
    pub type Outgoing = kvraft_node::send_queue::SendQueue<Raft>;
}

pub mod sender {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::deprecated::Sender;
    pub use kvraft_node::sender::PEER_LIMITS;
    pub type PeerLink = kvraft_node::sender::PeerLink<Raft>;
    pub type PeerSender = kvraft_node::sender::PeerSender<Raft>;
}

pub mod shutdown {
    pub use kvraft_node::shutdown::{Shutdown as Stop, Shutdown};
}

pub mod snapshot_file {
    pub use kvraft_node::snapshot_file::SnapshotFile;
}

pub mod standalone {
    use std::path::{Path, PathBuf};

    pub use kvraft_discovery::PeerSource;
    pub use kvraft_node::standalone::{HostError, HostOptions, Security, run};
    pub use kvraft_node_files::MaintenanceLock;

    /// Directory of a standalone node.
    #[derive(Clone, Debug)]
    pub struct DataDirectory(kvraft_node_files::DataDirectory);

    impl DataDirectory {
        pub const DEFAULT: &str = kvraft_node_files::DataDirectory::DEFAULT;

        pub fn at(path: &Path) -> Result<DataDirectory, HostError> {
            Ok(DataDirectory(kvraft_node_files::DataDirectory::at(path)?))
        }

        pub fn create(&self) -> Result<(), HostError> {
            Ok(self.0.create()?)
        }

        pub fn path(&self) -> &Path {
            self.0.path()
        }

        pub fn log(&self) -> PathBuf {
            self.0.log()
        }

        pub fn control_socket(&self) -> kvraft_config::Address {
            self.0.control_socket()
        }

        pub fn identity(&self) -> Result<Option<kvraft_storage::Identity>, HostError> {
            Ok(self.0.identity()?)
        }

        pub fn begin_maintenance(&self) -> Result<MaintenanceLock, HostError> {
            Ok(self.0.begin_maintenance()?)
        }
    }

    pub fn relay_control_socket(data: &DataDirectory) -> Result<(), HostError> {
        kvraft_node::standalone::relay_control_socket(&data.0)
    }
}

pub mod state_change_log {
    pub use kvraft_node::state_change_log::{StateChangeLog as Chronicle, StateChangeLog};
}

pub mod status {
    use crate::consensus::raft::Raft;
    pub use kvraft_node::deprecated::readiness;
    pub type NodeView<D> = kvraft_node::status::NodeView<Raft, D>;
    pub type Window<D> = kvraft_node::status::NodeView<Raft, D>;
}

pub mod watch_metrics {
    pub use kvraft_node::watch_metrics::WatchMetrics;
}
