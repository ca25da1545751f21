//! Line of a log, written by a node or the supervisor as text or as a JSON object.

use anstyle::{AnsiColor, Style};
use serde::Serialize;
use serde_json::{Map, Value};
use tracing::Level;

use crate::output::escaped;
use kvraft_host::observe::log::format_fields;
use kvraft_types::NodeId;

/// Log line with its source, time and level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogLine {
    /// Node that wrote the line, or `None` for the supervisor.
    pub node: Option<NodeId>,
    /// Time in RFC 3339 and UTC, so that text order is time order. A line without a time (such as
    /// the rest of a panic) inherits it from the previous line.
    pub time: String,
    /// Severity, inherited in the same way.
    pub level: String,
    /// Original text.
    #[serde(rename = "line")]
    pub text: String,
    /// Fields of the line, if it was written as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fields: Option<Map<String, Value>>,
    /// Host of a standalone node, inherited like the time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

impl LogLine {
    /// Parses a line that follows `last`.
    pub fn parse(node: Option<NodeId>, text: &str, last: &LogLine) -> LogLine {
        let inherited = LogLine {
            node,
            time: last.time.clone(),
            level: last.level.clone(),
            text: text.to_owned(),
            fields: None,
            host: last.host.clone(),
        };
        if text.starts_with('{')
            && let Ok(fields) = serde_json::from_str::<Map<String, Value>>(text)
        {
            let word = |name: &str, or: String| {
                fields.get(name).and_then(Value::as_str).map_or(or, str::to_owned)
            };
            let time = word("timestamp", inherited.time);
            let level = word("level", inherited.level);
            return LogLine { time, level, fields: Some(fields), ..inherited };
        }
        match split_text_line(text) {
            Some((time, level, _)) => {
                LogLine { time: time.to_owned(), level: level.to_string(), ..inherited }
            }
            None => inherited,
        }
    }

    /// Returns true if the line is at least as severe as `level`, or if its level is unknown.
    pub fn is_at_least(&self, level: Level) -> bool {
        // More severe levels compare as smaller.
        self.level.parse::<Level>().is_ok_and(|own| own <= level) || self.level.is_empty()
    }

    /// Formats the line for people, with colours.
    pub fn render(&self) -> String {
        let source = match (&self.host, self.node) {
            (Some(host), _) => host.clone(),
            (None, Some(node)) => node.to_string(),
            (None, None) => "s".to_owned(),
        };
        let message = match (&self.fields, split_text_line(&self.text)) {
            (Some(fields), _) => format_fields(fields),
            (None, Some((_, _, message))) => message.to_owned(),
            // On a host, such a line has the time of its arrival in the journal.
            (None, None) if self.host.is_some() => self.text.clone(),
            (None, None) => return format!("{source} │ {}", escaped(&self.text)),
        };
        let colour = match &self.level[..] {
            "ERROR" => Style::new().fg_color(Some(AnsiColor::Red.into())),
            "WARN" => Style::new().fg_color(Some(AnsiColor::Yellow.into())),
            _ => Style::new(),
        };
        let [time, level, message] = [&self.time, &self.level, &message].map(escaped);
        format!("{source} │ {time} {colour}{level:>5}{colour:#} {message}")
    }
}

/// Splits a line of text into time, level and message.
fn split_text_line(line: &str) -> Option<(&str, Level, &str)> {
    let (time, rest) = line.split_once(' ')?;
    let (level, message) = rest.trim_start().split_once(' ')?;
    let is_time = time.len() >= 20 && time.as_bytes()[10] == b'T' && time.ends_with('Z');
    is_time.then_some((time, level.parse().ok()?, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> LogLine {
        LogLine::parse(Some(NodeId(1)), text, &LogLine::default())
    }

    #[test]
    fn text_and_json_lines_are_rendered_alike() {
        let text = read("2026-11-23T10:00:01.000000Z  INFO leads node=1 term=2");
        let json = concat!(
            r#"{"timestamp":"2026-11-23T10:00:01.000000Z","level":"INFO","message":"leads","#,
            r#""node":1,"term":2,"target":"t"}"#
        );
        let json = read(json);
        assert_eq!((&text.time, &text.level), (&json.time, &json.level));
        assert_eq!(text.render(), json.render());
        let shown = anstream::adapter::strip_str(&text.render()).to_string();
        assert_eq!(shown, "1 │ 2026-11-23T10:00:01.000000Z  INFO leads node=1 term=2");
        assert!(text.fields.is_none() && json.fields.unwrap()["term"] == 2);
    }

    #[test]
    fn a_line_without_a_time_inherits_time_and_level() {
        let first = read("2026-11-23T10:00:01.000000Z ERROR a panic");
        let rest = LogLine::parse(Some(NodeId(1)), "  at line 3", &first);
        assert_eq!((&rest.time, &rest.level), (&first.time, &first.level));
        assert_eq!(rest.render(), "1 │   at line 3");
        assert!(rest.is_at_least(Level::ERROR));
    }

    #[test]
    fn a_message_cannot_forge_lines_or_escape_sequences() {
        let line = read(r#"{"timestamp":"t","level":"WARN","message":"a\n2 │ b\u001b[2J"}"#);
        assert!(line.render().ends_with(r"a\n2 │ b\u{1b}[2J"), "{}", line.render());
    }

    #[test]
    fn severity_is_compared() {
        let warning = read("2026-11-23T10:00:01.000000Z  WARN x");
        assert!(warning.is_at_least(Level::INFO) && warning.is_at_least(Level::WARN));
        assert!(!warning.is_at_least(Level::ERROR));
        assert!(read("nobody knows").is_at_least(Level::ERROR));
        assert_eq!(read("{not json").render(), "1 │ {not json");
    }
}
