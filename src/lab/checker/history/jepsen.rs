//! Reads the histories of Jepsen and similar tools.
//!
//! They contain the same information as ours, with four differences:
//!
//! 1. Events are EDN, or JSON with other types.
//! 2. Keys and values may be numbers.
//! 3. A test of a single register names no key, and a test of several registers puts the key into
//!    the value: `[key value]`.
//! 4. Faults have lines of their own, with the process `:nemesis` instead of a number.

use serde_json::{Map, Value};

use super::Event;

/// Key of a register without a name.
const REGISTER: &str = "register";

/// Line in the format of another tool.
#[derive(Debug, PartialEq)]
pub enum Line {
    Event(Event),
    /// Line of the process [`kubernetes`](super::kubernetes_lines).
    Kubernetes(Value),
    /// Line of the process `store` that another tool has rewritten.
    Store(Value),
    /// The line describes no operation.
    Other,
}

/// Converts an event of another tool. Returns `None` if its format is unknown.
pub fn line(parsed: Value) -> Option<Line> {
    if parsed["process"] == "kubernetes" {
        return Some(Line::Kubernetes(parsed));
    }
    let has_message = ["request", "response", "note"].iter().any(|it| parsed.get(it).is_some());
    if parsed["process"] == "store" && has_message {
        return Some(Line::Store(parsed));
    }
    let Value::Object(mut fields) = parsed else { return None };
    let process = match fields.get("process")? {
        Value::String(name) => name.parse().ok(),
        number => number.as_u64(),
    };
    let Some(process) = process else {
        // A fault begins and ends with one `info` line each. Any other type comes from a client,
        // and a client needs a number.
        return (fields.get("type")? == "info").then_some(Line::Other);
    };
    fields.insert("process".to_owned(), process.into());
    to_text(&mut fields, "key");
    to_text(&mut fields, "error");
    for number in ["time", "node", "rev"] {
        if fields.get(number).is_some_and(|value| !value.is_u64()) {
            fields.remove(number);
        }
    }
    serde_json::from_value(Value::Object(fields)).ok().map(Line::Event)
}

fn to_text(fields: &mut Map<String, Value>, name: &str) {
    match fields.remove(name) {
        None | Some(Value::Null) => {}
        Some(value) => {
            let text = scalar(&value).unwrap_or_else(|| value.to_string());
            fields.insert(name.to_owned(), text.into());
        }
    }
}

/// Returns the text of a string, a number or a Boolean.
pub fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(truth) => Some(truth.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Moves the key out of the value, if the value contains it.
pub fn split_key(event: &mut Event) {
    if event.key.is_some() {
        return;
    }
    let Some(Value::Array(pair)) = &event.value else { return };
    let [key, value] = &pair[..] else { return };
    let is_keyed = match event.f.as_str() {
        "read" | "write" | "append" | "delete" => true,
        // Otherwise, the pair consists of the old and the new value.
        "cas" => value.is_array(),
        _ => false,
    };
    if let Some(key) = scalar(key).filter(|_| is_keyed) {
        (event.key, event.value) = (Some(key), Some(value.clone()));
    }
}

/// Returns the key of an operation that names none.
pub fn default_key(f: &str) -> Option<String> {
    matches!(f, "read" | "write" | "append" | "delete" | "cas").then(|| REGISTER.to_owned())
}

/// Returns the name of the Jepsen model that a line belongs to, if this checker lacks that model.
pub fn unsupported_model(event: &Event) -> Option<&'static str> {
    let value = event.value.as_ref().unwrap_or(&Value::Null);
    let mut steps = value.as_array().into_iter().flatten();
    match event.f.as_str() {
        "txn" if steps.any(|step| step[0] == "r" && step[2].is_array()) => Some("list-append"),
        "read" if value.is_array() => Some("set or list"),
        "read" if value.is_object() => Some("bank"),
        "transfer" => Some("bank"),
        "add" => Some("set or counter"),
        "enqueue" | "dequeue" | "drain" => Some("queue"),
        "acquire" | "release" => Some("mutex"),
        _ => None,
    }
}
