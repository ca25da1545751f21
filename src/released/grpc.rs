pub use kvraft_grpc::{
    Backend, Backends, CODES, CallMetrics as Meter, CallMetrics, ETCD_VERSION, GrpcLimits,
    Identity, MethodMetrics as Method, MethodMetrics, MetricsPage, NativeServer, Server,
    SnapshotBytes, Unvectored as Gather, Unvectored,
};
pub use kvraft_schema::pb;

pub mod etcd_database {
    pub use kvraft_etcd_snapshot::write;
}

pub mod snapshot {
    pub use kvraft_grpc::backend::SnapshotBytes;
    pub use kvraft_grpc::snapshot::{UnwrapError as Unwrapping, UnwrapError, send, unwrap};
}

pub mod watch {
    pub use kvraft_grpc::watch::{
        Changes, Compacted, Hub, HubOptions, HubStats as HubFigures, HubStats, KeyRange, Source,
        Subscription, WatchRefusal as NoWatch, WatchRefusal, WatchService,
    };
}
