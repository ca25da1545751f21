//! Parser for the text of a step, which resembles a command line: a verb, its objects and options.
//!
//! ```text
//! line   = verb { word } { "--" option [ value ] }         delay 100ms --jitter 20ms --links 1-2
//! ```

use super::diagnostic::Diagnostic;
use super::spanned::SpannedText;
pub use crate::{Mentions, SelectorParser};

/// Text of a step that is being parsed.
#[derive(Clone, Debug)]
pub struct CommandLine<'t> {
    /// Remaining words that are not part of an option.
    pub words: Vec<SpannedText<'t>>,
    options: Vec<(SpannedText<'t>, Option<SpannedText<'t>>)>,
    /// Options that the parser has looked for.
    known: Vec<&'static str>,
    text: SpannedText<'t>,
}

impl<'t> CommandLine<'t> {
    pub fn new(text: SpannedText<'t>) -> CommandLine<'t> {
        let mut words = Vec::new();
        let mut options: Vec<(SpannedText<'t>, Option<SpannedText<'t>>)> = Vec::new();
        for word in text.split() {
            match options.last_mut() {
                _ if word.text.starts_with("--") => options.push((word, None)),
                None => words.push(word),
                Some((_, value @ None)) => *value = Some(word),
                Some(_) => words.push(word),
            }
        }
        let options = options.into_iter().map(|(name, value)| match name.text.split_once('=') {
            Some((key, after)) if value.is_none() => {
                let at = name.at + key.len() + 1;
                (SpannedText { text: key, at: name.at }, Some(SpannedText { text: after, at }))
            }
            _ => (name, value),
        });
        CommandLine { words, options: options.collect(), known: Vec::new(), text }
    }

    /// Returns the next word.
    pub fn next_word(&mut self) -> Option<SpannedText<'t>> {
        (!self.words.is_empty()).then(|| self.words.remove(0))
    }

    /// Returns the next word, or an error if there is none.
    pub fn expect(&mut self, what: &str) -> Result<SpannedText<'t>, Diagnostic> {
        let end = self.text.span().end;
        self.next_word().ok_or_else(|| Diagnostic::new(end..end, format!("{what} is missing here")))
    }

    /// Returns all remaining words as one, including the text between them.
    pub fn rest(&mut self, what: &str) -> Result<SpannedText<'t>, Diagnostic> {
        let first = self.expect(what)?;
        let last = self.words.pop().unwrap_or(first);
        self.words.clear();
        let from = first.at - self.text.at;
        let text = &self.text.text[from..last.span().end - self.text.at];
        Ok(SpannedText { text, at: first.at })
    }

    /// Returns the value of an option, if the option is present.
    pub fn option(&mut self, name: &'static str) -> Result<Option<SpannedText<'t>>, Diagnostic> {
        self.known.push(name);
        let Some(index) = self.options.iter().position(|(word, _)| word.text == name) else {
            return Ok(None);
        };
        match self.options.remove(index) {
            (_, Some(value)) => Ok(Some(value)),
            (word, None) => Err(word.error(format!("`{name}` needs a value"))),
        }
    }

    /// Returns the value of a required option.
    pub fn required_option(
        &mut self,
        name: &'static str,
        what: &str,
    ) -> Result<SpannedText<'t>, Diagnostic> {
        let end = self.text.span().end;
        let missing = || Diagnostic::new(end..end, format!("{what} is missing here"));
        self.option(name)?.ok_or_else(missing)
    }

    /// Returns the verb that follows a noun.
    pub fn subcommand(
        &mut self,
        noun: &str,
        verbs: &[&str],
    ) -> Result<SpannedText<'t>, Diagnostic> {
        let verb = self.expect(&format!("the action after `{noun}`"))?;
        if verbs.contains(&verb.text) {
            return Ok(verb);
        }
        let error = verb.error(format!("`{noun} {}` is not a valid action", verb.text));
        let help = format!("expected one of: {noun} {}", verbs.join(&format!(", {noun} ")));
        Err(error.help(help))
    }

    /// Returns true if an option without a value is present.
    pub fn flag(&mut self, name: &'static str) -> bool {
        self.known.push(name);
        let index = self.options.iter().position(|(word, _)| word.text == name);
        let Some(index) = index else { return false };
        // The word after a flag is not its value.
        let (_, after) = self.options.remove(index);
        self.words.extend(after);
        true
    }

    /// Checks that nothing is left to parse.
    pub fn finish(self) -> Result<(), Diagnostic> {
        if let Some((option, _)) = self.options.first() {
            let error = option.error(format!("unknown option `{}`", option.text));
            return Err(match option.text {
                "--for" | "--flap" => {
                    let key = option.text.trim_start_matches('-');
                    error.help(format!("it is a key of the step: {key} = \"…\""))
                }
                "--by" | "--yes" => error.help("a scenario sets this itself; leave it out"),
                _ if self.known.is_empty() => error.help("this action has no options"),
                text => {
                    let guess = error.near(text, self.known.iter().copied());
                    let all = format!("its options are {}", self.known.join(", "));
                    Diagnostic { help: guess.help.clone().or(Some(all)), ..guess }
                }
            });
        }
        match self.words.first() {
            Some(word) => Err(word.error(format!("unexpected `{}`", word.text))),
            None => Ok(()),
        }
    }
}
