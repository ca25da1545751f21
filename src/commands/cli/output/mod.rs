//! Output of commands.
//!
//! Results go to standard output. Progress, hints and errors go to standard error, so that a pipe
//! carries only results. `-o json` prints one JSON document per command with `"schema_version": 1`
//! (`logs -f`, `watch` and `export` print one per line). Its fields are documented in
//! `schema/json.md`; fields are added but not removed. `-o name` prints bare names, one per
//! line, for shells.
//! A terminal gets every line broken between its words, unless that is printed [verbatim].
//! Colours appear only on a terminal and follow `NO_COLOR` and `CLICOLOR_FORCE`.

mod pager;
mod table;
pub mod wrap;

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressBarIter, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::failure::Failure;
use kvraft_text::advice::Advice;
use kvraft_types::NodeId;
pub use pager::page;
pub use table::{Table, columns_to_drop};

/// Version of the JSON documents. It increases when a field is removed or changes its meaning.
pub const SCHEMA_VERSION: u32 = 1;

/// Indent of the continued lines of a paragraph. It is deeper than that of a list's items.
const PARAGRAPH_INDENT: usize = 4;

/// Output format of a result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Text for people.
    #[default]
    Table,
    /// JSON, with the stable fields that `kvctl help json` lists.
    Json,
    /// Bare names, one per line, for shells.
    Name,
}

/// JSON document that starts with its schema version.
#[derive(Serialize)]
struct Document<'a, T> {
    schema_version: u32,
    #[serde(flatten)]
    content: &'a T,
}

/// Prints `content` (a struct or a map) as an indented JSON document.
pub fn json<T: Serialize>(content: &T) -> Result<(), Failure> {
    let document = Document { schema_version: SCHEMA_VERSION, content };
    let mut text = serde_json::to_string_pretty(&document)
        .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
    text.push('\n');
    write(text.as_bytes())
}

/// Prints `content` as a JSON document on one line.
pub fn json_line<T: Serialize>(content: &T) -> Result<(), Failure> {
    let mut text = json_text(content)?;
    text.push('\n');
    write(text.as_bytes())
}

/// Returns `content` as a JSON document without a trailing newline.
pub fn json_text<T: Serialize>(content: &T) -> Result<String, Failure> {
    let document = Document { schema_version: SCHEMA_VERSION, content };
    serde_json::to_string(&document)
        .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))
}

fn needs_escape(c: char) -> bool {
    kvraft_text::is_terminal_control(c) && !matches!(c, '\n' | '\t')
}

/// Escapes the control characters with which text from a file or a node could steer a terminal.
pub fn escaped(text: impl AsRef<str>) -> String {
    let mut shown = String::new();
    for c in text.as_ref().chars() {
        match needs_escape(c) {
            true => shown.extend(c.escape_debug()),
            false => shown.push(c),
        }
    }
    shown
}

/// Prints text that a user may copy or a program may read, such as a key or a part of a file.
pub fn verbatim(text: impl AsRef<str>) -> Result<(), Failure> {
    styled_line(escaped(text))
}

/// Returns the columns and rows of the terminal, or `None` if the output goes elsewhere.
pub fn terminal_size() -> Option<(u16, u16)> {
    size_of_terminal(io::stdout())
}

fn size_of_terminal(stream: impl AsFd) -> Option<(u16, u16)> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    // A serial line reports no size.
    (size.ws_col > 0).then_some((size.ws_col, size.ws_row))
}

fn terminal_width() -> Option<u16> {
    terminal_size().map(|(columns, _)| columns)
}

/// Prints prose, which a terminal gets broken between its words.
pub fn line(text: impl AsRef<str>) -> Result<(), Failure> {
    styled_line(paragraph(text))
}

/// Returns what [`line()`] prints.
pub fn paragraph(text: impl AsRef<str>) -> String {
    wrapped(&escaped(text), PARAGRAPH_INDENT)
}

/// Breaks `text` for a terminal, and indents the continued lines.
pub fn wrapped(text: &str, indent: usize) -> String {
    wrapped_for(io::stdout(), text, indent)
}

fn wrapped_for(stream: impl AsFd, text: &str, indent: usize) -> String {
    let Some((width, _)) = size_of_terminal(stream) else { return text.to_owned() };
    wrap::lines(text, width.into(), indent)
}

/// Prints a line with colours, if the terminal supports them. Its other text must be [`escaped`].
pub fn styled_line(text: impl AsRef<str>) -> Result<(), Failure> {
    let mut out = anstream::stdout().lock();
    writeln!(out, "{}", text.as_ref()).and_then(|()| out.flush()).map_err(|e| Failure::output(&e))
}

/// Prints bytes: unchanged for a file or a pipe, and without control characters for a terminal.
pub fn write(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = match out.is_terminal() {
        true => out.write_all(for_terminal(bytes).as_bytes()),
        false => out.write_all(bytes),
    };
    written.and_then(|()| out.flush()).map_err(|e| Failure::output(&e))
}

/// Escapes control characters as JSON does, so that a JSON document keeps its meaning.
fn for_terminal(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match needs_escape(c) {
                true => shown.push_str(&format!("\\u{:04x}", u32::from(c))),
                false => shown.push(c),
            }
        }
        shown.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    shown
}

/// Prints a message that is not an error to standard error.
pub fn note(text: impl AsRef<str>) {
    to_standard_error(&escaped(text), PARAGRAPH_INDENT);
}

