pub use kvraft_protocol::codec::{
    CodecError, decode_configuration, decode_payload, encode_configuration, encode_payload,
};
