pub use kvraft_codec::{
    CodecError, decode_configuration, decode_payload, encode_configuration, encode_payload,
};
