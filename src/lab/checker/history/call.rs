//! Parses the fields of a line into a request or a response.

use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;

use super::jepsen::{default_key, scalar};
use super::{Call, Change, Event, Found, Key, KeyKind, Step, TxnAction};

/// Function that returns the index of a key, a lease or a watched range.
pub type KeyInterner<'a> = dyn FnMut(Key) -> usize + 'a;

/// Returns the key index and the request of an operation.
pub fn parse_request(event: &Event, intern: &mut KeyInterner<'_>) -> Result<(usize, Call), String> {
    if event.f == "txn" {
        let steps = steps(event, intern)?;
        let first = steps.first().ok_or("a txn needs at least one step")?;
        return Ok((first.key, Call::Txn(steps)));
    }
    let name = event.key.clone().or_else(|| default_key(&event.f));
    let name = name.ok_or_else(|| format!("a {} needs a \"key\"", event.f))?;
    let (kind, call) = match event.f.as_str() {
        "lease" => (KeyKind::Lease, lease(event)?),
        "watch" => {
            let (prefix, from) = watch(event)?;
            (KeyKind::Watched { prefix }, Call::Watch { from })
        }
        _ => (KeyKind::Data, parse_single_key(event)?),
    };
    Ok((intern(Key { kind, name }), call))
}

/// Returns the lease that the written key is attached to.
pub fn attached_lease(
    event: &Event,
    call: &Call,
    intern: &mut KeyInterner<'_>,
) -> Result<Option<usize>, String> {
    let Some(name) = event.lease.clone() else { return Ok(None) };
    match call {
        Call::Write(_) | Call::Cas { .. } | Call::Append(_) | Call::Acquire(_) => {
            Ok(Some(intern(Key { kind: KeyKind::Lease, name })))
        }
        Call::Release(_) => Err("a release cannot have a \"lease\"".to_owned()),
        _ => Err(format!("a {} cannot have a \"lease\"", event.f)),
    }
}

/// Returns true if the value repeated in a response is the requested one.
pub fn matches_request(
    event: &Event,
    call: &Call,
    intern: &mut KeyInterner<'_>,
) -> Result<bool, String> {
    if event.value.as_ref().is_none_or(Value::is_null) {
        return Ok(true);
    }
    match call {
        Call::Read | Call::Watch { .. } => Ok(true),
        Call::Txn(requested) => Ok(steps(event, intern)? == *requested),
        Call::Grant(_) => Ok(matches!(lease(event)?, Call::Grant(_))),
        Call::KeepAlive | Call::Revoke => Ok(lease(event)? == *call),
        _ => Ok(parse_single_key(event)? == *call),
    }
}

/// Returns the result in the `ok` of a call.
pub fn parse_response(
    event: &Event,
    call: &Call,
    intern: &mut KeyInterner<'_>,
) -> Result<Found, String> {
    match call {
        Call::Read => {
            let value = event.value.as_ref().and_then(optional);
            value.map(Found::Value).ok_or_else(|| {
                "a successful read needs a \"value\": the string that it found, or null".to_owned()
            })
        }
        Call::Txn(_) => {
            let steps = event.value.as_ref().and_then(Value::as_array).into_iter().flatten();
            let reads = steps.filter(|step| step[0] == "read" || step[0] == "r");
            let found: Option<Vec<_>> = reads.map(|step| step.get(2).and_then(optional)).collect();
            let results = found.filter(|_| event.value.is_some()).ok_or(
                "a successful txn must repeat its steps, with the result of each read: \
                 [\"read\",key,value]",
            );
            Ok(Found::Values(results?))
        }
        Call::Grant(_) if event.value.is_some() => match lease(event)? {
            Call::Grant(ttl) => Ok(Found::Life(ttl)),
            _ => Ok(Found::Nothing),
        },
        Call::Watch { .. } => parse_changes(event, intern),
        _ => Ok(Found::Nothing),
    }
}

/// Parses a request for a single key.
fn parse_single_key(event: &Event) -> Result<Call, String> {
    match (event.f.as_str(), &event.value) {
        ("write" | "append", value) => {
            let written = value.as_ref().and_then(scalar).map(Bytes::from);
            let written =
                written.ok_or_else(|| format!("a {} needs a \"value\": a string", event.f))?;
            Ok(if event.f == "write" { Call::Write(written) } else { Call::Append(written) })
        }
        ("cas", Some(Value::Array(pair))) if pair.len() == 2 => {
            let value = |value: &Value| {
                optional(value)
                    .ok_or("the old and new values of a cas must be strings or null".to_owned())
            };
            Ok(Call::Cas { old: value(&pair[0])?, new: value(&pair[1])? })
        }
        ("cas", _) => Err("a cas needs a \"value\": [old, new]".to_owned()),
        ("lock", value) => {
            match split_verb(value) {
                Some(("acquire", [Value::String(holder)])) => Ok(Call::Acquire(bytes(holder))),
                Some(("release", [Value::String(holder)])) => Ok(Call::Release(bytes(holder))),
                _ => Err("a lock needs a \"value\": [\"acquire\",holder] or [\"release\",holder]"
                    .to_owned()),
            }
        }
        ("delete", _) => Ok(Call::Delete),
        _ => Ok(Call::Read),
    }
}

