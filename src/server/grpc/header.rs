//! Header of nearly every response. `schema/etcd/README.md` specifies its fields for each response.

use super::backend::Backend;
use kvraft_kv::protocol::etcd::signed;
use kvraft_schema::pb::etcdserverpb::ResponseHeader;
use kvraft_types::Revision;

/// Creates a header with a revision of the store.
pub fn header(backend: &dyn Backend, revision: Revision) -> ResponseHeader {
    let identity = backend.identity();
    ResponseHeader {
        cluster_id: identity.cluster.0,
        member_id: identity.node.0,
        revision: signed(revision.0),
        raft_term: backend.term().0,
    }
}

/// Creates a header with this node's current revision, which is zero while it has no state.
pub fn current_header(backend: &dyn Backend) -> ResponseHeader {
    header(backend, backend.state().map_or(Revision(0), |state| state.revision()))
}
