//! The error of every decoder.

/// Error for invalid external data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub String);

impl From<capnp::Error> for CodecError {
    fn from(error: capnp::Error) -> CodecError {
        CodecError(error.to_string())
    }
}

impl From<capnp::NotInSchema> for CodecError {
    fn from(error: capnp::NotInSchema) -> CodecError {
        CodecError(format!("unknown variant for this version: {error}"))
    }
}
