//! The little that the relay reads and writes of JSON and of Kubernetes' protobuf.
//!
//! In protobuf, an object is a magic number and an envelope with its kind. Every object has its
//! metadata in field 1, so the relay needs no schemas. A watch puts a length before each event.

use bytes::{Buf, Bytes, BytesMut};
use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE};
use prost::Message;
use serde::{Deserialize, Serialize};

use kvraft_control::call_record::ObjectChange;

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const PROTOBUF_STREAM: &str = "application/vnd.kubernetes.protobuf;stream=watch";

const MAGIC: &[u8] = b"k8s\0";
const LENGTH_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Protobuf,
}

#[derive(Clone, PartialEq, Deserialize, Message)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub namespace: String,
    #[prost(string, tag = "6")]
    pub resource_version: String,
}

impl Metadata {
    /// Returns 0 if the object has no version, or one that is no number.
    pub fn revision(&self) -> i64 {
        self.resource_version.parse().unwrap_or_default()
    }
}

/// Message of a watch.
#[derive(Debug, PartialEq)]
pub enum Event {
    Change(ObjectChange, Metadata),
    Bookmark(Metadata),
    Error { code: u16 },
}

/// Kubernetes' `Status` of a failure.
pub struct FailureStatus {
    pub code: u16,
    pub reason: &'static str,
    pub message: String,
}

impl Encoding {
    /// Returns `None` for a body that is compressed, or of another type, such as CBOR.
    pub fn of_body(headers: &HeaderMap) -> Option<Encoding> {
        if headers.contains_key(CONTENT_ENCODING) {
            return None;
        }
        Encoding::named(headers.get(CONTENT_TYPE)?.to_str().ok()?)
    }

    /// Returns the first encoding that a request accepts. Every client can read JSON.
    pub fn accepted(headers: &HeaderMap) -> Encoding {
        let accepted = headers.get(ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or_default();
        accepted.split(',').find_map(Encoding::named).unwrap_or(Encoding::Json)
    }

    fn named(media_type: &str) -> Option<Encoding> {
        match media_type.split(';').next()?.trim() {
            JSON => Some(Encoding::Json),
            PROTOBUF => Some(Encoding::Protobuf),
            _ => None,
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Encoding::Json => JSON,
            Encoding::Protobuf => PROTOBUF,
        }
    }

    pub fn stream_content_type(self) -> &'static str {
        match self {
            Encoding::Json => JSON,
            Encoding::Protobuf => PROTOBUF_STREAM,
        }
    }

    pub fn read_metadata(self, object: &[u8]) -> Option<Metadata> {
        match self {
            Encoding::Json => serde_json::from_slice::<Object>(object).ok()?.metadata,
            Encoding::Protobuf => Object::decode(open_envelope(object)?).ok()?.metadata,
        }
    }

    /// Removes the first event from `buffer`, if it is complete. The first `examined` bytes are
    /// known not to contain its end.
    pub fn split_event(self, buffer: &mut BytesMut, examined: usize) -> Option<Bytes> {
        let length = match self {
            Encoding::Json => {
                examined + buffer[examined..].iter().position(|byte| *byte == b'\n')? + 1
            }
            Encoding::Protobuf => {
                let mut prefix = buffer.get(..LENGTH_BYTES)?;
                LENGTH_BYTES.saturating_add(prefix.get_u32() as usize)
            }
        };
        (length <= buffer.len()).then(|| buffer.split_to(length).freeze())
    }

    /// Reads a result of [`split_event`](Self::split_event).
    pub fn read_event(self, event: &[u8]) -> Option<Event> {
        let (kind, object) = match self {
            Encoding::Json => {
                let event: JsonEvent = serde_json::from_slice(event).ok()?;
                if event.r#type == "ERROR" {
                    return Some(Event::Error {
                        code: event.object.code.as_u64()?.try_into().ok()?,
                    });
                }
                (event.r#type, event.object.metadata)
            }
            Encoding::Protobuf => {
                let event = ProtobufEvent::decode(event.get(LENGTH_BYTES..)?).ok()?;
                if event.r#type == "ERROR" {
                    let status = ProtobufStatus::decode(open_envelope(&event.object.raw)?).ok()?;
                    return Some(Event::Error { code: status.code.try_into().ok()? });
                }
                (event.r#type, self.read_metadata(&event.object.raw)?)
            }
        };
        match kind.as_str() {
            "ADDED" => Some(Event::Change(ObjectChange::Added, object)),
            "MODIFIED" => Some(Event::Change(ObjectChange::Modified, object)),
            "DELETED" => Some(Event::Change(ObjectChange::Deleted, object)),
            "BOOKMARK" => Some(Event::Bookmark(object)),
            _ => None,
        }
    }

    /// Returns the body of a response that fails with `status`.
    pub fn write_status(self, status: &FailureStatus) -> Vec<u8> {
        match self {
            Encoding::Json => format!("{}\n", json_status(status)).into(),
            Encoding::Protobuf => protobuf_status(status),
        }
    }

