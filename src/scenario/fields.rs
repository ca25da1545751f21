//! Reader for a table of the file, which converts the value of each key. It records an error and
//! continues, so that all errors are reported at once.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::mistake::Mistake;
use super::words::Word;
use crate::units;

/// Table, with the errors found so far.
pub struct Fields<'a, 't> {
    /// Text of the whole file.
    file: &'t str,
    /// Kind of table, for messages.
    what: &'static str,
    table: &'a DeTable<'t>,
    at: Range<usize>,
    known: Vec<&'static str>,
    mistakes: &'a mut Vec<Mistake>,
}

/// String in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    pub text: String,
    /// Start of the text between the quotes. If `plain` is true, every byte there belongs to the
    /// string.
    at: usize,
    /// Range of the whole string, with its quotes.
    whole: Range<usize>,
    plain: bool,
}

impl Text {
    fn new(file: &str, text: &str, whole: Range<usize>) -> Text {
        let raw = file.get(whole.clone()).unwrap_or_default();
        let plain = raw.len() == text.len() + 2 && raw.get(1..raw.len() - 1) == Some(text);
        Text { text: text.to_owned(), at: whole.start + 1, whole, plain }
    }

    /// Returns the text as a word, whose parts know their positions.
    pub fn word(&self) -> Word<'_> {
        Word { text: &self.text, at: self.at }
    }

    /// Returns the range of the whole string, with its quotes.
    pub fn span(&self) -> Range<usize> {
        self.whole.clone()
    }

    /// Adapts an error in the string. If escapes shift the positions of words, the error refers to
    /// the whole string.
    pub fn mistake(&self, mistake: Mistake) -> Mistake {
        if self.plain { mistake } else { Mistake { at: self.span(), ..mistake } }
    }
}

/// Description of a valid time.
const TIME: &str = "a duration, as in \"5s\"";

/// Value with its position in the file.
pub type Placed<T> = (T, Range<usize>);

impl<'a, 't> Fields<'a, 't> {
    /// Creates a reader for the table at `at`. `what` is the kind of table.
    pub fn new(
        file: &'t str,
        what: &'static str,
        table: &'a DeTable<'t>,
        at: Range<usize>,
        mistakes: &'a mut Vec<Mistake>,
    ) -> Fields<'a, 't> {
        Fields { file, what, table, at, known: Vec::new(), mistakes }
    }

    fn value(&mut self, key: &'static str) -> Option<&'a Spanned<DeValue<'t>>> {
        self.known.push(key);
        self.table.get(key)
    }

    /// Records an error for a value of the wrong type.
    fn wrong<T>(&mut self, key: &str, value: &Spanned<DeValue<'t>>, must: &str) -> Option<T> {
        let is = value.get_ref().type_str();
        let what = format!("`{key}` must be {must}, not {}", with_article(is));
        self.mistakes.push(Mistake::new(value.span(), what));
        None
    }

    /// Records that a required key is missing.
    pub fn missing(&mut self, key: &str, example: &str) {
        let what = format!("this {} has no `{key}`", self.what);
        let mistake = Mistake::new(self.at.clone(), what);
        self.mistakes.push(mistake.help(format!("write, for example, `{example}`")));
    }

    /// Reads a string.
    pub fn text(&mut self, key: &'static str) -> Option<Text> {
        self.text_like(key, "a string")
    }

