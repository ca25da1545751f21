//! Conversion of etcd's output to the log format of the cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::time::SystemTime;

use chrono::{DateTime, SecondsFormat};
use serde_json::{Map, Value};
use tracing_subscriber::fmt::MakeWriter;

use kvraft_config::LogFormat;
use kvraft_host::observe::log::format_fields;
use kvraft_types::NodeId;

/// Length at which a line is split.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Beginnings of the fatal messages that lack that level.
const FATAL_PREFIXES: [&str; 5] =
    ["panic:", "fatal error:", "error: cannot start", "flag provided", "failed to verify flags"];

/// Copies `output` until it ends. Returns the first fatal message, because the last lines are
/// usually a stack trace or the list of flags.
pub fn copy(
    output: impl Read,
    node: NodeId,
    format: LogFormat,
    file: &impl for<'w> MakeWriter<'w>,
) -> Option<String> {
    let (mut output, mut bytes, mut reason) = (BufReader::new(output), Vec::new(), None);
    while let Ok(1..) = output.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes) {
        let (level, mut fields) = parse(String::from_utf8_lossy(&bytes).trim_end());
        bytes.clear();
        let level = match level.as_str() {
            "FATAL" | "PANIC" => {
                reason.get_or_insert_with(|| format_fields(&fields));
                "ERROR"
            }
            other => other,
        };
        // etcd writes the local time, but logs are merged by their text.
        let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64;
        let time =
            DateTime::from_timestamp_nanos(nanos).to_rfc3339_opts(SecondsFormat::Micros, true);
        let line = match format {
            LogFormat::Text => format!("{time} {level:>5} {}\n", format_fields(&fields)),
            LogFormat::Json => {
                fields.insert("timestamp".into(), time.into());
                fields.insert("level".into(), level.into());
                fields.insert("node".into(), node.0.into());
                format!("{}\n", Value::Object(fields))
            }
        };
        // The file counts the lines that it loses.
        let _ = file.make_writer().write_all(line.as_bytes());
    }
    reason
}

/// Returns the level and the fields of a line.
fn parse(line: &str) -> (String, Map<String, Value>) {
    let mut fields: Map<String, Value> = serde_json::from_str(line).unwrap_or_default();
    let message = fields.remove("msg").unwrap_or_else(|| line.into());
    let text = message.as_str().unwrap_or_default();
    let level = match FATAL_PREFIXES.iter().any(|it| text.starts_with(it)) {
        true => "FATAL".to_owned(),
        false => fields.get("level").and_then(Value::as_str).unwrap_or("warn").to_uppercase(),
    };
    fields.retain(|name, _| !matches!(name.as_str(), "ts" | "caller" | "stacktrace"));
    fields.insert("message".into(), message);
    (level, fields)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn the_first_fatal_line_is_the_reason_and_every_line_stays_one_line() {
        let output = r#"{"level":"info","ts":"x","msg":"two\nlines"}
{"level":"fatal","msg":"failed to save","error":"input/output error","stacktrace":"main"}
panic: later
"#;
        let file = Mutex::new(Vec::new());
        let reason = copy(output.as_bytes(), NodeId(1), LogFormat::Text, &file);
        assert_eq!(reason.unwrap(), "failed to save error=input/output error");
        let log = String::from_utf8(file.into_inner().unwrap()).unwrap();
        assert!(log.lines().count() == 3 && log.contains("Z  INFO two\\nlines\n"), "{log}");
    }
}
