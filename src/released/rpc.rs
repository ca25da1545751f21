pub use self::client_messages as client;
pub use self::peer_messages as peer;
pub use kvraft_net::rate_limit::{LogThrottle as Seldom, LogThrottle};
pub use kvraft_rpc::{
    Connection, ConnectionDriver as Served, ConnectionDriver, Limits, Listener, Server,
    ServerCounters, ServerOptions, Socket, Stream, TransportError, connect, dial, listen,
    listen_within, resolve, serve,
};

pub mod client_messages {
    pub use kvraft_rpc::client_messages::{
        DEFAULT_TIMEOUT, Hello, MAX_REQUEST_BYTES, MAX_TIMEOUT, ReceivedRequest as Asked,
        ReceivedRequest, read_request, read_response, request_size, response_size, timeout_of,
        write_request, write_response,
    };
}

pub mod peer_messages {
    use crate::consensus::raft::{Message, Raft};
    use crate::types::{ClusterId, NodeId};
    use kvraft_codec::CodecError;
    use kvraft_peer as generic;
    pub use kvraft_peer::{MAX_ENTRIES, MAX_MESSAGES, MAX_NUMBER, WireFormat};
    use kvraft_replica::PeerMessage;
    use kvraft_schema::peer_capnp::batch;
    pub type Batch = generic::Batch<Raft>;

    pub fn size(message: &PeerMessage<Message>) -> usize {
        generic::size::<Raft>(message)
    }

    pub fn write_batch<'m>(
        route: (ClusterId, NodeId, NodeId),
        messages: impl ExactSizeIterator<Item = &'m PeerMessage<Message>>,
        batch: batch::Builder<'_>,
    ) {
        generic::write_batch::<Raft>(route, messages, batch);
    }

    pub fn read_batch(batch: batch::Reader<'_>) -> Result<Batch, CodecError> {
        generic::read_batch(batch)
    }
}