    /// Returns the event with which a watch fails.
    pub fn write_error_event(self, status: &FailureStatus) -> Vec<u8> {
        match self {
            Encoding::Json => {
                format!("{{\"type\":\"ERROR\",\"object\":{}}}\n", json_status(status)).into()
            }
            Encoding::Protobuf => {
                let object = RawExtension { raw: protobuf_status(status).into() };
                let event = ProtobufEvent { r#type: "ERROR".to_owned(), object }.encode_to_vec();
                [&(event.len() as u32).to_be_bytes(), event.as_slice()].concat()
            }
        }
    }
}

fn open_envelope(object: &[u8]) -> Option<Bytes> {
    Some(Envelope::decode(object.strip_prefix(MAGIC)?).ok()?.raw)
}

fn json_status(FailureStatus { code, reason, message }: &FailureStatus) -> String {
    let status = JsonStatus {
        kind: "Status",
        api_version: "v1",
        metadata: serde_json::Map::new(),
        status: "Failure",
        message,
        reason,
        code: *code,
    };
    serde_json::to_string(&status).unwrap_or_default()
}

fn protobuf_status(FailureStatus { code, reason, message }: &FailureStatus) -> Vec<u8> {
    let status = ProtobufStatus {
        metadata: ListMetadata::default(),
        status: "Failure".to_owned(),
        message: message.clone(),
        reason: (*reason).to_owned(),
        code: (*code).into(),
    };
    let kind = Kind { api_version: "v1".to_owned(), name: "Status".to_owned() };
    let envelope = Envelope { kind, raw: status.encode_to_vec().into(), ..Envelope::default() };
    [MAGIC, &envelope.encode_to_vec()].concat()
}

#[derive(Deserialize, Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
}

#[derive(Deserialize)]
struct JsonEvent {
    r#type: String,
    object: JsonEventObject,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct JsonEventObject {
    metadata: Metadata,
    /// A number in a `Status`, but anything in a custom resource.
    code: serde_json::Value,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsonStatus<'s> {
    kind: &'s str,
    api_version: &'s str,
    metadata: serde_json::Map<String, serde_json::Value>,
    status: &'s str,
    message: &'s str,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'s str,
    code: u16,
}

// The server also writes empty fields. `required` makes prost do the same.

#[derive(Message)]
struct Envelope {
    #[prost(message, required, tag = "1")]
    kind: Kind,
    #[prost(bytes = "bytes", required, tag = "2")]
    raw: Bytes,
    #[prost(string, required, tag = "3")]
    content_encoding: String,
    #[prost(string, required, tag = "4")]
    content_type: String,
}

#[derive(Message)]
struct Kind {
    #[prost(string, required, tag = "1")]
    api_version: String,
    #[prost(string, required, tag = "2")]
    name: String,
}

#[derive(Message)]
struct ProtobufEvent {
    #[prost(string, required, tag = "1")]
    r#type: String,
    #[prost(message, required, tag = "2")]
    object: RawExtension,
}

#[derive(Message)]
struct RawExtension {
    #[prost(bytes = "bytes", required, tag = "1")]
    raw: Bytes,
}

#[derive(Message)]
struct ProtobufStatus {
    #[prost(message, required, tag = "1")]
    metadata: ListMetadata,
    #[prost(string, required, tag = "2")]
    status: String,
    #[prost(string, required, tag = "3")]
    message: String,
    #[prost(string, required, tag = "4")]
    reason: String,
    #[prost(int32, required, tag = "6")]
    code: i32,
}

#[derive(Message)]
struct ListMetadata {
    #[prost(string, required, tag = "1")]
    self_link: String,
    #[prost(string, required, tag = "2")]
    resource_version: String,
    #[prost(string, required, tag = "3")]
    continuation: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Body with which Kubernetes 1.34.3 has failed a write.
    const NO_LEADER: &[u8] = b"k8s\0\n\x0c\n\x02v1\x12\x06Status\x12-\n\x06\n\0\x12\0\x1a\0\
        \x12\x07Failure\x1a\x15etcdserver: no leader\"\x000\xf4\x03\x1a\0\"\0";

    #[test]
    fn a_status_has_the_bytes_of_the_server() {
        let message = "etcdserver: no leader".to_owned();
        let status = FailureStatus { code: 500, reason: "", message };
        assert_eq!(Encoding::Protobuf.write_status(&status), NO_LEADER);
    }

    #[test]
    fn events_are_found_wherever_the_network_splits_them() {
        let status = FailureStatus { code: 410, reason: "Expired", message: "a\nb".to_owned() };
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            let stream = encoding.write_error_event(&status).repeat(2);
            for size in 1..=stream.len() {
                let mut buffer = BytesMut::new();
                let mut events = Vec::new();
                for chunk in stream.chunks(size) {
                    let mut examined = buffer.len();
                    buffer.extend(chunk);
                    while let Some(event) = encoding.split_event(&mut buffer, examined) {
                        events.extend(encoding.read_event(&event));
                        examined = 0;
                    }
                }
                assert_eq!(events, [Event::Error { code: 410 }, Event::Error { code: 410 }]);
            }
        }
    }

    #[test]
    fn an_object_may_have_any_fields_and_an_unknown_event_is_none() {
        let read = |text: &str| Encoding::Json.read_event(text.as_bytes());
        let event = r#"{"type":"DELETED","object":{"code":"x","metadata":{"name":"a"}}}"#;
        let object = Metadata { name: "a".to_owned(), ..Metadata::default() };
        assert_eq!(read(event), Some(Event::Change(ObjectChange::Deleted, object)));
        assert_eq!(read(r#"{"type":"NEW","object":{}}"#), None);
        assert_eq!(Encoding::Protobuf.read_event(b"\0\0\0\x01\xff"), None);
    }
}
