//! Conversion of JSON log lines to readable text.

use serde_json::{Map, Value};

/// Returns the message and fields as the text format would show them.
pub fn format_fields(fields: &Map<String, Value>) -> String {
    let mut words = fields.get("message").and_then(Value::as_str).unwrap_or_default().to_owned();
    let is_standard = |name: &str| matches!(name, "timestamp" | "level" | "message" | "target");
    for (name, value) in fields.iter().filter(|(name, _)| !is_standard(name)) {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        words.push_str(&format!(" {name}={value}"));
    }
    printable(&words)
}

/// Escapes control characters: text from outside must not move the cursor or look like extra lines.
fn printable(text: &str) -> String {
    let shown = |c: char| match kvraft_text::is_terminal_control(c) {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    text.chars().map(shown).collect()
}

/// Returns a log line as text, whether it was written as text or as JSON.
pub fn to_text(line: &str) -> String {
    let Ok(fields) = serde_json::from_str::<Map<String, Value>>(line) else {
        return line.to_owned();
    };
    let word = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let (time, level) = (word("timestamp"), word("level"));
    format!("{time} {level:>5} {}", format_fields(&fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_line_is_rendered_like_a_text_line() {
        let json = r#"{"timestamp":"T","level":"WARN","message":"a disk is slow","node":1}"#;
        assert_eq!(to_text(json), "T  WARN a disk is slow node=1");
        assert_eq!(to_text("T  WARN a disk is slow node=1"), "T  WARN a disk is slow node=1");
        assert_eq!(to_text("{not json"), "{not json");
    }
}
