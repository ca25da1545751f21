pub use kvraft_api::grpc::{
    Backend, Backends, CODES, CallMetrics as Meter, CallMetrics, ETCD_VERSION, GrpcLimits,
    Identity, MethodMetrics as Method, MethodMetrics, MetricsPage, NativeServer, Server,
    SnapshotBytes, Unvectored as Gather, Unvectored, pb,
};

pub mod etcd_database {
    pub use kvraft_api::grpc::etcd_database::write;
}

pub mod snapshot {
    pub use kvraft_api::grpc::snapshot::{
        SnapshotBytes, UnwrapError as Unwrapping, UnwrapError, send, unwrap,
    };
}

pub mod watch {
    pub use kvraft_api::grpc::watch::{
        Changes, Compacted, Hub, HubOptions, HubStats as HubFigures, HubStats, KeyRange, Source,
        Subscription, WatchRefusal as NoWatch, WatchRefusal, WatchService,
    };
}
