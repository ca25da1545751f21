//! Conversion of messages from the wire format to JSON, piece by piece.
//!
//! # Why in pieces
//! A range may take gigabytes, and connections share a thread. The caller therefore specifies how
//! much JSON it wants at a time, and an explicit stack holds the remaining work. Nothing is decoded
//! early. A long message is read field by field while it is written, and a long value piece by
//! piece, so a client that stops reading holds no copy of either.
//!
//! # The rule
//! As in etcd, fields on the wire are written and absent fields (mostly zeros) are omitted. Fields
//! have the order of the schema's text; in a long message they keep the order of the wire.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use prost::encoding::{WireType, decode_key, decode_varint};

use super::descriptors::{Descriptors, Field, Kind, MessageIndex};

/// Error: the bytes are not a message of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response does not match the schema")]
pub struct Malformed;

/// Maximum size of a message or value that is copied as a whole. Base64 needs no padding after it.
const SHORT_BYTES: usize = 3 << 12;

/// Encoder for one message.
pub struct JsonEncoder<W = Bytes> {
    descriptors: &'static Descriptors,
    /// Unread bytes of a long message, and any that follow it.
    wire: W,
    /// Number of unread bytes of the long value that is being written.
    unread_value: usize,
    /// Open messages, from the outermost to the one that is being written.
    open: Vec<OpenMessage>,
}

/// Message that is being written.
struct OpenMessage {
    message: MessageIndex,
    values: Values,
    /// Field whose list is open.
    list: Option<usize>,
    is_first: bool,
}

/// Remaining values of a message.
enum Values {
    /// Those of a short message, in the order of writing.
    Read(std::vec::IntoIter<FieldValue>),
    /// Those of a long message, which ends when this many bytes of the wire remain.
    Unread { end: usize },
}

/// Value with the index of its field in the schema's text.
#[derive(Clone)]
struct FieldValue {
    field: usize,
    value: Value,
}

#[derive(Clone)]
enum Value {
    Number(u64),
    Short(Bytes),
    /// Length of a value whose bytes come next on the wire.
    Long(usize),
}

impl JsonEncoder {
    pub fn new(
        descriptors: &'static Descriptors,
        message: MessageIndex,
        wire: Bytes,
    ) -> Result<JsonEncoder, Malformed> {
        let open = vec![open(descriptors, message, wire)?];
        Ok(JsonEncoder { descriptors, wire: Bytes::new(), unread_value: 0, open })
    }
}

impl<W: Buf> JsonEncoder<W> {
    /// Creates an encoder for the first `length` bytes of `wire`.
    pub fn reading(
        descriptors: &'static Descriptors,
        message: MessageIndex,
        wire: W,
        length: usize,
    ) -> Result<Self, Malformed> {
        let mut encoder = JsonEncoder { descriptors, wire, unread_value: 0, open: Vec::new() };
        let value = read_bytes(&mut encoder.wire, length, 0)?;
        encoder.open_message(message, value)?;
        Ok(encoder)
    }

    /// Returns the bytes after a message that is complete.
    pub fn into_wire(self) -> W {
        self.wire
    }

    fn open_message(&mut self, message: MessageIndex, value: Value) -> Result<(), Malformed> {
        self.open.push(match value {
            Value::Short(bytes) => open(self.descriptors, message, bytes)?,
            Value::Long(length) => {
                let values = Values::Unread { end: self.wire.remaining() - length };
                OpenMessage { message, values, list: None, is_first: true }
            }
            Value::Number(_) => return Err(Malformed),
        });
        Ok(())
    }

