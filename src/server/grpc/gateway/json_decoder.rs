//! Conversion of messages from JSON to the wire format.
//!
//! # The rule
//! Input that the parser of etcd 3.5 or 3.6 understands is accepted here too.
//! `schema/etcd/gateway.md` contains the table. The error texts are those of 3.5, which name Go's
//! types.
//!
//! # Why straight to bytes
//! A message that takes three bytes of JSON can take hundreds of bytes in memory, and a request may
//! contain a million of them. This parser therefore converts each message to its few bytes on the
//! wire as it reads it. Only the messages that enclose the current value are open at a time.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;
use serde_json::error::Category;

use super::descriptors::{Descriptors, Enumeration, Field, Kind, MessageIndex};

/// Largest whole number that a float represents without a gap before it.
const MAX_EXACT_FLOAT: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;

/// Needs no padding, and ignores unused bits of the last digit.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Converts the first JSON value of `text` to a message on the wire. Empty text is an empty
/// message.
///
/// # Errors
/// Returns the parser's message if the text is invalid.
pub fn read(
    descriptors: &Descriptors,
    message: MessageIndex,
    text: &[u8],
) -> Result<Vec<u8>, String> {
    if text.iter().all(u8::is_ascii_whitespace) {
        return Ok(Vec::new());
    }
    let mut parser = serde_json::Deserializer::from_slice(text);
    let read = Slot { descriptors, kind: SlotKind::Root(message) }.deserialize(&mut parser);
    read.map(Option::unwrap_or_default).map_err(|error| describe(&error))
}

fn describe(error: &serde_json::Error) -> String {
    match error.classify() {
        Category::Eof => "unexpected EOF".to_owned(),
        // The text is this module's own. The library adds the position, which is removed here.
        Category::Data => {
            let position = format!(" at line {} column {}", error.line(), error.column());
            error.to_string().trim_end_matches(&position).to_owned()
        }
        Category::Syntax | Category::Io => error.to_string(),
    }
}

/// Destination of a value. Yields the bytes to write there, or `None` if the value is omitted.
struct Slot<'a> {
    descriptors: &'a Descriptors,
    kind: SlotKind<'a>,
}

#[derive(Clone, Copy)]
enum SlotKind<'a> {
    /// The whole text.
    Root(MessageIndex),
    Field(&'a Field),
    /// Element of a list.
    Element(&'a Field),
}

impl<'de> DeserializeSeed<'de> for Slot<'_> {
    type Value = Option<Vec<u8>>;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl Slot<'_> {
    /// Returns Go's error for a value of the wrong type.
    fn mismatch<E: Error>(&self, found: impl fmt::Display) -> E {
        let wanted = match self.kind {
            SlotKind::Root(_) => "map[string]json.RawMessage",
            SlotKind::Field(field) if field.is_list => "[]json.RawMessage",
            SlotKind::Field(field) | SlotKind::Element(field) => match &field.kind {
                Kind::Bool => "bool",
                Kind::Int32 => "int32",
                Kind::Int64 => "int64",
                Kind::Uint32 => "uint32",
                Kind::Uint64 => "uint64",
                Kind::Text => "string",
                Kind::Bytes => "[]uint8",
                Kind::Enum(it) => &it.go_name,
                Kind::Message(_) => "map[string]json.RawMessage",
            },
        };
        E::custom(format!("json: cannot unmarshal {found} into Go value of type {wanted}"))
    }

    /// Returns the field that receives a single value.
    fn field(&self) -> Option<&Field> {
        match self.kind {
            SlotKind::Root(_) => None,
            SlotKind::Field(field) => (!field.is_list).then_some(field),
            SlotKind::Element(field) => Some(field),
        }
    }

    fn number<E: Error>(&self, number: &Number) -> Result<Option<Vec<u8>>, E> {
        let Some(field) = self.field() else { return Err(self.mismatch("number")) };
        let number = &as_whole(number).unwrap_or_else(|| number.clone());
        let signed = number.as_i64();
        let bits = match field.kind {
            Kind::Int64 => signed.map(i64::cast_unsigned),
            Kind::Uint64 => number.as_u64(),
            Kind::Uint32 => number.as_u64().filter(|it| u32::try_from(*it).is_ok()),
            Kind::Int32 | Kind::Enum(_) => {
                signed.filter(|it| i32::try_from(*it).is_ok()).map(i64::cast_unsigned)
            }
            Kind::Bool | Kind::Text | Kind::Bytes | Kind::Message(_) => {
                return Err(self.mismatch("number"));
            }
        };
        let bits = bits.ok_or_else(|| self.mismatch::<E>(format!("number {number}")))?;
        Ok(Some(varint(field, bits)))
    }
}

