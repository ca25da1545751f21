//! Conversion of EDN, the data notation of Clojure, to the closest JSON.
//!
//! Keywords and symbols become strings, while vectors, lists and sets become arrays. A tag in front
//! of a value (`#jepsen.history.Op{…}`) is skipped.

use clojure_reader::edn::{self, Edn};
use serde_json::Value;

/// Maximum nesting depth. Histories need only a few levels.
const MAX_DEPTH: usize = 32;

/// Parses the value at the start of `text`. Returns it with its length, or `None` if it is not EDN.
pub fn parse_first(text: &str) -> Option<(Value, usize)> {
    let (value, rest) = edn::read(text).ok()?;
    Some((to_json(&value, MAX_DEPTH)?, text.len() - rest.len()))
}

fn to_json(value: &Edn<'_>, depth: usize) -> Option<Value> {
    let depth = depth.checked_sub(1)?;
    let convert = |inner: &Edn<'_>| to_json(inner, depth);
    Some(match value {
        Edn::Nil => Value::Null,
        Edn::Bool(truth) => Value::from(*truth),
        Edn::Int(number) => Value::from(*number),
        Edn::Double(number) => Value::from(number.0),
        Edn::BigInt(number) => {
            i64::try_from(number).map_or_else(|_| number.to_string().into(), Value::from)
        }
        Edn::Key(text) | Edn::Symbol(text) | Edn::Str(text) => Value::from(&**text),
        Edn::Vector(items) | Edn::List(items) => {
            items.iter().map(convert).collect::<Option<_>>()?
        }
        Edn::Set(items) => items.iter().map(convert).collect::<Option<_>>()?,
        Edn::Map(entries) => {
            let member = |(key, value)| match convert(key)? {
                Value::String(name) => Some((name, convert(value)?)),
                other => Some((other.to_string(), convert(value)?)),
            };
            entries.iter().map(member).collect::<Option<_>>()?
        }
        Edn::Tagged(_, inner) => convert(inner)?,
        // Characters, ratios and exact decimals.
        other => Value::from(other.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_become_the_closest_json() {
        for (text, value) in [
            ("{:f :read, :value nil}", json!({ "f": "read", "value": null })),
            ("#jepsen.history.Op{:index 0, :time 12N}", json!({ "index": 0, "time": 12 })),
            ("[[:r 1 nil] (2.5 -3) #{true}]", json!([["r", 1, null], [2.5, -3], [true]])),
            (r#""a \"b\" ü""#, json!("a \"b\" ü")),
            ("{1 #_3 1/2}", json!({ "1": "1/2" })),
        ] {
            assert_eq!(parse_first(text), Some((value, text.len())), "{text}");
        }
    }

    #[test]
    fn invalid_edn_is_refused() {
        let deep = "[".repeat(100_000);
        let closed = deep.clone() + &"]".repeat(deep.len());
        for text in ["", "{", "{:a}", "[1 2", "\"open", "]", &deep, &closed] {
            assert_eq!(parse_first(text), None, "{text}");
        }
    }
}
