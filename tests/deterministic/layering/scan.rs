//! Reads Rust source for the paths it names; comments, strings and literals are passed over.
//!
//! No parser: a path is an identifier followed by `::` and more, wherever it stands, and a group
//! in braces after `::` can only be a `use`. That is enough to see every `use` and every
//! qualified name, and nothing that is not one can look like it.

use std::sync::LazyLock;

use regex::Regex;

/// A path as if it had been written out from the crate's root, and where it begins.
#[derive(Debug, PartialEq)]
pub struct Reference {
    pub line: usize,
    /// At least one segment; `crate` first if it leads into this crate. `*` for a glob.
    pub path: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    /// `::`
    Colons,
    Other(char),
}

/// Every path in `text`, which stands in `module` (its names from the crate's root).
pub fn references(module: &[String], text: &str) -> Vec<Reference> {
    let tokens = tokens(text);
    let mut reader = Reader { tokens: &tokens, at: 0, found: Vec::new() };
    // The modules around the place we read at: those of the file, then those written inline, each
    // with the depth of braces inside which it holds.
    let mut inline: Vec<(usize, String)> = Vec::new();
    let mut depth = 0;
    while let Some((token, line)) = tokens.get(reader.at) {
        match token {
            Token::Word(word) if word == "mod" && reader.opens_inline_module() => {
                if let Some((Token::Word(name), _)) = tokens.get(reader.at + 1) {
                    inline.push((depth, name.clone()));
                }
                depth += 1;
                reader.at += 3;
            }
            Token::Word(_) => {
                let mark = reader.found.len();
                // A field or method (`x.tokio`) is no path, unless it is a range (`0..x`).
                if reader.follows('.') && !reader.follows_range() {
                    reader.at += 1;
                    continue;
                }
                reader.tree(Vec::new(), *line);
                let mut around = module.to_vec();
                around.extend(inline.iter().map(|(_, name)| name.clone()));
                for reference in &mut reader.found[mark..] {
                    resolve(&around, &mut reference.path);
                }
            }
            Token::Other('{') => {
                depth += 1;
                reader.at += 1;
            }
            Token::Other('}') => {
                depth = depth.saturating_sub(1);
                inline.retain(|(opened, _)| *opened < depth);
                reader.at += 1;
            }
            _ => reader.at += 1,
        }
    }
    // A single word is a local name or a keyword, not a path; `use tokio;` is caught where used.
    let mut found = reader.found;
    found.retain(|reference| reference.path.len() > 1);
    found
}

/// Every identifier and keyword in `text`, with its line.
pub fn words(text: &str) -> Vec<(String, usize)> {
    let word = |(token, line)| match token {
        Token::Word(word) => Some((word, line)),
        _ => None,
    };
    tokens(text).into_iter().filter_map(word).collect()
}

/// Turns `self::` and `super::` into a path from the crate's root.
fn resolve(module: &[String], path: &mut Vec<String>) {
    let mut base = module.to_vec();
    let mut taken = 0;
    for segment in path.iter() {
        match segment.as_str() {
            "super" => drop(base.pop()),
            "self" => {}
            _ => break,
        }
        taken += 1;
    }
    if taken > 0 && path.len() > 1 {
        let rest = path.split_off(taken);
        *path = std::iter::once("crate".to_owned()).chain(base).chain(rest).collect();
    }
}

struct Reader<'a> {
    tokens: &'a [(Token, usize)],
    at: usize,
    found: Vec<Reference>,
}

impl Reader<'_> {
    fn peek(&self, ahead: usize) -> Option<&Token> {
        self.tokens.get(self.at + ahead).map(|(token, _)| token)
    }

    fn follows(&self, mark: char) -> bool {
        self.at > 0 && self.tokens[self.at - 1].0 == Token::Other(mark)
    }

    fn follows_range(&self) -> bool {
        self.at > 1 && self.tokens[self.at - 2].0 == Token::Other('.')
    }

    /// `mod name {`
    fn opens_inline_module(&self) -> bool {
        matches!(self.peek(1), Some(Token::Word(_))) && self.peek(2) == Some(&Token::Other('{'))
    }

    /// Reads `a::b::c`, `a::{b, c::d}` or `a::*` from here, and stops after it.
    fn tree(&mut self, prefix: Vec<String>, line: usize) {
        let mut path = prefix;
        loop {
            match self.peek(0) {
                // `a::b::{self}` is `a::b` itself.
                Some(Token::Word(word)) if word == "self" && !path.is_empty() => self.at += 1,
                Some(Token::Word(word)) => {
                    path.push(word.clone());
                    self.at += 1;
                }
                Some(Token::Other('*')) if !path.is_empty() => {
                    path.push("*".to_owned());
                    self.at += 1;
                }
                Some(Token::Other('{')) if !path.is_empty() => return self.group(&path),
                _ => break,
            }
            if self.peek(0) != Some(&Token::Colons) {
                break;
            }
            self.at += 1;
        }
        if !path.is_empty() {
            self.found.push(Reference { line, path });
        }
    }

    /// Reads `{a, b::c, …}`; every member begins with `prefix`.
    fn group(&mut self, prefix: &[String]) {
        self.at += 1;
        while let Some((token, line)) = self.tokens.get(self.at) {
            match token {
                Token::Other('}') => {
                    self.at += 1;
                    return;
                }
                Token::Word(word) if word == "as" => self.at += 2,
                Token::Word(_) | Token::Other('*' | '{') => self.tree(prefix.to_vec(), *line),
                _ => self.at += 1,
            }
        }
    }
}

/// Comments and literals, and then the three kinds of tokens.
const TOKEN: &str = r##"(?xs)
    //[^\n]* | /\*.*?\*/ | b?r\#\#".*?"\#\# | b?r\#".*?"\# | b?r"[^"]*" | b?"(?:\\.|[^"\\])*"
    | b?'(?:\\.[^']*|[^'\\])' | [0-9][[:word:]]* | [[:word:]]+ | :: | \S"##;

/// Splits `text`, each token with its line, from 1.
fn tokens(text: &str) -> Vec<(Token, usize)> {
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(TOKEN).unwrap());
    let (mut line, mut counted) = (1, 0);
    let token = |found: regex::Match<'_>| {
        line += text[counted..found.start()].matches('\n').count();
        counted = found.start();
        let token = match found.as_str().as_bytes() {
            b"::" => Token::Colons,
            [b'0'..=b'9', ..] | [_, .., b'"' | b'\'' | b'#'] => return None,
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => Token::Word(found.as_str().to_owned()),
            [other] => Token::Other(char::from(*other)),
            _ => return None,
        };
        Some((token, line))
    };
    PATTERN.find_iter(text).filter_map(token).collect()
}
