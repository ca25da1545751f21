//! Patterns for the words of a command line. A pattern must match all words.
//!
//! | token | matches |
//! |---|---|
//! | `stop\|halt` | one of these words |
//! | `..` | any number of words |
//! | `<node>` | the name of a node, which becomes its number: `node2`, `node-2` or `n2` |
//! | `<id>` | the number or the name of a node |
//! | `<glob>` | a pattern of keys, which becomes the text before its first wildcard: `user:*` |
//! | `<@file>` | a file as Consul names it, which loses its `@` |
//! | `<time>` | a duration with its unit |
//! | `<cluster>` | the name of a cluster that exists |
//! | `<nouns>` | the plural of a command, which becomes the command: `users` |
//! | `<noun>` | such a command or its plural |
//! | any other `<name>` | a word that is not an option |
//!
//! A replacement repeats the names, and gets the words of each `..` in their order.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use kvraft_text::units::parse_duration;

const NOUNS: [&str; 8] =
    ["alarm", "cluster", "lease", "member", "node", "role", "snapshot", "user"];

/// Returns the replacement of `words`, if they match `pattern`.
pub fn replace(
    pattern: &str,
    replacement: &str,
    words: &[OsString],
    clusters: &[String],
) -> Option<Vec<OsString>> {
    let tokens: Vec<&str> = pattern.split(' ').collect();
    let mut captures = capture(&tokens, words, clusters)?;
    let mut replaced = Vec::new();
    for token in replacement.split(' ') {
        match captures.iter().position(|capture| capture.token == token) {
            Some(index) => replaced.extend(captures.remove(index).words),
            None => replaced.push(fill_in(token, &captures)),
        }
    }
    Some(replaced)
}

/// Returns a word of the replacement, in which names may be only a part, as in `<id>-all`.
fn fill_in(token: &str, captures: &[Capture<'_>]) -> OsString {
    let mut word = OsString::new();
    for (index, part) in token.split('-').enumerate() {
        word.push(if index == 0 { "" } else { "-" });
        let capture = captures.iter().find(|it| part.starts_with('<') && it.token == part);
        word.push(capture.map_or(part.as_ref(), |it| it.words[0].as_os_str()));
    }
    word
}

/// Words that a token of the pattern has matched.
struct Capture<'p> {
    token: &'p str,
    words: Vec<OsString>,
}

fn capture<'p>(
    tokens: &[&'p str],
    words: &[OsString],
    clusters: &[String],
) -> Option<Vec<Capture<'p>>> {
    let Some((&token, later_tokens)) = tokens.split_first() else {
        return words.is_empty().then(Vec::new);
    };
    let with_rest = |matched: Vec<OsString>, rest: &[OsString]| {
        let mut captures = capture(later_tokens, rest, clusters)?;
        captures.insert(0, Capture { token, words: matched });
        Some(captures)
    };
    if token == ".." {
        return (0..=words.len()).find_map(|end| {
            // Only the shortest match is copied, because a line may have thousands of words.
            capture(later_tokens, &words[end..], clusters)?;
            with_rest(words[..end].to_vec(), &words[end..])
        });
    }
    let (word, rest) = words.split_first()?;
    with_rest(vec![match_word(token, word, clusters)?], rest)
}

/// Returns the word in kvctl's spelling, if it matches `token`.
fn match_word(token: &str, word: &OsString, clusters: &[String]) -> Option<OsString> {
    let text = word.to_string_lossy();
    let matches = match token {
        "<id>" if is_number(&text) => true,
        "<id>" | "<node>" => {
            let number = ["node-", "node", "n"].iter().find_map(|it| text.strip_prefix(it))?;
            return is_number(number).then(|| number.into());
        }
        "<noun>" if NOUNS.contains(&&*text) => true,
        "<noun>" | "<nouns>" => {
            let singular = text.strip_suffix('s')?;
            return NOUNS.contains(&singular).then(|| singular.into());
        }
        "<glob>" => {
            let wildcard = word.as_bytes().iter().position(|byte| b"*?[".contains(byte))?;
            return Some(OsStr::from_bytes(&word.as_bytes()[..wildcard]).to_owned());
        }
        "<@file>" => {
            return Some(OsStr::from_bytes(word.as_bytes().strip_prefix(b"@")?).to_owned());
        }
        "<time>" => parse_duration(&text).is_ok(),
        "<cluster>" => text == "default" || clusters.iter().any(|name| *name == text),
        name if name.starts_with('<') => !text.starts_with('-'),
        choices => choices.split('|').any(|choice| choice == text),
    };
    matches.then(|| word.clone())
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok()
}
