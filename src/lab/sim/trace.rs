//! Event trace of a run: one line for each notable event.

use std::fmt::Write;

use kvraft_types::Instant;

/// Lines of the trace, if a trace is wanted.
#[derive(Debug, Default)]
pub struct Trace {
    enabled: bool,
    lines: Vec<String>,
    /// Time of each line's event.
    times: Vec<Instant>,
}

/// Maximum number of lines, more than anyone would read.
const MAX_LINES: usize = 200_000;

impl Trace {
    /// Creates a trace, which records lines only if `enabled` is true.
    pub fn new(enabled: bool) -> Trace {
        Trace { enabled, ..Trace::default() }
    }

    /// Adds an event with its time, if the trace is wanted.
    pub fn record(&mut self, now: Instant, describe: impl FnOnce() -> String) {
        if self.enabled && self.lines.len() < MAX_LINES {
            let mut line = String::new();
            let _ = write!(line, "{:>10.3} ms  {}", now.0.as_secs_f64() * 1e3, describe());
            self.times.push(now);
            self.lines.push(line);
        }
    }

    /// Adds a line that belongs to the latest event.
    pub fn add(&mut self, line: String) {
        if self.enabled && self.lines.len() < MAX_LINES {
            self.times.push(self.times.last().copied().unwrap_or_default());
            self.lines.push(line);
        }
    }

    /// Returns true if the last line starts with `begin`.
    pub fn ends_with(&self, begin: &str) -> bool {
        self.lines.last().is_some_and(|line| line.starts_with(begin))
    }

    /// Returns true if the trace is wanted.
    pub fn is_wanted(&self) -> bool {
        self.enabled
    }

    /// Returns all lines, and the time of each.
    pub fn into_parts(self) -> (Vec<String>, Vec<Instant>) {
        (self.lines, self.times)
    }
}
