//! Items of the [`AuthStore`](super::AuthStore) as snapshots and the state hash contain them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::store::Settings;
use super::{Permission, Token, TokenHash, User};

/// Item of the store. The state hash covers its encoding, so variants and fields never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) enum Record {
    Settings(Settings),
    Role(String, Vec<Permission>),
    User(String, User),
    Token(TokenHash, Token),
}

impl Record {
    pub fn encode(&self) -> Bytes {
        postcard::to_stdvec(self).expect("a record has only sized fields").into()
    }

    /// Decodes the record at the beginning of `rest`, and advances `rest` past it.
    pub fn decode(rest: &mut &[u8]) -> Result<Record, &'static str> {
        let (record, after) =
            postcard::take_from_bytes(rest).map_err(|_| "a user, role or token is malformed")?;
        *rest = after;
        Ok(record)
    }
}
