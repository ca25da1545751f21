//! Reader for a table of the file, which converts the value of each key. It records an error and
//! continues, so that all errors are reported at once.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::diagnostic::Diagnostic;
use super::spanned::SpannedText;
use kvraft_text::units;

/// Table, with the errors found so far.
pub struct TableReader<'a, 't> {
    /// Text of the whole file.
    file: &'t str,
    /// Kind of table, for messages.
    what: &'static str,
    table: &'a DeTable<'t>,
    at: Range<usize>,
    known: Vec<&'static str>,
    errors: &'a mut Vec<Diagnostic>,
}

/// String in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TomlString {
    pub text: String,
    /// Start of the text between the quotes. If `plain` is true, every byte there belongs to the
    /// string.
    at: usize,
    /// Range of the whole string, with its quotes.
    whole: Range<usize>,
    plain: bool,
}

impl TomlString {
    fn new(file: &str, text: &str, whole: Range<usize>) -> TomlString {
        let raw = file.get(whole.clone()).unwrap_or_default();
        let plain = raw.len() == text.len() + 2 && raw.get(1..raw.len() - 1) == Some(text);
        TomlString { text: text.to_owned(), at: whole.start + 1, whole, plain }
    }

    /// Returns the text as a word, whose parts know their positions.
    pub fn word(&self) -> SpannedText<'_> {
        SpannedText { text: &self.text, at: self.at }
    }

    /// Returns the range of the whole string, with its quotes.
    pub fn span(&self) -> Range<usize> {
        self.whole.clone()
    }

    /// Adapts an error in the string. If escapes shift the positions of words, the error refers to
    /// the whole string.
    pub fn locate_error(&self, error: Diagnostic) -> Diagnostic {
        if self.plain { error } else { Diagnostic { at: self.span(), ..error } }
    }
}

/// Description of a valid time.
const TIME: &str = "a duration, as in \"5s\"";

/// Value with its position in the file.
pub type WithSpan<T> = (T, Range<usize>);

impl<'a, 't> TableReader<'a, 't> {
    /// Creates a reader for the table at `at`. `what` is the kind of table.
    pub fn new(
        file: &'t str,
        what: &'static str,
        table: &'a DeTable<'t>,
        at: Range<usize>,
        errors: &'a mut Vec<Diagnostic>,
    ) -> TableReader<'a, 't> {
        TableReader { file, what, table, at, known: Vec::new(), errors }
    }

    fn value(&mut self, key: &'static str) -> Option<&'a Spanned<DeValue<'t>>> {
        self.known.push(key);
        self.table.get(key)
    }

    /// Records an error for a value of the wrong type.
    fn type_error<T>(
        &mut self,
        key: &str,
        value: &Spanned<DeValue<'t>>,
        expected: &str,
    ) -> Option<T> {
        let is = value.get_ref().type_str();
        let what = format!("`{key}` must be {expected}, not {}", with_article(is));
        self.errors.push(Diagnostic::new(value.span(), what));
        None
    }

    /// Records that a required key is missing.
    pub fn missing(&mut self, key: &str, example: &str) {
        let what = format!("this {} has no `{key}`", self.what);
        let error = Diagnostic::new(self.at.clone(), what);
        self.errors.push(error.help(format!("write, for example, `{example}`")));
    }

    /// Reads a string.
    pub fn text(&mut self, key: &'static str) -> Option<TomlString> {
        self.text_like(key, "a string")
    }