    /// Continues to write until `out` has at least `enough` bytes, or the message is complete.
    /// Returns true if it is complete.
    pub fn write(&mut self, out: &mut String, enough: usize) -> Result<bool, Malformed> {
        while let Some(innermost) = self.open.last_mut() {
            if out.len() >= enough {
                return Ok(false);
            }
            if self.unread_value > 0 {
                let piece = self.wire.copy_to_bytes(self.unread_value.min(SHORT_BYTES));
                self.unread_value -= piece.len();
                STANDARD.encode_string(piece, out);
                if self.unread_value == 0 {
                    out.push('"');
                }
                continue;
            }
            let fields = &self.descriptors.message(innermost.message).fields;
            let next = match &mut innermost.values {
                Values::Read(values) => values.next(),
                Values::Unread { end } => read_field(fields, &mut self.wire, *end)?,
            };
            if let Some(list) = innermost.list
                && next.as_ref().is_none_or(|next| next.field != list)
            {
                out.push(']');
                innermost.list = None;
            }
            if std::mem::take(&mut innermost.is_first) {
                out.push('{');
            } else if next.is_some() {
                out.push(',');
            }
            let Some(FieldValue { field, value }) = next else {
                out.push('}');
                self.open.pop();
                continue;
            };
            let (index, field) = (field, &fields[field]);
            if innermost.list.is_none() {
                out.push('"');
                out.push_str(&field.name);
                out.push_str("\":");
                if field.is_list {
                    out.push('[');
                    innermost.list = Some(index);
                }
            }
            match (&field.kind, value) {
                (Kind::Message(message), value) => self.open_message(*message, value)?,
                (_, value) => self.scalar(out, field, value)?,
            }
        }
        Ok(true)
    }

