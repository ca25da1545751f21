pub use kvraft_net::connection_limit::{
    Connection, Connections, FIRST_REQUEST_GRACE, MAX_CLOSING, RequestGuard,
};
