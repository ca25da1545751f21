pub use kvraft_schema::{
    DESCRIPTORS, client_capnp, control_capnp, kv_capnp, log_capnp, pb, peer_capnp,
};
