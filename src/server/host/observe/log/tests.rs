use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard};

use serde_json::Value;

use super::*;

/// Shared buffer that records what the subscriber writes.
#[derive(Clone, Default)]
struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

struct BufferWriter<'p>(MutexGuard<'p, Vec<u8>>);

impl Write for BufferWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'p> MakeWriter<'p> for SharedBuffer {
    type Writer = BufferWriter<'p>;

    fn make_writer(&'p self) -> BufferWriter<'p> {
        BufferWriter(self.0.lock().unwrap())
    }
}

/// Returns the lines that are logged while `log` runs.
fn written(format: LogFormat, context: LogContext, log: impl FnOnce()) -> Vec<String> {
    let buffer = SharedBuffer::default();
    let filter = EnvFilter::new("debug");
    let subscriber = subscriber(format, filter, context, buffer.clone(), false);
    tracing::subscriber::with_default(subscriber, log);
    let bytes = buffer.0.lock().unwrap();
    std::str::from_utf8(&bytes).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn a_filter_names_a_crate_as_a_module_of_kvraft() {
    let buffer = SharedBuffer::default();
    let filter = filter("warn,kvraft::host::observe::log=debug").unwrap();
    let subscriber =
        subscriber(LogFormat::Text, filter, LogContext::nowhere(), buffer.clone(), false);
    tracing::subscriber::with_default(subscriber, || {
        tracing::debug!("selected");
        tracing::debug!(target: "kvraft_node::sender", "elsewhere");
    });
    let log = String::from_utf8(buffer.0.lock().unwrap().clone()).unwrap();
    assert!(log.contains("selected") && !log.contains("elsewhere"), "{log}");
}

#[test]
fn a_line_includes_the_node_term_and_commit_index() {
    let context = LogContext::of(NodeId(2));
    let lines = written(LogFormat::Text, context.clone(), || {
        tracing::info!("starts");
        context.set(Term(3), LogIndex(17));
        tracing::warn!(peer = %NodeId(1), "not connected");
        tracing::info!(term = %Term(4), "stands for election");
    });
    let ends: Vec<&str> = lines.iter().map(|line| &line[27..]).collect();
    assert_eq!(
        ends,
        [
            "  INFO starts node=2",
            "  WARN not connected peer=1 node=2 term=3 commit=17",
            "  INFO stands for election term=4 node=2 commit=17",
        ]
    );
    assert!(lines.iter().all(|line| line.as_bytes()[26] == b'Z'), "{lines:?}");
}

#[test]
fn lines_of_other_programs_have_no_node_fields() {
    let lines = written(LogFormat::Text, LogContext::nowhere(), || tracing::info!("here"));
    assert!(lines[0].ends_with("INFO here"), "{lines:?}");
}

#[test]
fn json_has_the_same_fields_and_numbers_are_numbers() {
    let context = LogContext::of(NodeId(2));
    context.set(Term(3), LogIndex(17));
    let lines = written(LogFormat::Json, context, || {
        let peer = NodeId(1);
        tracing::warn!(%peer, held_back = 5, why = "a \"quoted\"\nword", ok = true, "lost");
        tracing::info!("12");
    });
    let first: Value = serde_json::from_str(&lines[0]).unwrap();
    assert_eq!((&first["level"], &first["message"]), (&"WARN".into(), &"lost".into()));
    assert_eq!((&first["node"], &first["term"]), (&2.into(), &3.into()));
    assert_eq!((&first["commit"], &first["peer"]), (&17.into(), &1.into()));
    assert_eq!((&first["held_back"], &first["ok"]), (&5.into(), &true.into()));
    assert_eq!(first["why"], "a \"quoted\"\nword");
    assert_eq!(first["target"], module_path!());
    assert!(lines[0].starts_with("{\"timestamp\":\"20"), "{}", lines[0]);
    let second: Value = serde_json::from_str(&lines[1]).unwrap();
    assert_eq!(second["message"], "12");
}

#[test]
fn node_warnings_are_rate_limited_but_debug_lines_are_not() {
    let flood = || (0..1000).for_each(|_| tracing::warn!("again"));
    let node = || LogContext::of(NodeId(1));
    let lines = written(LogFormat::Text, node(), flood);
    assert!((BURST as usize..500).contains(&lines.len()), "{}", lines.len());
    let debug = || (0..1000).for_each(|_| tracing::debug!("again"));
    assert_eq!(written(LogFormat::Text, node(), debug).len(), 1000);
    assert_eq!(written(LogFormat::Text, LogContext::nowhere(), flood).len(), 1000);
}
