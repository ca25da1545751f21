//! One line of a history: the beginning or the end of an operation.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Type of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    /// The process starts an operation.
    Invoke,
    /// The operation succeeded.
    Ok,
    /// The operation certainly had no effect.
    Fail,
    /// The outcome is unknown: the operation may take effect at any time after its call, or never.
    Info,
}

/// Line as it is written. [`Reader`](super::Reader) checks which sequences of lines are valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Process, which performs one operation at a time.
    pub process: u64,
    #[serde(rename = "type")]
    pub kind: Type,
    /// Name of the function, one of [`FUNCTIONS`](super::FUNCTIONS).
    pub f: String,
    /// Key of the operation. A transaction names its keys in its steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Argument or result, depending on the function. `None` if the line has no such field.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// Lease that the written key is attached to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// Time in nanoseconds since an arbitrary moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// Node that received the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// Revision of the store in the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rev: Option<u64>,
    /// Reason of a failure. Only `mismatch` has a meaning; any other text is for readers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Event {
    /// Returns the event as a line of JSON, with its line feed.
    pub fn to_line(&self) -> String {
        // The fields hold nothing that JSON cannot represent, so this does not fail.
        let mut line = serde_json::to_string(self).unwrap_or_default();
        line.push('\n');
        line
    }
}

/// Reads a field that is present, even if it is `null`.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}