    fn text_like(&mut self, key: &'static str, expected: &str) -> Option<TomlString> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::String(text) => Some(TomlString::new(self.file, text, value.span())),
            _ => self.type_error(key, value, expected),
        }
    }

    /// Reads a string that `parse` accepts.
    pub fn parsed<T>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<WithSpan<T>> {
        let text = self.text_like(key, expected)?;
        match parse(&text.text) {
            Ok(value) => Some((value, text.span())),
            Err(what) => {
                self.errors.push(Diagnostic::new(text.span(), format!("`{key}`: {what}")));
                None
            }
        }
    }

    /// Reads a duration above zero.
    pub fn time(&mut self, key: &'static str) -> Option<WithSpan<Duration>> {
        self.parsed(key, TIME, units::parse_positive_duration)
    }

    /// Reads a duration that may be zero.
    pub fn any_time(&mut self, key: &'static str) -> Option<WithSpan<Duration>> {
        self.parsed(key, TIME, units::parse_duration)
    }

    /// Reads a fraction.
    pub fn share(&mut self, key: &'static str) -> Option<WithSpan<f64>> {
        self.parsed(key, "a share, as in \"5%\"", units::parse_fraction)
    }

    /// Reads a whole number.
    pub fn number(
        &mut self,
        key: &'static str,
        range: RangeInclusive<u64>,
    ) -> Option<WithSpan<u64>> {
        let value = self.value(key)?;
        let least = *range.start();
        let most = *range.end();
        let DeValue::Integer(integer) = value.get_ref() else {
            return self.type_error(key, value, "a whole number");
        };
        let number = u64::from_str_radix(integer.as_str(), integer.radix()).ok();
        match number.filter(|number| range.contains(number)) {
            Some(number) => Some((number, value.span())),
            None => {
                let to = if most == u64::MAX { String::new() } else { format!(" to {most}") };
                let what = format!("`{key}` must be a whole number from {least}{to}");
                self.errors.push(Diagnostic::new(value.span(), what));
                None
            }
        }
    }

    /// Reads a Boolean.
    pub fn boolean(&mut self, key: &'static str) -> Option<bool> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Boolean(switch) => Some(*switch),
            _ => self.type_error(key, value, "true or false"),
        }
    }

    /// Reads a list of strings, or a single string.
    pub fn texts(&mut self, key: &'static str) -> Vec<TomlString> {
        let Some(value) = self.value(key) else { return Vec::new() };
        let one = std::slice::from_ref(value);
        let list: &[Spanned<DeValue<'t>>] = match value.get_ref() {
            DeValue::Array(list) => list,
            _ => one,
        };
        let mut texts = Vec::new();
        for value in list {
            match value.get_ref() {
                DeValue::String(text) => texts.push(TomlString::new(self.file, text, value.span())),
                _ => {
                    self.type_error::<()>(key, value, "a string or a list of strings");
                }
            }
        }
        texts
    }

    /// Reads a table.
    pub fn table(&mut self, key: &'static str) -> Option<WithSpan<&'a DeTable<'t>>> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Table(table) => Some((table, value.span())),
            _ => self.type_error(key, value, &format!("a table, `[{key}]`")),
        }
    }

    /// Reads a list of tables.
    pub fn tables(&mut self, key: &'static str) -> Vec<WithSpan<&'a DeTable<'t>>> {
        let Some(value) = self.value(key) else { return Vec::new() };
        let expected = format!("a list of tables, each under its own `[[{key}]]`");
        let DeValue::Array(list) = value.get_ref() else {
            self.type_error::<()>(key, value, &expected);
            return Vec::new();
        };
        let mut tables = Vec::new();
        for value in list.iter() {
            match value.get_ref() {
                DeValue::Table(table) => tables.push((table, value.span())),
                _ => drop::<Option<()>>(self.type_error(key, value, &expected)),
            }
        }
        tables
    }

    /// Records an error.
    pub fn report(&mut self, error: Diagnostic) {
        self.errors.push(error);
    }

    /// Records an error for each key that is unknown.
    pub fn finish(self) {
        for (key, _) in self.table {
            let word = key.get_ref().as_ref();
            if self.known.contains(&word) {
                continue;
            }
            let what = format!("`{word}` is not a key of {}", with_article(self.what));
            let error = Diagnostic::new(key.span(), what);
            let guess = error.near(word, self.known.iter().copied());
            let all = || format!("its keys are {}", self.known.join(", "));
            let help = guess.help.clone().unwrap_or_else(all);
            self.errors.push(guess.help(help));
        }
    }
}

fn with_article(noun: &str) -> String {
    let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {noun}")
}
