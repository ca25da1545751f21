//! Words with their positions in the file, and phrases that are matched against them.
//!
//! A phrase is written in natural language: `writes resume within TIME`. Words in capitals are
//! placeholders, and all other words must match, in singular or plural. If a text matches no
//! phrase, the error points to the first difference from the most similar one.

use std::ops::Range;

use super::diagnostic::Diagnostic;

/// Text with its position in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpannedText<'t> {
    pub text: &'t str,
    pub at: usize,
}

impl<'t> SpannedText<'t> {
    /// Returns the range of bytes in the file.
    pub fn span(&self) -> Range<usize> {
        self.at..self.at + self.text.len()
    }

    /// Splits the text at white space.
    pub fn split(self) -> Vec<SpannedText<'t>> {
        let offset = |word: &str| word.as_ptr() as usize - self.text.as_ptr() as usize;
        let words = self.text.split_whitespace();
        words.map(|text| SpannedText { text, at: self.at + offset(text) }).collect()
    }

    /// Returns an error that refers to this text.
    pub fn error(&self, what: impl Into<String>) -> Diagnostic {
        Diagnostic::new(self.span(), what)
    }

    /// Parses the text. An error refers to its position.
    pub fn parse<T>(&self, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, Diagnostic> {
        parse(self.text).map_err(|what| self.error(what))
    }
}

fn is_placeholder(word: &str) -> bool {
    word.chars().all(|c| c.is_ascii_uppercase())
}

fn is_same(word: &str, pattern: &str) -> bool {
    word.trim_end_matches('s') == pattern.trim_end_matches('s')
}

/// Returns how many words from the start match a phrase, and how many of these match literally.
fn similarity(words: &[SpannedText<'_>], phrase: &str) -> (usize, usize) {
    let pairs = words.iter().zip(phrase.split(' '));
    let agree = pairs.take_while(|(word, part)| is_placeholder(part) || is_same(word.text, part));
    agree.fold((0, 0), |(all, literal), (_, part)| {
        (all + 1, literal + usize::from(!is_placeholder(part)))
    })
}

/// Returns the phrase that a text matches, and the words in place of its placeholders.
pub fn phrase<'t, T: Copy>(
    text: SpannedText<'t>,
    what: &str,
    phrases: &[(&'static str, T)],
) -> Result<(T, Vec<SpannedText<'t>>), Diagnostic> {
    let words = text.split();
    let length = |phrase: &str| phrase.split(' ').count();
    let whole = phrases.iter().filter(|(phrase, _)| {
        words.len() == length(phrase) && similarity(&words, phrase).0 == words.len()
    });
    if let Some((phrase, is)) = whole.max_by_key(|(phrase, _)| similarity(&words, phrase).1) {
        let pairs = words.iter().zip(phrase.split(' '));
        return Ok((
            *is,
            pairs.filter(|(_, part)| is_placeholder(part)).map(|(word, _)| *word).collect(),
        ));
    }
    let like = |(phrase, _): &&(&str, T)| {
        let (all, literal) = similarity(&words, phrase);
        (literal, all)
    };
    let best = phrases.iter().max_by_key(like).filter(|phrase| like(phrase).0 > 0);
    let Some((phrase, _)) = best else {
        let all: Vec<_> = phrases.iter().map(|(phrase, _)| format!("`{phrase}`")).collect();
        let error = text.error(format!("`{}` is not a valid {what}", text.text));
        return Err(error.help(format!("write one of {}", all.join(", "))));
    };
    let agree = similarity(&words, phrase).0;
    let error = match (words.get(agree), phrase.split(' ').nth(agree)) {
        (Some(word), Some(part)) => word.error(format!("expected `{part}`, found `{}`", word.text)),
        (Some(word), None) => word.error(format!("unexpected `{}`", word.text)),
        (None, part) => {
            let end = text.span().end;
            Diagnostic::new(end..end, format!("`{}` is missing here", part.unwrap_or_default()))
        }
    };
    Err(error.help(format!("write `{phrase}`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PHRASES: &[(&str, u8)] = &[
        ("writes resume within TIME", 1),
        ("no election", 2),
        ("at most N elections", 3),
        ("N writes", 4),
    ];

    type Wrong = (Range<usize>, String, String);

    fn choose(text: &str) -> Result<(u8, Vec<String>), Wrong> {
        let found = phrase(SpannedText { text, at: 10 }, "expectation", PHRASES);
        let plain =
            |words: Vec<SpannedText<'_>>| words.iter().map(|word| word.text.to_owned()).collect();
        found
            .map(|(is, holes)| (is, plain(holes)))
            .map_err(|error| (error.at, error.what, error.help.unwrap_or_default()))
    }

    #[test]
    fn a_matching_phrase_returns_its_arguments() {
        assert_eq!(choose("writes resume within 2s"), Ok((1, vec!["2s".to_owned()])));
        assert_eq!(choose("  no  elections "), Ok((2, vec![])));
        assert_eq!(choose("at most 1 election"), Ok((3, vec!["1".to_owned()])));
        assert_eq!(choose("1 write"), Ok((4, vec!["1".to_owned()])));
    }

    #[test]
    fn errors_point_to_the_first_mismatch() {
        let (at, what, help) = choose("writes resume in 2s").unwrap_err();
        assert_eq!(at, 24..26);
        assert_eq!(what, "expected `within`, found `in`");
        assert_eq!(help, "write `writes resume within TIME`");
        let (at, what, _) = choose("writes resume within").unwrap_err();
        assert_eq!((at, what.as_str()), (30..30, "`TIME` is missing here"));
        let (at, what, _) = choose("no election ever").unwrap_err();
        assert_eq!((at, what.as_str()), (22..26, "unexpected `ever`"));
        let (_, what, help) = choose("all is well").unwrap_err();
        assert_eq!(what, "`all is well` is not a valid expectation");
        assert!(help.starts_with("write one of `writes resume within TIME`, `no election`"));
    }
}
