//! Parser for EDN, the data notation of Clojure, as far as histories use it.
//!
//! Each value becomes the closest JSON value: keywords and symbols become strings, while vectors,
//! lists and sets become arrays. A tag in front of a value (`#jepsen.history.Op{…}`) is skipped.

use serde_json::{Map, Number, Value};

/// Maximum nesting depth. Histories need only a few levels.
const MAX_DEPTH: usize = 32;

/// Parses a text that consists of one value. Returns `None` if it is not EDN.
pub fn parse(text: &str) -> Option<Value> {
    let mut rest = text;
    let value = value(&mut rest, MAX_DEPTH)?;
    skip_space(&mut rest);
    rest.is_empty().then_some(value)
}

/// Skips white space, commas and comments, which begin with `;`.
fn skip_space(rest: &mut &str) {
    loop {
        *rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        match rest.strip_prefix(';') {
            Some(comment) => *rest = comment.split_once('\n').map_or("", |(_, after)| after),
            None => return,
        }
    }
}

fn value(rest: &mut &str, depth: usize) -> Option<Value> {
    let depth = depth.checked_sub(1)?;
    skip_space(rest);
    let (first, after) = (rest.chars().next()?, &rest[rest.chars().next()?.len_utf8()..]);
    match first {
        '{' => {
            *rest = after;
            let mut map = Map::new();
            let entries = list(rest, '}', depth)?;
            for pair in entries.chunks(2) {
                let [key, value] = pair else { return None };
                let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                map.insert(key, value.clone());
            }
            Some(Value::Object(map))
        }
        '[' | '(' => {
            *rest = after;
            list(rest, if first == '[' { ']' } else { ')' }, depth).map(Value::Array)
        }
        '#' if after.starts_with('{') => {
            *rest = &after[1..];
            list(rest, '}', depth).map(Value::Array)
        }
        '#' => {
            *rest = after;
            word(rest);
            value(rest, depth)
        }
        '"' => string(rest),
        _ => atom(word(rest)),
    }
}

/// Parses values up to the closing bracket.
fn list(rest: &mut &str, end: char, depth: usize) -> Option<Vec<Value>> {
    let mut list = Vec::new();
    loop {
        skip_space(rest);
        if let Some(after) = rest.strip_prefix(end) {
            *rest = after;
            return Some(list);
        }
        list.push(value(rest, depth)?);
    }
}

/// Parses a string, which has the same escapes as in JSON.
fn string(rest: &mut &str) -> Option<Value> {
    let mut is_escaped = false;
    let end = rest.char_indices().skip(1).find(|(_, c)| {
        let is_end = *c == '"' && !is_escaped;
        is_escaped = *c == '\\' && !is_escaped;
        is_end
    });
    let (text, after) = rest.split_at(end?.0 + 1);
    *rest = after;
    // EDN allows literal line feeds and tabs in a string, but JSON does not.
    let text = text.replace('\n', "\\n").replace('\t', "\\t");
    serde_json::from_str(&text).ok()
}

fn word<'t>(rest: &mut &'t str) -> &'t str {
    let is_end =
        |c: char| c.is_whitespace() || matches!(c, ',' | '"' | '{' | '}' | '[' | ']' | '(' | ')');
    let (word, after) = rest.split_at(rest.find(is_end).unwrap_or(rest.len()));
    *rest = after;
    word
}

fn atom(word: &str) -> Option<Value> {
    // Large integers and exact decimals end with a letter.
    let number = word.strip_suffix(['N', 'M']).unwrap_or(word);
    Some(match word {
        "" => return None,
        "nil" => Value::Null,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        _ => match (number.parse::<i64>(), number.parse::<f64>()) {
            (Ok(number), _) => number.into(),
            (Err(_), Ok(float)) if number.starts_with(|c: char| c.is_ascii_digit() || c == '-') => {
                Value::Number(Number::from_f64(float)?)
            }
            _ => word.strip_prefix(':').unwrap_or(word).into(),
        },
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
            ("{1 2} ; the rest", json!({ "1": 2 })),
        ] {
            assert_eq!(parse(text), Some(value), "{text}");
        }
    }

    #[test]
    fn invalid_edn_is_refused() {
        let deep = "[".repeat(10_000);
        for text in ["", "{", "{:a}", "[1 2", "\"open", "1 2", "]", &deep] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
