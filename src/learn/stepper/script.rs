//! The file of a script: commands, and the comments that explain them.
//!
//! A golden script has its expected output between `---` and the next empty line. That is skipped.

use std::{fmt, mem};

use serde::Serialize;

use crate::comparison::Comparison;
use crate::frame::Frame;
use crate::interpreter::Interpreter;

#[derive(Default)]
pub struct Script<'a> {
    /// Text of the comment `# Title: …`.
    pub title: Option<&'a str>,
    lines: Vec<CommandLine<'a>>,
    conclusion: Vec<String>,
}

struct CommandLine<'a> {
    number: usize,
    text: &'a str,
    note: Vec<String>,
}

/// All steps of a script.
#[derive(Debug, Default, Serialize)]
pub struct Run {
    pub title: String,
    pub frames: Vec<Frame>,
    /// Paragraphs of the comment after the last step.
    pub conclusion: Vec<String>,
    /// Present if the script solves its challenge.
    pub comparison: Option<Comparison>,
    /// First line that breaks a property without `expect-break`.
    pub unexpected_violation: Option<usize>,
}

#[derive(Debug)]
pub struct ScriptError {
    pub line: usize,
    pub why: String,
}

impl fmt::Display for ScriptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.why)
    }
}

impl<'a> Script<'a> {
    pub fn parse(text: &'a str) -> Script<'a> {
        let (mut script, mut comment, mut is_output) = (Script::default(), Vec::new(), false);
        for (text, number) in text.lines().map(str::trim).zip(1..) {
            is_output = text == "---" || is_output && !text.is_empty();
            match text.strip_prefix('#').map(str::trim) {
                _ if is_output => {}
                Some(words) => match words.strip_prefix("Title:") {
                    Some(title) if script.title.is_none() => script.title = Some(title.trim()),
                    _ => comment.push(words),
                },
                None if text.is_empty() => comment.push(""),
                None => {
                    let note = paragraphs(&mem::take(&mut comment));
                    script.lines.push(CommandLine { number, text, note });
                }
            }
        }
        Script { conclusion: paragraphs(&comment), ..script }
    }

    /// Returns the first paragraph, in which a lesson asks its question.
    pub fn question(&self) -> &str {
        self.lines.first().and_then(|line| line.note.first()).map_or("", String::as_str)
    }

    /// Runs the script. `name` serves as the title if the script has none.
    pub fn run(self, name: &str) -> Result<Run, ScriptError> {
        let mut run = Run { title: self.title.unwrap_or(name).to_owned(), ..Run::default() };
        let (mut interpreter, mut pending_note) = (Interpreter::default(), Vec::new());
        let mut solved_at = None;
        for CommandLine { number: line, text, note } in self.lines {
            let mut outcome = interpreter.execute(text).map_err(|why| ScriptError { line, why })?;
            pending_note.extend(note);
            if let Some(first) = outcome.frames.first_mut() {
                first.note = mem::take(&mut pending_note);
            }
            if outcome.has_unexpected_violation {
                run.unexpected_violation.get_or_insert(line);
            }
            if interpreter.is_solved_by(&outcome.frames) {
                solved_at = Some(line);
            }
            run.frames.extend(outcome.frames);
        }
        if run.frames.is_empty() {
            let why = "the script has no commands; begin with `cluster 3`".to_owned();
            return Err(ScriptError { line: 1, why });
        }
        if let Some(line) = solved_at {
            let comparison = Comparison::of(run.frames.iter().map(|frame| &frame.command));
            run.comparison = Some(comparison.map_err(|why| ScriptError { line, why })?);
        }
        Ok(Run { conclusion: [pending_note, self.conclusion].concat(), ..run })
    }
}

fn paragraphs(lines: &[&str]) -> Vec<String> {
    let paragraphs = lines.split(|line| line.is_empty()).filter(|lines| !lines.is_empty());
    paragraphs.map(|lines| lines.join(" ")).collect()
}
