//! The file of a script: commands, and the comments that explain them.

use std::collections::BTreeSet;
use std::{fmt, mem};

use serde::Serialize;

use crate::stepper::command::Line;
use crate::stepper::comparison::Comparison;
use crate::stepper::frame::Frame;
use crate::stepper::interpreter::Interpreter;

/// Beginning of the paragraph of a conclusion that is the lesson's exercise.
const EXERCISE: &str = "Try it:";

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
    /// The one among them that stays on the page while the student does it.
    pub exercise: Option<String>,
    /// Present if the script solves its challenge.
    pub comparison: Option<Comparison>,
    /// First line that breaks a property without `expect-break`.
    pub unexpected_violation: Option<usize>,
}

#[derive(Debug, Serialize)]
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
        let mut script = Script::default();
        let mut comment = Vec::new();
        for (text, number) in text.lines().map(str::trim).zip(1..) {
            match text.strip_prefix('#').map(str::trim) {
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

    #[cfg(test)]
    pub(crate) fn commands(&self) -> impl Iterator<Item = &'a str> {
        self.lines.iter().map(|line| line.text)
    }

    /// Runs the script. `name` serves as the title if the script has none.
    pub fn run(self, name: &str) -> Result<Run, ScriptError> {
        let mut run = Run { title: self.title.unwrap_or(name).to_owned(), ..Run::default() };
        let (mut interpreter, mut pending_note) = (Interpreter::default(), Vec::new());
        let mut solved_at = None;
        let mut hidden = BTreeSet::new();
        let mut was_hidden = BTreeSet::new();
        for CommandLine { number: line, text, note } in self.lines {
            let at_line = |why| ScriptError { line, why };
            pending_note.extend(note);
            let mut outcome = match Line::parse(text) {
                Ok(Line::Hide(parts)) => {
                    hidden.extend(parts);
                    continue;
                }
                Ok(Line::Reveal(parts)) => {
                    hidden = &hidden - &parts;
                    continue;
                }
                _ => interpreter.execute(text).map_err(at_line)?,
            };
            if let Some(first) = outcome.frames.first_mut() {
                first.note = mem::take(&mut pending_note);
                first.hidden = (hidden != was_hidden).then(|| hidden.clone());
                was_hidden.clone_from(&hidden);
            }
            if outcome.has_unexpected_violation {
                run.unexpected_violation.get_or_insert(line);
            }
            if interpreter.is_solved_by(&outcome.frames) {
                solved_at = Some(line);
            }
            run.frames.extend(outcome.frames);
        }
        let Some(last) = run.frames.last_mut() else {
            let why = "the script has no commands; begin with `cluster 3`".to_owned();
            return Err(ScriptError { line: 1, why });
        };
        // After the last step, a change appears together with the conclusion.
        if hidden != was_hidden {
            last.hidden = Some(hidden);
        }
        if let Some(line) = solved_at {
            let comparison = Comparison::of(run.frames.iter().map(|frame| &frame.command));
            run.comparison = Some(comparison.map_err(|why| ScriptError { line, why })?);
        }
        let conclusion = [pending_note, self.conclusion].concat();
        let exercise = conclusion.iter().find(|it| it.starts_with(EXERCISE)).cloned();
        Ok(Run { conclusion, exercise, ..run })
    }
}

fn paragraphs(lines: &[&str]) -> Vec<String> {
    let paragraphs = lines.split(|line| line.is_empty()).filter(|lines| !lines.is_empty());
    paragraphs.map(|lines| lines.join(" ")).collect()
}