impl<'de> Visitor<'de> for Slot<'_> {
    type Value = Option<Vec<u8>>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    /// Treats `null` as absent, or as a zero value in a list.
    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(match self.kind {
            SlotKind::Root(_) | SlotKind::Field(_) => None,
            SlotKind::Element(field) => Some(match field.kind {
                Kind::Text | Kind::Bytes | Kind::Message(_) => delimited(field, &[]),
                _ => varint(field, 0),
            }),
        })
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        match self.field() {
            Some(field) if matches!(field.kind, Kind::Bool) => {
                Ok(Some(varint(field, u64::from(value))))
            }
            _ => Err(self.mismatch("bool")),
        }
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        self.number(&Number::from(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        self.number(&Number::from(value))
    }

    /// Handles numbers with a fraction or an exponent, and numbers that exceed 64 bits.
    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        match Number::from_f64(value) {
            Some(number) => self.number(&number),
            None => Err(self.mismatch("number")),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        let Some(field) = self.field() else { return Err(self.mismatch("string")) };
        Ok(Some(match &field.kind {
            Kind::Text => delimited(field, text.as_bytes()),
            Kind::Bytes => delimited(field, &base64(text).map_err(E::custom)?),
            Kind::Enum(it) => {
                let number = number_of(it, text).map_err(E::custom)?;
                varint(field, i64::from(number).cast_unsigned())
            }
            Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 => {
                let number: Number =
                    serde_json::from_str(text).map_err(|error| E::custom(describe(&error)))?;
                return self.number(&number);
            }
            Kind::Bool | Kind::Message(_) => return Err(self.mismatch("string")),
        }))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let field = match self.kind {
            SlotKind::Field(field) if field.is_list => field,
            _ => return Err(self.mismatch("array")),
        };
        let mut all = Vec::new();
        let element = || Slot { descriptors: self.descriptors, kind: SlotKind::Element(field) };
        while let Some(one) = list.next_element_seed(element())? {
            all.extend(one.unwrap_or_default());
        }
        Ok(Some(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let index = match (self.kind, self.field().map(|field| &field.kind)) {
            (SlotKind::Root(index), _) => index,
            (_, Some(Kind::Message(index))) => *index,
            _ => return Err(self.mismatch("object")),
        };
        let message = self.descriptors.message(index);
        // Fields by number. If one occurs twice, the last one counts.
        let mut fields: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
        while let Some(name) = members.next_key::<std::borrow::Cow<'_, str>>()? {
            let Some(field) = message.field_named(&name) else {
                members.next_value::<IgnoredAny>()?;
                continue;
            };
            let slot = Slot { descriptors: self.descriptors, kind: SlotKind::Field(field) };
            match members.next_value_seed(slot)? {
                Some(bytes) => {
                    if field.oneof.is_some() {
                        let rivals = message.fields.iter().filter(|it| it.oneof == field.oneof);
                        rivals.for_each(|rival| drop(fields.remove(&rival.number)));
                    }
                    fields.insert(field.number, bytes);
                }
                None => drop(fields.remove(&field.number)),
            }
        }
        let bytes = fields.into_values().collect::<Vec<_>>().concat();
        Ok(Some(match self.field() {
            Some(field) => delimited(field, &bytes),
            None => bytes,
        }))
    }
}

/// Converts a float such as `1.0` or `1e3`, which some languages write for an integer.
fn as_whole(number: &Number) -> Option<Number> {
    let float = number.as_f64().filter(|_| number.is_f64())?;
    (float.fract() == 0.0 && float.abs() < MAX_EXACT_FLOAT).then(|| Number::from(float as i64))
}

fn varint(field: &Field, bits: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8);
    encode_key(field.number, WireType::Varint, &mut bytes);
    encode_varint(bits, &mut bytes);
    bytes
}

