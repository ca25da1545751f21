//! Encoding of a hard state.

/// Value with a stable binary encoding, for the log on disk.
pub trait ToBytes: Sized {
    /// Encodes the value.
    fn to_bytes(&self) -> Vec<u8>;
    /// Decodes a value; returns `None` if `bytes` are invalid.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
}
