//! Encoding of log payloads and configurations, for the log on disk and for messages.
//!
//! Commands are opaque and stored unchanged. A configuration is a Cap'n Proto message
//! (`schema/log.capnp`), so new fields can be added without breaking old logs.

use bytes::Bytes;
use capnp::message::{Builder, ReaderOptions};
use capnp::serialize;

use kvraft_core_api::{Configuration, Payload};
use kvraft_schema::CodecError;
use kvraft_schema::log_capnp::{configuration, entry::Kind};
use kvraft_types::NodeId;

/// Returns the kind and the bytes of a payload.
pub fn encode_payload(payload: &Payload) -> (Kind, Bytes) {
    match payload {
        Payload::Noop => (Kind::Noop, Bytes::new()),
        Payload::Command(bytes) => (Kind::Command, bytes.clone()),
        Payload::Configuration(c) => (Kind::Configuration, encode_configuration(c)),
    }
}

/// Decodes a payload.
pub fn decode_payload(kind: Kind, bytes: Bytes) -> Result<Payload, CodecError> {
    match kind {
        Kind::Noop if bytes.is_empty() => Ok(Payload::Noop),
        Kind::Noop => Err(CodecError("a no-op entry has a payload".into())),
        Kind::Command => Ok(Payload::Command(bytes)),
        Kind::Configuration => decode_configuration(&bytes).map(Payload::Configuration),
    }
}

/// Encodes a configuration as a Cap'n Proto message.
pub fn encode_configuration(c: &Configuration) -> Bytes {
    let mut message = Builder::new_default();
    let mut root = message.init_root::<configuration::Builder<'_>>();
    let ids = |mut list: capnp::primitive_list::Builder<'_, u64>,
               from: &mut dyn Iterator<Item = NodeId>| {
        for (i, id) in from.enumerate() {
            list.set(i as u32, id.0);
        }
    };
    ids(root.reborrow().init_voters(c.voters.len() as u32), &mut c.voters.iter().copied());
    ids(root.reborrow().init_outgoing(c.outgoing.len() as u32), &mut c.outgoing.iter().copied());
    ids(root.reborrow().init_learners(c.learners.len() as u32), &mut c.learners.iter().copied());
    let mut addresses = root.init_addresses(c.addresses.len() as u32);
    for (i, (node, address)) in c.addresses.iter().enumerate() {
        let mut item = addresses.reborrow().get(i as u32);
        item.set_node(node.0);
        item.set_address(address);
    }
    serialize::write_message_to_words(&message).into()
}

/// Decodes a configuration.
pub fn decode_configuration(bytes: &[u8]) -> Result<Configuration, CodecError> {
    let mut slice = bytes;
    // The limit allows each word to be read once. Otherwise a few bytes could claim to be a list of
    // millions of empty elements, which takes a quarter of a second to read, for each entry of a
    // message.
    let mut options = ReaderOptions::new();
    options.traversal_limit_in_words(Some(bytes.len() / 8)).nesting_limit(8);
    let message = serialize::read_message_from_flat_slice(&mut slice, options)?;
    let root = message.get_root::<configuration::Reader<'_>>()?;
    let ids = |list: capnp::primitive_list::Reader<'_, u64>| {
        list.iter()
            .map(|id| {
                if id == 0 {
                    Err(CodecError("0 is not a valid node id".into()))
                } else {
                    Ok(NodeId(id))
                }
            })
            .collect::<Result<_, _>>()
    };
    let mut addresses = std::collections::BTreeMap::new();
    for item in root.get_addresses()? {
        let address = item.get_address()?.to_string();
        let address = address.map_err(|_| CodecError("an address is not valid UTF-8".into()))?;
        addresses.insert(NodeId(item.get_node()), address);
    }
    Ok(Configuration {
        voters: ids(root.get_voters()?)?,
        outgoing: ids(root.get_outgoing()?)?,
        learners: ids(root.get_learners()?)?,
        addresses,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Configuration {
        Configuration {
            voters: [NodeId(1), NodeId(2)].into(),
            outgoing: [NodeId(3)].into(),
            learners: [NodeId(4)].into(),
            addresses: [(NodeId(1), "unix:/tmp/ä".to_owned())].into(),
        }
    }

    #[test]
    fn a_configuration_round_trips() {
        let configuration = sample();
        assert_eq!(decode_configuration(&encode_configuration(&configuration)), Ok(configuration));
    }

    #[test]
    fn damaged_bytes_are_an_error_and_never_a_panic() {
        let bytes = encode_configuration(&sample());
        for length in 0..bytes.len() - 8 {
            assert!(decode_configuration(&bytes[..length]).is_err(), "cut to {length}");
        }
        for byte in 0..bytes.len() {
            for bit in 0..8 {
                let mut damaged = bytes.to_vec();
                damaged[byte] ^= 1 << bit;
                let _ = decode_configuration(&damaged);
            }
        }
    }

    /// The list of addresses has eight bytes, and claims to have a million elements of size zero.
    #[test]
    fn a_list_longer_than_its_message_is_refused() {
        let nobody = Configuration { addresses: [].into(), ..sample() };
        let mut bytes = encode_configuration(&nobody).to_vec();
        // The message begins with a frame: the number of segments and the length of the segment in
        // words. The root pointer follows, then the root's own pointers. The fourth of these is
        // that of the addresses.
        let pointer = bytes.len();
        let (root, words) = (8 + 8 + 8 * 3, bytes.len() / 8 - 1);
        bytes.extend_from_slice(&((1_u64 << 20) << 2).to_le_bytes());
        bytes[4..8].copy_from_slice(&(words as u32 + 1).to_le_bytes());
        let offset = (pointer - root) / 8 - 1;
        bytes[root..root + 8].copy_from_slice(&((offset as u64) << 2 | 1 | 7 << 32).to_le_bytes());
        let error = decode_configuration(&bytes).map(|it| it.addresses.len());
        assert!(error.as_ref().is_err_and(|e| e.0.contains("limit")), "{error:?}");
    }

    #[test]
    fn a_noop_has_no_payload() {
        assert!(decode_payload(Kind::Noop, Bytes::from_static(b"x")).is_err());
        assert_eq!(decode_payload(Kind::Noop, Bytes::new()), Ok(Payload::Noop));
    }
}
