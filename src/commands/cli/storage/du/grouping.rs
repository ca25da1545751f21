//! Prefixes that form a level.
//!
//! A separator always ends a level. Many stores have none in their largest keys: `session-123`,
//! `a.b.c` or `user17`. Unless the user names the separators, a prefix that keys share is therefore
//! a level too. The longest such prefix is judged first, and counts as one row for shorter ones.
//!
//! | the prefix | is a level if it joins |
//! |---|---|
//! | ends with punctuation | two rows |
//! | ends with three letters | [`MANY_ROWS`], because unrelated words share letters by chance |
//! | joins levels such as `kube-system/` | also more rows than the table has room for |

const DEFAULT_SEPARATORS: &[u8] = b"/:";

const MANY_ROWS: u64 = 20;

/// Number of letters that make a prefix a word, and not the beginning of a number or a hash.
const WORD_LETTERS: usize = 3;

#[derive(Clone)]
pub struct Grouping {
    /// Prefix of all keys, after which the levels begin.
    pub root: Vec<u8>,
    /// `None` unless the user has named them.
    pub separators: Option<Vec<u8>>,
    pub depth: usize,
    pub limit: usize,
}

/// Rows that would be directly below a prefix.
#[derive(Clone, Copy)]
pub struct Members {
    pub rows: u64,
    /// True if one of them ends with a separator.
    pub has_separated_row: bool,
}

impl Grouping {
    /// Returns `key` without the levels that are certainly too deep.
    pub fn shown_part<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let prefixes = (1..key.len()).map(|end| &key[..end]);
        prefixes.filter(|it| self.ends_with_separator(it)).nth(self.depth - 1).unwrap_or(key)
    }

    pub fn ends_with_separator(&self, prefix: &[u8]) -> bool {
        let separators = self.separators.as_deref().unwrap_or(DEFAULT_SEPARATORS);
        self.last_byte(prefix).is_some_and(|byte| separators.contains(&byte))
    }

    pub fn is_level(&self, prefix: &[u8], members: Members) -> bool {
        self.ends_with_separator(prefix)
            || self.separators.is_none() && members.rows > 1 && self.is_common(prefix, members)
    }

    fn is_common(&self, prefix: &[u8], Members { rows, has_separated_row }: Members) -> bool {
        let Some(last) = self.last_byte(prefix) else { return false };
        if has_separated_row && rows <= MANY_ROWS.max(self.limit as u64) {
            return false;
        }
        let is_punctuation = last.is_ascii() && !last.is_ascii_alphanumeric();
        is_punctuation || rows >= MANY_ROWS && ends_with_word(prefix)
    }

    /// The first byte after the root, as in `/registry`, ends no level.
    fn last_byte(&self, prefix: &[u8]) -> Option<u8> {
        prefix.get(self.root.len() + 1..)?.last().copied()
    }
}

fn ends_with_word(prefix: &[u8]) -> bool {
    let Some(end) = prefix.utf8_chunks().last().filter(|it| it.invalid().is_empty()) else {
        return false;
    };
    let letters = end.valid().chars().rev().take_while(|character| character.is_alphabetic());
    letters.take(WORD_LETTERS).count() == WORD_LETTERS
}