fn delimited(field: &Field, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(content.len() + 8);
    encode_key(field.number, WireType::LengthDelimited, &mut bytes);
    encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

fn base64(text: &str) -> Result<Vec<u8>, String> {
    // Line breaks count for nothing, and the alphabet for URLs has two other digits.
    let to_standard = || text.replace(['\r', '\n'], "").replace('-', "+").replace('_', "/");
    let standard = text.contains(['\r', '\n', '-', '_']).then(to_standard);
    let text = standard.as_deref().unwrap_or(text);
    BASE64.decode(text).map_err(|error| {
        use base64::DecodeError as E;
        let position = match error {
            E::InvalidByte(position, _) => position,
            // Start of the incomplete group of four digits.
            E::InvalidLength(_) | E::InvalidPadding | E::InvalidLastSymbol(..) => {
                text.len() / 4 * 4
            }
        };
        format!("illegal base64 data at input byte {position}")
    })
}

fn number_of(enumeration: &Enumeration, name: &str) -> Result<i32, String> {
    let unknown = || format!("unknown value {name:?} for enum {}", enumeration.go_name);
    enumeration.number_of(name).ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::gateway::descriptors::descriptors;
    use kvraft_schema::pb::etcdserverpb as pb;
    use kvraft_schema::pb::etcdserverpb::compare::TargetUnion;
    use kvraft_schema::pb::etcdserverpb::request_op::Request;

    fn raw(method: &str, text: &str) -> Result<Vec<u8>, String> {
        read(descriptors(), descriptors().method(method).unwrap().input, text.as_bytes())
    }

    fn range(text: &str) -> Result<pb::RangeRequest, String> {
        raw("/etcdserverpb.KV/Range", text).map(|it| pb::RangeRequest::decode(&it[..]).unwrap())
    }

    fn txn(text: &str) -> Result<pb::TxnRequest, String> {
        raw("/etcdserverpb.KV/Txn", text).map(|it| pb::TxnRequest::decode(&it[..]).unwrap())
    }

    #[test]
    fn both_names_of_a_field_are_known_and_others_ignored() {
        let all = pb::RangeRequest { key: "foo".into(), range_end: "fop".into(), ..<_>::default() };
        for text in [
            r#"{"key":"Zm9v","range_end":"Zm9w"}"#,
            r#" {"rangeEnd" : "Zm9w", "key":"Zm9v"} and the rest does not count"#,
            r#"{"key":"Zm9v","rangeEnd":"Zm9w","nobody":{"knows":[1,"2",{}]},"Key":1}"#,
            r#"{"key":"eA==","key":"Zm9v","range_end":"Zm9w","limit":null}"#,
            r#"{"key":"Zm\n9v","rangeEnd":"\u005am9w"}"#,
        ] {
            assert_eq!(range(text), Ok(all.clone()), "{text}");
        }
        for nothing in ["", "  \n", "{}", "null", r#"{"key":null,"limit":null}"#] {
            assert_eq!(range(nothing), Ok(pb::RangeRequest::default()), "{nothing}");
        }
        let nulled = range(r#"{"limit":"5","limit":null}"#).unwrap();
        assert_eq!(nulled.limit, 0, "the last one counts");
    }

    #[test]
    fn numbers_accept_strings_and_enums_accept_names() {
        for text in [
            r#"{"limit":5,"revision":"-9223372036854775808","sort_order":"DESCEND"}"#,
            r#"{"limit":" 5","revision":-9223372036854775808,"sortOrder":2}"#,
        ] {
            let read = range(text).unwrap();
            assert_eq!((read.limit, read.revision, read.sort_order), (5, i64::MIN, 2), "{text}");
        }
        let lenient = range(r#"{"key":"-_8","limit":5.0,"revision":"1e3"}"#).unwrap();
        assert_eq!(
            (&lenient.key[..], lenient.limit, lenient.revision),
            (&b"\xfb\xff"[..], 5, 1000)
        );
        assert_eq!(range(r#"{"sort_order":77}"#).unwrap().sort_order, 77);
        let id = "18446744073709551615";
        for text in [format!("{{\"ID\":{id}}}"), format!("{{\"ID\":\"{id}\"}}")] {
            let bytes = raw("/etcdserverpb.Cluster/MemberRemove", &text).unwrap();
            assert_eq!(pb::MemberRemoveRequest::decode(&bytes[..]).unwrap().id, u64::MAX);
        }
    }

    #[test]
    fn lists_and_messages_nest_and_the_last_oneof_field_wins() {
        let read = txn(concat!(
            r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"1","result":"EQUAL"}],"#,
            r#""success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}},{"request_range":{}},"#,
            r#"null,{"request_range":{},"request_txn":{"failure":[{"request_put":{}}]}}]}"#
        ))
        .unwrap();
        assert_eq!(read.compare[0].target_union, Some(TargetUnion::Version(1)));
        let kinds: Vec<_> = read.success.iter().map(|it| it.request.as_ref()).collect();
        assert_eq!(kinds.len(), 4);
        let Some(Request::RequestPut(put)) = kinds[0] else { panic!("{kinds:?}") };
        assert_eq!((&put.key[..], &put.value[..]), (&b"foo"[..], &b"bar"[..]));
        assert!(matches!(kinds[1], Some(Request::RequestRange(_))) && kinds[2].is_none());
        let Some(Request::RequestTxn(inner)) = kinds[3] else { panic!("{kinds:?}") };
        assert_eq!(inner.failure.len(), 1);
        let two = r#"{"compare":[{"version":"0","create_revision":0}]}"#;
        let two = txn(two).unwrap().compare[0].target_union.clone();
        assert_eq!(two, Some(TargetUnion::CreateRevision(0)));
        let urls = raw("/etcdserverpb.Cluster/MemberAdd", r#"{"peerURLs":["http://a","b"]}"#);
        let urls = pb::MemberAddRequest::decode(&urls.unwrap()[..]).unwrap().peer_ur_ls;
        assert_eq!(urls, ["http://a", "b"]);
    }

    #[test]
    fn invalid_json_is_refused_with_etcds_messages() {
        let go = |found: &str, wanted: &str| {
            format!("json: cannot unmarshal {found} into Go value of type {wanted}")
        };
        let object = "map[string]json.RawMessage";
        for (text, expected) in [
            (r#"{"key":"Zm9"#, "unexpected EOF".to_owned()),
            ("{", "unexpected EOF".to_owned()),
            (r#"{"key":"Zm9vY"}"#, "illegal base64 data at input byte 4".to_owned()),
            (r#"{"key":"Zm9v$mFy"}"#, "illegal base64 data at input byte 4".to_owned()),
            (
                r#"{"sort_order":"NOPE"}"#,
                r#"unknown value "NOPE" for enum etcdserverpb.RangeRequest_SortOrder"#.to_owned(),
            ),
            (r#"{"sort_order":true}"#, go("bool", "etcdserverpb.RangeRequest_SortOrder")),
            (r#"{"serializable":"true"}"#, go("string", "bool")),
            (r#"{"serializable":1}"#, go("number", "bool")),
            (r#"{"key":5}"#, go("number", "[]uint8")),
            (r#"{"limit":1.5}"#, go("number 1.5", "int64")),
            (r#"{"limit":"1.5"}"#, go("number 1.5", "int64")),
            (r#"{"limit":9223372036854775808}"#, go("number 9223372036854775808", "int64")),
            (r#"{"limit":true}"#, go("bool", "int64")),
            (r#"{"limit":{}}"#, go("object", "int64")),
            (r#"{"limit":[]}"#, go("array", "int64")),
            ("[]", go("array", object)),
            ("\"x\"", go("string", object)),
            ("7", go("number", object)),
        ] {
            assert_eq!(range(text), Err(expected), "{text}");
        }
        assert_eq!(txn(r#"{"success":{}}"#), Err(go("object", "[]json.RawMessage")));
        assert_eq!(txn(r#"{"success":[7]}"#), Err(go("number", object)));
        for nonsense in [r#"{"key" "Zm9v"}"#, r#"{"key":"Zm9v",}"#, "nonsense", r#"{"limit":"x"}"#]
        {
            assert!(range(nonsense).is_err(), "{nonsense}");
        }
    }

    #[test]
    fn deep_nesting_does_not_overflow_the_stack() {
        let deep = r#"{"success":[{"request_txn":"#.repeat(100_000);
        assert!(txn(&deep).unwrap_err().contains("recursion"));
        let ignored = format!("{{\"x\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(txn(&ignored), Ok(pb::TxnRequest::default()));
    }
}