fn to_standard_error(text: &str, indent: usize) {
    error_line(&wrapped_for(io::stderr(), text, indent));
}

/// Ignores a failure, because a command must still clean up after its terminal has closed.
fn error_line(text: &str) {
    let _ = PROGRESS_LINES.suspend(|| writeln!(anstream::stderr(), "{text}"));
}

/// Prints the command of another program that has run, to standard error.
pub fn command(line: &str) {
    note(format!("$ {line}"));
}

/// Prints a warning to standard error.
pub fn warn(text: impl AsRef<str>) {
    let yellow = anstyle::Style::new().bold().fg_color(Some(anstyle::AnsiColor::Yellow.into()));
    to_standard_error(&format!("{yellow}warning:{yellow:#} {}", escaped(text)), "warning: ".len());
}

/// Prints a next step to standard error.
pub fn hint(advice: impl Into<Advice>) {
    let text = advice.into().to_string();
    let cyan = anstyle::Style::new().bold().fg_color(Some(anstyle::AnsiColor::Cyan.into()));
    to_standard_error(&format!("{cyan}next:{cyan:#} {}", escaped(text)), "next: ".len());
}

/// Delay before a progress line appears. Shorter operations show none.
const PROGRESS_DELAY: Duration = Duration::from_millis(500);
/// Interval between updates of a progress line.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// All progress lines. Two that drew themselves would each leave a copy of the other behind.
static PROGRESS_LINES: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Progress message of a command that needs a leader during an election.
pub const WAITING_FOR_LEADER: &str = "waiting for a leader";

/// Animated progress line on standard error. It appears after half a second, only on a terminal,
/// and disappears when dropped.
pub struct Progress {
    bar: ProgressBar,
    /// Shows the bar after the initial delay and animates it.
    task: JoinHandle<()>,
}

impl Progress {
    /// Creates a progress line for work of unknown length.
    pub fn spinner(what: impl Into<String>) -> Progress {
        let progress = Progress::new(None, "{spinner} {msg} ({elapsed})");
        progress.message(what);
        progress
    }

    /// Creates a progress bar for a number of bytes, which may be unknown.
    pub fn bytes(what: impl Into<String>, total: Option<u64>) -> Progress {
        let template = match total {
            Some(_) => "{prefix} {bar:30} {bytes}/{total_bytes} {msg} (eta {eta})",
            None => "{spinner} {prefix} {bytes} {msg} ({elapsed})",
        };
        let progress = Progress::new(total, template);
        progress.bar.set_prefix(escaped(what.into()));
        progress
    }

    /// Creates a progress bar for a number of items.
    pub fn count(what: impl Into<String>, total: u64) -> Progress {
        let template = "{prefix} {bar:30} {pos}/{len} {msg} (eta {eta})";
        let progress = Progress::new(Some(total), template);
        progress.bar.set_prefix(escaped(what.into()));
        progress
    }

    fn new(total: Option<u64>, template: &str) -> Progress {
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::hidden());
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        let shown = bar.clone();
        let task = tokio::task::spawn_local(async move {
            sleep(PROGRESS_DELAY).await;
            let shown = PROGRESS_LINES.add(shown);
            loop {
                shown.tick();
                sleep(TICK_INTERVAL).await;
            }
        });
        Progress { bar, task }
    }

    pub fn message(&self, text: impl Into<String>) {
        self.bar.set_message(escaped(text.into()));
    }

    /// Returns a reader that advances the bar by the bytes that it reads.
    pub fn track<R: io::Read>(&self, input: R) -> ProgressBarIter<R> {
        self.bar.wrap_read(input)
    }

    pub fn position(&self, position: u64) {
        self.bar.set_position(position);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.task.abort();
        self.bar.finish_and_clear();
        PROGRESS_LINES.remove(&self.bar);
    }
}

/// Formats node IDs as `1, 2, 3`, or as `none`.
pub fn format_ids(ids: &[NodeId]) -> String {
    match ids {
        [] => "none".to_owned(),
        ids => ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", "),
    }
}

/// Suppresses the panic messages of threads with this name, whose panics are reported as findings.
pub fn quiet_panics(thread: &'static str) {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if std::thread::current().name() != Some(thread) {
            previous_hook(info);
        }
    }));
}

/// Formats a number of nodes, such as "1 node" or "3 nodes".
pub fn nodes(count: impl std::fmt::Display) -> String {
    match count.to_string().as_str() {
        "1" => "1 node".to_owned(),
        count => format!("{count} nodes"),
    }
}

/// Prints the message and the hints of a failure to standard error.
pub fn failure(failure: &Failure) {
    if failure.quiet {
        return;
    }
    use anstyle::{AnsiColor, Style};
    let red = Style::new().bold().fg_color(Some(AnsiColor::Red.into()));
    let message = format!("{red}error:{red:#} {}", escaped(&failure.message));
    // A mark that points at a column of the line above it must stay below that.
    let excerpt = message.find('\n').filter(|at| message[*at..].contains('^'));
    let (prose, rest) = message.split_at(excerpt.unwrap_or(message.len()));
    error_line(&(wrapped_for(io::stderr(), prose, "error: ".len()) + rest));
    failure.log.lines().for_each(|line| note(format!("       | {line}")));
    failure.hints.iter().cloned().for_each(hint);
}