    fn scalar(&mut self, out: &mut String, field: &Field, value: Value) -> Result<(), Malformed> {
        match (&field.kind, value) {
            (Kind::Bool, Value::Number(bits)) => {
                out.push_str(if bits == 0 { "false" } else { "true" });
            }
            (Kind::Int32, Value::Number(bits)) => number(out, bits.cast_signed()),
            (Kind::Uint32, Value::Number(bits)) => number(out, bits),
            (Kind::Int64, Value::Number(bits)) => number_as_text(out, bits.cast_signed()),
            (Kind::Uint64, Value::Number(bits)) => number_as_text(out, bits),
            (Kind::Enum(it), Value::Number(bits)) => {
                // Negative numbers take 64 bits on the wire.
                let enum_number = i32::try_from(bits.cast_signed()).map_err(|_| Malformed)?;
                match it.name_of(enum_number) {
                    Some(name) => {
                        out.push('"');
                        out.push_str(name);
                        out.push('"');
                    }
                    None => number(out, enum_number),
                }
            }
            (Kind::Bytes, Value::Short(bytes)) => {
                out.push('"');
                STANDARD.encode_string(bytes, out);
                out.push('"');
            }
            (Kind::Bytes, Value::Long(length)) => {
                out.push('"');
                self.unread_value = length;
            }
            (Kind::Text, Value::Short(bytes)) => {
                let text = std::str::from_utf8(&bytes).map_err(|_| Malformed)?;
                out.push_str(&serde_json::to_string(text).map_err(|_| Malformed)?);
            }
            (Kind::Text, Value::Long(length)) => {
                let whole = Value::Short(self.wire.copy_to_bytes(length));
                self.scalar(out, field, whole)?;
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }
}

fn number(out: &mut String, number: impl std::fmt::Display) {
    // Writing to a string cannot fail.
    let _ = write!(out, "{number}");
}

fn number_as_text(out: &mut String, number: impl std::fmt::Display) {
    let _ = write!(out, "\"{number}\"");
}

/// Reads the next field of a message that ends when `end` bytes remain.
fn read_field(
    fields: &[Field],
    wire: &mut impl Buf,
    end: usize,
) -> Result<Option<FieldValue>, Malformed> {
    if wire.remaining() <= end {
        return if wire.remaining() == end { Ok(None) } else { Err(Malformed) };
    }
    let (number, wire_type) = decode_key(wire).map_err(|_| Malformed)?;
    let field = fields.iter().position(|it| it.number == number).ok_or(Malformed)?;
    let first = decode_varint(wire).map_err(|_| Malformed)?;
    let value = match wire_type {
        WireType::Varint => Value::Number(first),
        WireType::LengthDelimited => {
            read_bytes(wire, usize::try_from(first).map_err(|_| Malformed)?, end)?
        }
        _ => return Err(Malformed),
    };
    Ok(Some(FieldValue { field, value }))
}

/// Reads a value unless it is long. At least `end` bytes must follow it.
fn read_bytes(wire: &mut impl Buf, length: usize, end: usize) -> Result<Value, Malformed> {
    match length {
        _ if length > wire.remaining().saturating_sub(end) => Err(Malformed),
        ..=SHORT_BYTES => Ok(Value::Short(wire.copy_to_bytes(length))),
        _ => Ok(Value::Long(length)),
    }
}

/// Reads all fields of a message.
fn open(
    descriptors: &Descriptors,
    message: MessageIndex,
    mut wire: Bytes,
) -> Result<OpenMessage, Malformed> {
    let fields = &descriptors.message(message).fields;
    let mut values = Vec::new();
    while let Some(FieldValue { field, value }) = read_field(fields, &mut wire, 0)? {
        let mut content = match value {
            Value::Number(_) => {
                values.push(FieldValue { field, value });
                continue;
            }
            Value::Short(bytes) => bytes,
            Value::Long(length) => wire.split_to(length),
        };
        if matches!(fields[field].kind, Kind::Bytes | Kind::Text | Kind::Message(_)) {
            values.push(FieldValue { field, value: Value::Short(content) });
            continue;
        }
        // List of numbers in packed form.
        if !fields[field].is_list {
            return Err(Malformed);
        }
        while !content.is_empty() {
            let value = Value::Number(decode_varint(&mut content).map_err(|_| Malformed)?);
            values.push(FieldValue { field, value });
        }
    }
    // The sort is stable, so the elements of a list keep their order.
    values.sort_by_key(|placed| placed.field);
    let twice =
        |pair: &[FieldValue]| pair[0].field == pair[1].field && !fields[pair[0].field].is_list;
    if values.windows(2).any(twice) {
        return Err(Malformed);
    }
    Ok(OpenMessage {
        message,
        values: Values::Read(values.into_iter()),
        list: None,
        is_first: true,
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::gateway::descriptors::descriptors;
    use kvraft_schema::pb::etcdserverpb as pb;
    use kvraft_schema::pb::etcdserverpb::response_op::Response;
    use kvraft_schema::pb::{authpb, mvccpb};

    fn writer(method: &str, message: &impl Message) -> Result<JsonEncoder, Malformed> {
        let output = descriptors().method(method).unwrap().output;
        JsonEncoder::new(descriptors(), output, message.encode_to_vec().into())
    }

    /// Returns the JSON of a message. Checks that writing it in small pieces yields the same text.
    fn json(method: &str, message: &impl Message) -> String {
        let mut whole = String::new();
        assert_eq!(writer(method, message).unwrap().write(&mut whole, usize::MAX), Ok(true));
        let output = descriptors().method(method).unwrap().output;
        let wire = Bytes::from(message.encode_to_vec()).chain(&b"next"[..]);
        let writer = JsonEncoder::reading(descriptors(), output, wire, message.encoded_len());
        let (mut pieces, mut writer) = (String::new(), writer.unwrap());
        loop {
            let mut piece = String::new();
            let is_done = writer.write(&mut piece, 1).unwrap();
            assert!(piece.len() < 2 * SHORT_BYTES);
            pieces.push_str(&piece);
            if is_done {
                break;
            }
        }
        assert!(pieces == whole && writer.into_wire().chunk() == b"next");
        whole
    }

    fn header() -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { cluster_id: 32, member_id: u64::MAX, revision: 2, raft_term: 2 })
    }

    const HEADER: &str = concat!(
        r#""header":{"cluster_id":"32","member_id":"18446744073709551615","#,
        r#""revision":"2","raft_term":"2"}"#
    );

    #[test]
    fn responses_match_the_specification() {
        let kv = |key: &'static str, value: &'static str| mvccpb::KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            lease: 0,
        };
        let foo = concat!(
            r#"{"key":"Zm9v","create_revision":"2","mod_revision":"2","#,
            r#""version":"1","value":"YmFy"}"#
        );
        let range = pb::RangeResponse {
            header: header(),
            kvs: vec![kv("foo", "bar"), kv("foo", "bar")],
            more: true,
            count: 7,
        };
        let expected = format!(r#"{{{HEADER},"kvs":[{foo},{foo}],"more":true,"count":"7"}}"#);
        assert_eq!(json("/etcdserverpb.KV/Range", &range), expected);
        let empty = pb::RangeResponse { header: header(), ..Default::default() };
        assert_eq!(json("/etcdserverpb.KV/Range", &empty), format!("{{{HEADER}}}"));
        let inner = |revision| Some(pb::ResponseHeader { revision, ..Default::default() });
        let put = pb::PutResponse { header: inner(3), prev_kv: None };
        let nothing = pb::TxnResponse { header: inner(0), succeeded: false, responses: vec![] };
        let op = |response| pb::ResponseOp { response };
        let txn = pb::TxnResponse {
            header: header(),
            succeeded: true,
            responses: vec![
                op(Some(Response::ResponsePut(put))),
                op(Some(Response::ResponseTxn(nothing))),
                op(None),
            ],
        };
        let expected = format!(
            "{{{HEADER},\"succeeded\":true,\"responses\":[\
             {{\"response_put\":{{\"header\":{{\"revision\":\"3\"}}}}}},\
             {{\"response_txn\":{{\"header\":{{}}}}}},{{}}]}}"
        );
        assert_eq!(json("/etcdserverpb.KV/Txn", &txn), expected);
        let nothing = pb::DefragmentResponse::default();
        assert_eq!(json("/etcdserverpb.Maintenance/Defragment", &nothing), "{}");
    }

    #[test]
    fn enums_are_encoded_by_name_and_strings_are_escaped() {
        let watch = pb::WatchResponse {
            watch_id: -1,
            canceled: true,
            cancel_reason: "a \"reason\"\n".into(),
            events: vec![
                mvccpb::Event { kv: Some(mvccpb::KeyValue::default()), ..Default::default() },
                mvccpb::Event { r#type: 1, ..Default::default() },
            ],
            ..Default::default()
        };
        assert_eq!(
            json("/etcdserverpb.Watch/Watch", &watch),
            concat!(
                r#"{"watch_id":"-1","canceled":true,"cancel_reason":"a \"reason\"\n","#,
                r#""events":[{"kv":{}},{"type":"DELETE"}]}"#
            )
        );
        let alarm = |alarm| pb::AlarmMember { member_id: 9, alarm };
        let alarms = pb::AlarmResponse { header: None, alarms: vec![alarm(1), alarm(-3)] };
        assert_eq!(
            json("/etcdserverpb.Maintenance/Alarm", &alarms),
            r#"{"alarms":[{"memberID":"9","alarm":"NOSPACE"},{"memberID":"9","alarm":-3}]}"#
        );
        let members = pb::MemberListResponse {
            members: vec![pb::Member {
                id: 1,
                client_ur_ls: vec!["http://a".into(), "b".into()],
                is_learner: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(
            json("/etcdserverpb.Cluster/MemberList", &members),
            r#"{"members":[{"ID":"1","clientURLs":["http://a","b"],"isLearner":true}]}"#
        );
        let hash = pb::HashResponse { header: None, hash: u32::MAX };
        assert_eq!(json("/etcdserverpb.Maintenance/Hash", &hash), r#"{"hash":4294967295}"#);
        let role = pb::AuthRoleGetResponse {
            perm: vec![authpb::Permission { perm_type: 2, ..Default::default() }],
            ..Default::default()
        };
        let role = json("/etcdserverpb.Auth/RoleGet", &role);
        assert_eq!(role, r#"{"perm":[{"permType":"READWRITE"}]}"#);
    }

    #[test]
    fn long_values_are_written_in_pieces() {
        let sizes = [0, 1, SHORT_BYTES - 4, SHORT_BYTES, SHORT_BYTES + 1, 2 * SHORT_BYTES, 100_001];
        let event = |size| {
            let value = (0..size).map(|at| at as u8).collect();
            let kv = Some(mvccpb::KeyValue { key: "k".into(), value, ..Default::default() });
            mvccpb::Event { r#type: 1, prev_kv: kv.clone(), kv }
        };
        let events = sizes.map(event).into();
        let watch = pb::WatchResponse { header: header(), events, ..Default::default() };
        let text = json("/etcdserverpb.Watch/Watch", &watch);
        let parsed: serde_json::Value = serde_json::from_str(&text).unwrap();
        let last = STANDARD.decode(parsed["events"][6]["prev_kv"]["value"].as_str().unwrap());
        assert!(last.unwrap() == watch.events[6].kv.as_ref().unwrap().value);
    }

    #[test]
    fn a_malformed_message_is_an_error() {
        let output = descriptors().method("/etcdserverpb.KV/Put").unwrap().output;
        let new =
            |wire: &'static [u8]| JsonEncoder::new(descriptors(), output, Bytes::from_static(wire));
        for wire in [&b"\x0a\x7f"[..], b"\x0a", b"\xff", b"\x78\x01", b"\x0a\x00\x0a\x00"] {
            assert_eq!(new(wire).err(), Some(Malformed), "{wire:?}");
        }
        let mut inside = new(b"\x0a\x02\x0a\x00").unwrap();
        assert_eq!(inside.write(&mut String::new(), usize::MAX), Err(Malformed));
    }
}
