//! Converts the messages of etcd's API for the history.
//!
//! Each message is taken apart without `..`, so a new field of the schema cannot be forgotten.

pub mod native;
pub(crate) mod requests;
pub(crate) mod responses;

use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use kvraft_checker::history::message::{Header, Id, Request, Response};

/// Length above which the history has only the beginning, the length and the hash of a value.
const MAX_VALUE_BYTES: usize = 200;
const BEGINNING_BYTES: usize = 32;

/// Character that follows the beginning of such a value.
pub(crate) const ELLIPSIS: char = '…';

/// Receiver of a history's messages.
pub trait Sink {
    /// Returns the ID for the responses.
    fn request(&mut self, request: Request) -> u64;

    fn response(&mut self, id: u64, header: Header, response: Response);
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns a value as the history has it.
pub fn value(bytes: &[u8]) -> String {
    if bytes.len() <= MAX_VALUE_BYTES {
        return text(bytes);
    }
    let beginning = text(&bytes[..BEGINNING_BYTES]);
    format!("{beginning}{ELLIPSIS} ({} bytes, hash {:x})", bytes.len(), xxh3_64(bytes))
}

fn id(number: i64) -> Id {
    Id(number.cast_unsigned())
}

fn decode<M: Message + Default>(message: &[u8]) -> Option<M> {
    M::decode(message).ok()
}
