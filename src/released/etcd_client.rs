pub use kvraft_etcd_client::{
    AuthError, Bytes, Client, Code, ConnectError, Consistency, ElectionEvent as Observed,
    ElectionEvent, Error, Event, GrantedLease as Granted, GrantedLease, KeepAlive, KeyValue, Kind,
    Leadership, LeaseId, LeaseLost as Lost, LeaseLost, Observer, Options, Permission,
    PermissionType, Revision, TimeToLive as Left, TimeToLive, WatchError, WatchOptions,
    WatchResponse as Told, WatchResponse, Watcher, event_revision, is_delete, pb,
};