fn lease(event: &Event) -> Result<Call, String> {
    match split_verb(&event.value) {
        Some(("grant", [millis])) if millis.as_u64().is_some_and(|millis| millis > 0) => {
            Ok(Call::Grant(Duration::from_millis(millis.as_u64().unwrap_or_default())))
        }
        Some(("keep-alive", [])) => Ok(Call::KeepAlive),
        Some(("revoke", [])) => Ok(Call::Revoke),
        _ => Err("a lease needs a \"value\": [\"grant\",milliseconds], [\"keep-alive\"] or \
                  [\"revoke\"]"
            .to_owned()),
    }
}

fn steps(event: &Event, intern: &mut KeyInterner<'_>) -> Result<Vec<Step>, String> {
    let Some(Value::Array(list)) = &event.value else {
        return Err("a txn needs a \"value\": a list of steps".to_owned());
    };
    let mut steps = Vec::with_capacity(list.len());
    for (number, value) in (1..).zip(list) {
        let step = step(value, intern).map_err(|why| format!("step {number}: {why}"))?;
        let is_check = |step: &Step| matches!(step.deed, TxnAction::Check(_));
        if is_check(&step) && !steps.last().is_none_or(is_check) {
            return Err(format!("step {number}: checks must come first"));
        }
        steps.push(step);
    }
    Ok(steps)
}

fn step(value: &Value, intern: &mut KeyInterner<'_>) -> Result<Step, String> {
    let why = "expected [\"check\",key,value], [\"read\",key], [\"write\",key,string], \
               [\"append\",key,string] or [\"delete\",key]";
    let list = value.as_array().map(Vec::as_slice).unwrap_or_default();
    let (Some(Value::String(f)), Some(name)) = (list.first(), list.get(1).and_then(scalar)) else {
        return Err(why.to_owned());
    };
    let written = |value: &Value| scalar(value).map(Bytes::from).ok_or(why);
    let action = match (f.as_str(), &list[2..]) {
        ("check", [value]) => TxnAction::Check(optional(value).ok_or(why)?),
        ("read" | "r", [] | [_]) => TxnAction::Read,
        ("write" | "w", [value]) => TxnAction::Write(written(value)?),
        ("append", [value]) => TxnAction::Append(written(value)?),
        ("delete", []) => TxnAction::Delete,
        _ => return Err(why.to_owned()),
    };
    Ok(Step { key: intern(Key { kind: KeyKind::Data, name }), deed: action })
}

fn watch(event: &Event) -> Result<(bool, u64), String> {
    let value = event.value.as_ref();
    let from = value.and_then(|value| value.get("from")?.as_u64());
    let prefix = value.and_then(|value| value.get("prefix"));
    match (from, prefix.map_or(Some(false), Value::as_bool)) {
        (Some(from), Some(prefix)) => Ok((prefix, from)),
        _ => Err("a watch needs a \"value\": {\"from\":revision}, with \"prefix\":true to watch \
                 a prefix"
            .to_owned()),
    }
}

/// Parses the changes that a watch received.
fn parse_changes(event: &Event, intern: &mut KeyInterner<'_>) -> Result<Found, String> {
    let why = "a successful watch needs a \"value\": \
               {\"events\":[[revision,key,value],…],\"upto\":revision}";
    let value = event.value.as_ref().ok_or(why)?;
    let upto = value.get("upto").and_then(Value::as_u64).ok_or(why)?;
    let mut changes = Vec::new();
    for event in value.get("events").and_then(Value::as_array).ok_or(why)? {
        let [revision, Value::String(name), value] =
            event.as_array().map_or(&[][..], Vec::as_slice)
        else {
            return Err(why.to_owned());
        };
        changes.push(Change {
            revision: revision.as_u64().ok_or(why)?,
            key: intern(Key { kind: KeyKind::Data, name: name.clone() }),
            value: optional(value).ok_or(why)?,
        });
    }
    Ok(Found::Changes { changes, upto })
}

/// Splits a list that begins with a word.
fn split_verb(value: &Option<Value>) -> Option<(&str, &[Value])> {
    let (first, rest) = value.as_ref()?.as_array()?.split_first()?;
    Some((first.as_str()?, rest))
}

/// Returns the text of a string or an equivalent scalar, `Some(None)` for `null`, and `None` for
/// anything else.
fn optional(value: &Value) -> Option<Option<Bytes>> {
    match value {
        Value::Null => Some(None),
        _ => scalar(value).map(|text| Some(Bytes::from(text))),
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}
