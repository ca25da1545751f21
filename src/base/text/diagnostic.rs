//! Error in a file, shown as compilers do: with its position, the line, the problem and some help.

use std::ops::Range;

/// Error with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// Range of bytes in the file.
    pub at: Range<usize>,
    pub what: String,
    /// Advice for the author of the file.
    pub help: Option<String>,
}

impl Diagnostic {
    pub fn new(at: Range<usize>, what: impl Into<String>) -> Diagnostic {
        Diagnostic { at, what: what.into(), help: None }
    }

    /// Adds advice.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Diagnostic {
        self.help = Some(help.into());
        self
    }

    /// Suggests the most similar known word, if there is one.
    #[must_use]
    pub fn near<'w>(self, word: &str, known: impl IntoIterator<Item = &'w str>) -> Diagnostic {
        match nearest(word, known) {
            Some(meant) => self.help(format!("did you mean `{meant}`?")),
            None => self,
        }
    }
}

/// Returns the known word that was probably meant.
pub fn nearest<'w>(word: &str, known: impl IntoIterator<Item = &'w str>) -> Option<&'w str> {
    let scored = known.into_iter().map(|known| (strsim::jaro_winkler(word, known), known));
    let best = scored.max_by(|(a, _), (b, _)| a.total_cmp(b));
    best.filter(|(score, _)| *score > 0.8).map(|(_, known)| known)
}

/// File with its name and its text.
#[derive(Clone, Copy, Debug)]
pub struct Source<'t> {
    pub name: &'t str,
    pub text: &'t str,
}

/// Position in a file, for readers. Both numbers count from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourcePosition<'t> {
    pub line: usize,
    pub column: usize,
    /// Text of the whole line.
    pub text: &'t str,
}

impl<'t> Source<'t> {
    /// Returns the position of a byte.
    pub fn place(&self, at: usize) -> SourcePosition<'t> {
        let mut at = at.min(self.text.len());
        while !self.text.is_char_boundary(at) {
            at -= 1;
        }
        let before = &self.text[..at];
        let start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let end = self.text[at..].find('\n').map_or(self.text.len(), |newline| at + newline);
        SourcePosition {
            line: before.matches('\n').count() + 1,
            column: self.text[start..at].chars().count() + 1,
            text: self.text[start..end].trim_end_matches('\r'),
        }
    }

    /// Returns an error with its line, and carets below the wrong part.
    pub fn show(&self, diagnostic: &Diagnostic) -> String {
        let SourcePosition { line, column, text } = self.place(diagnostic.at.start);
        let rest = text.chars().count().saturating_sub(column - 1);
        let wide = self.text.get(diagnostic.at.clone()).map_or(1, |marked| marked.chars().count());
        let carets = "^".repeat(wide.min(rest).max(1));
        let number = line.to_string();
        let margin = " ".repeat(line.to_string().len());
        // Tabs are kept, so that the carets are in the right place for any tab width.
        let skip: String =
            text.chars().take(column - 1).map(|c| if c == '\t' { c } else { ' ' }).collect();
        let mut shown = format!("{}:{line}:{column}: {}\n", self.name, diagnostic.what);
        shown += &format!("{margin} |\n{number} | {text}\n{margin} | {skip}{carets}\n");
        if let Some(help) = &diagnostic.help {
            shown += &format!("{margin} = {help}\n");
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diagnostic_shows_its_source_line() {
        let source = Source { name: "a.toml", text: "nodes = 5\n\tdö = \"x\"\nend = 1" };
        let at = source.text.find("\"x").unwrap();
        let diagnostic = Diagnostic::new(at..at + 3, "`x` is nothing").help("write y");
        let shown =
            "a.toml:2:7: `x` is nothing\n  |\n2 | \tdö = \"x\"\n  | \t     ^^^\n  = write y\n";
        assert_eq!(source.show(&diagnostic), shown);
        assert_eq!(source.place(999).line, 3);
        // An error that spans several lines is marked in the first one.
        let long = source.show(&Diagnostic::new(0..source.text.len(), "all of it"));
        assert!(long.contains("1 | nodes = 5\n  | ^^^^^^^^^\n"), "{long}");
        assert!(source.show(&Diagnostic::new(999..1001, "beyond")).ends_with("^\n"));
    }

    #[test]
    fn only_similar_words_are_suggested() {
        let verbs = ["partition", "pause", "isolate"];
        assert_eq!(nearest("partion", verbs), Some("partition"));
        assert_eq!(nearest("paus", verbs), Some("pause"));
        assert_eq!(nearest("xyz", verbs), None);
    }
}