    fn text_like(&mut self, key: &'static str, must: &str) -> Option<Text> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::String(text) => Some(Text::new(self.file, text, value.span())),
            _ => self.wrong(key, value, must),
        }
    }

    /// Reads a string that `parse` accepts.
    pub fn parsed<T>(
        &mut self,
        key: &'static str,
        must: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<Placed<T>> {
        let text = self.text_like(key, must)?;
        match parse(&text.text) {
            Ok(value) => Some((value, text.span())),
            Err(what) => {
                self.mistakes.push(Mistake::new(text.span(), format!("`{key}`: {what}")));
                None
            }
        }
    }

    /// Reads a duration above zero.
    pub fn time(&mut self, key: &'static str) -> Option<Placed<Duration>> {
        self.parsed(key, TIME, units::parse_positive_duration)
    }

    /// Reads a duration that may be zero.
    pub fn any_time(&mut self, key: &'static str) -> Option<Placed<Duration>> {
        self.parsed(key, TIME, units::parse_duration)
    }

    /// Reads a fraction.
    pub fn share(&mut self, key: &'static str) -> Option<Placed<f64>> {
        self.parsed(key, "a share, as in \"5%\"", units::parse_share)
    }

    /// Reads a whole number.
    pub fn number(&mut self, key: &'static str, range: RangeInclusive<u64>) -> Option<Placed<u64>> {
        let value = self.value(key)?;
        let (least, most) = (*range.start(), *range.end());
        let DeValue::Integer(integer) = value.get_ref() else {
            return self.wrong(key, value, "a whole number");
        };
        let number = u64::from_str_radix(integer.as_str(), integer.radix()).ok();
        match number.filter(|number| range.contains(number)) {
            Some(number) => Some((number, value.span())),
            None => {
                let to = if most == u64::MAX { String::new() } else { format!(" to {most}") };
                let what = format!("`{key}` must be a whole number from {least}{to}");
                self.mistakes.push(Mistake::new(value.span(), what));
                None
            }
        }
    }

    /// Reads a Boolean.
    pub fn switch(&mut self, key: &'static str) -> Option<bool> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Boolean(switch) => Some(*switch),
            _ => self.wrong(key, value, "true or false"),
        }
    }

    /// Reads a list of strings, or a single string.
    pub fn texts(&mut self, key: &'static str) -> Vec<Text> {
        let Some(value) = self.value(key) else { return Vec::new() };
        let one = std::slice::from_ref(value);
        let list: &[Spanned<DeValue<'t>>] = match value.get_ref() {
            DeValue::Array(list) => list,
            _ => one,
        };
        let mut texts = Vec::new();
        for value in list {
            match value.get_ref() {
                DeValue::String(text) => texts.push(Text::new(self.file, text, value.span())),
                _ => drop::<Option<()>>(self.wrong(key, value, "a string or a list of strings")),
            }
        }
        texts
    }

    /// Reads a table.
    pub fn table(&mut self, key: &'static str) -> Option<Placed<&'a DeTable<'t>>> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Table(table) => Some((table, value.span())),
            _ => self.wrong(key, value, &format!("a table, `[{key}]`")),
        }
    }

    /// Reads a list of tables.
    pub fn tables(&mut self, key: &'static str) -> Vec<Placed<&'a DeTable<'t>>> {
        let Some(value) = self.value(key) else { return Vec::new() };
        let must = format!("a list of tables, each under its own `[[{key}]]`");
        let DeValue::Array(list) = value.get_ref() else {
            self.wrong::<()>(key, value, &must);
            return Vec::new();
        };
        let mut tables = Vec::new();
        for value in list.iter() {
            match value.get_ref() {
                DeValue::Table(table) => tables.push((table, value.span())),
                _ => drop::<Option<()>>(self.wrong(key, value, &must)),
            }
        }
        tables
    }

    /// Records an error.
    pub fn note(&mut self, mistake: Mistake) {
        self.mistakes.push(mistake);
    }

    /// Records an error for each key that is unknown.
    pub fn finish(self) {
        for (key, _) in self.table {
            let word = key.get_ref().as_ref();
            if self.known.contains(&word) {
                continue;
            }
            let what = format!("`{word}` is not a key of {}", with_article(self.what));
            let mistake = Mistake::new(key.span(), what);
            let guess = mistake.near(word, self.known.iter().copied());
            let all = || format!("its keys are {}", self.known.join(", "));
            let help = guess.help.clone().unwrap_or_else(all);
            self.mistakes.push(guess.help(help));
        }
    }
}

fn with_article(noun: &str) -> String {
    let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {noun}")
}
