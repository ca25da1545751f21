pub use kvraft_api::connection_limit::{
    Connection, Connections, FIRST_REQUEST_GRACE, MAX_CLOSING, RequestGuard,
};
