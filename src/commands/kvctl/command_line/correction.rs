//! Correction of an invalid command line, one step at a time.
//!
//! A wrong tip is worse than none. So the corrected line is parsed like any other, and it is
//! offered only if that succeeds, or if merely an argument is missing.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, FromArgMatches};

use super::Parsed;
use super::line::Line;
use super::synonyms::{SHORT_FORMS, SYNONYMS, Synonym, Treatment};
use super::{pattern, similar};
use crate::Arguments;

/// Maximum number of corrections to one line.
const MAX_STEPS: usize = 8;

/// Confidence in a correction. A line has that of its least certain step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Confidence {
    /// A word looks like one of ours.
    Spelling,
    /// A word has a known meaning.
    Meaning,
    /// The words mean the same as ours.
    Harmless,
}

pub struct Corrector {
    root: Command,
    /// Names of the clusters that exist.
    clusters: Vec<String>,
}

impl Corrector {
    pub fn new(mut root: Command, clusters: Vec<String>) -> Corrector {
        // Subcommands get the global options only then.
        root.build();
        Corrector { root, clusters }
    }

    pub fn correct(mut self, words: &[OsString]) -> Parsed {
        let mut line = Line::new(words);
        // The last error that is about the user's own words.
        let mut own_error = match try_parse(&mut self.root, words) {
            Ok(arguments) => return Parsed::Run(Box::new(arguments)),
            Err(error) if !error.use_stderr() => return Parsed::Message(error),
            Err(error) => error,
        };
        let mut later_error: Option<clap::Error> = None;
        let mut confidence = Confidence::Harmless;
        for _ in 0..MAX_STEPS {
            let error = later_error.as_ref().unwrap_or(&own_error);
            let Some((corrected, step_confidence)) = self.step(&line, error) else { break };
            line = corrected;
            confidence = confidence.min(step_confidence);
            let is_harmless = confidence == Confidence::Harmless;
            match try_parse(&mut self.root, &line.arguments()) {
                Ok(arguments) if is_harmless => return Parsed::Run(Box::new(arguments)),
                Ok(_) => {
                    return Parsed::Mistake { error: own_error, meant: line.to_string() };
                }
                Err(help) if !help.use_stderr() && confidence > Confidence::Spelling => {
                    return Parsed::Message(help);
                }
                Err(error) if is_harmless && is_about(&error, words) => {
                    own_error = error;
                    later_error = None;
                }
                Err(error) => later_error = Some(error),
            }
        }
        // A user who has found the command learns more from clap's error.
        let is_command_unknown = own_error.kind() == ErrorKind::InvalidSubcommand;
        let later_error = later_error.filter(|_| is_command_unknown);
        match later_error.and_then(|error| self.nearest(&line, &error, confidence)) {
            Some(meant) => Parsed::Mistake { error: own_error, meant },
            None => Parsed::Message(own_error),
        }
    }

    /// Returns the line after the first correction that applies.
    fn step(&self, line: &Line, error: &clap::Error) -> Option<(Line, Confidence)> {
        let unknown = unknown_word(error);
        let line = match unknown {
            Some(option) if option.starts_with('-') => line.with_separate_value(option),
            _ => line.clone(),
        };
        let (words, confidence) = expand_short_form(&line.words)
            .map(|words| (words, Confidence::Harmless))
            .or_else(|| self.replace_synonym(&line.words))
            .or_else(|| {
                let words = similar::with_right_parent(&self.root, &line.words)?;
                Some((words, Confidence::Meaning))
            })
            .or_else(|| {
                let words = similar::with_right_spelling(&self.root, &line.words, unknown?)?;
                Some((words, Confidence::Spelling))
            })?;
        Some((line.with_words(&words), confidence))
    }

    fn replace_synonym(&self, words: &[OsString]) -> Option<(Vec<OsString>, Confidence)> {
        SYNONYMS.iter().find_map(|Synonym(treatment, from, to)| {
            let confidence = match treatment {
                Treatment::Accept => Confidence::Harmless,
                Treatment::Suggest => Confidence::Meaning,
                Treatment::Mention => return None,
            };
            Some((pattern::replace(from, to, words, &self.clusters)?, confidence))
        })
    }

    /// Returns what to suggest for a corrected line that is still invalid.
    fn nearest(&self, line: &Line, error: &clap::Error, confidence: Confidence) -> Option<String> {
        if let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg)
            && error.kind() == ErrorKind::MissingRequiredArgument
        {
            return Some(format!("{line} {}", missing.join(" ")));
        }
        let (_, depth) = similar::named_command(&self.root, &line.words);
        if depth == 0 || confidence == Confidence::Spelling {
            return None;
        }
        let help = [&line.words[..depth], &["--help".into()]].concat();
        Some(Line::new(&help).to_string())
    }
}

/// Parses the arguments that follow the name of the program.
pub fn try_parse(root: &mut Command, words: &[OsString]) -> Result<Arguments, clap::Error> {
    let program = OsString::from("kvctl");
    let mut matches = root.try_get_matches_from_mut(std::iter::once(&program).chain(words))?;
    Arguments::from_arg_matches_mut(&mut matches).map_err(|error| error.format(root))
}

/// Returns the command that a valid line stands for in another tool.
pub fn other_meaning(line: &Line) -> Option<Line> {
    let mut rows =
        SYNONYMS.iter().filter(|Synonym(treatment, ..)| *treatment == Treatment::Mention);
    let words =
        rows.find_map(|Synonym(_, from, to)| pattern::replace(from, to, &line.words, &[]))?;
    Some(line.with_words(&words))
}

fn expand_short_form(words: &[OsString]) -> Option<Vec<OsString>> {
    let first = words.first()?;
    let [parent, _] = SHORT_FORMS.into_iter().find(|[_, name]| first == name)?;
    Some([&[parent.into()], words].concat())
}

/// Returns the subcommand or option that clap does not know.
fn unknown_word(error: &clap::Error) -> Option<&str> {
    let context = match error.kind() {
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        _ => return None,
    };
    match error.get(context)? {
        ContextValue::String(word) => Some(word),
        _ => None,
    }
}

/// Returns false if the error names a word that a correction has added to `words`.
fn is_about(error: &clap::Error, words: &[OsString]) -> bool {
    unknown_word(error)
        .is_none_or(|unknown| words.iter().any(|word| word.to_string_lossy().starts_with(unknown)))
}
