//! Syntax for groups of nodes and for links between them.
//!
//! ```text
//! groups = group { ("|" | "/" | space) group }        1,2|3,4,5    1,2/3,4,5    1,2 3,4,5
//! group  = who { "," who }                            leader       1,followers
//! links  = link { "," link }                          1:2,2-3      leader:followers
//! link   = who ":" who | who "-" who                  one way, from left to right | both ways
//! ```
//!
//! `|` is the usual separator of groups, but it is also the shell's pipe, so `/` and a space mean
//! the same. Spaces around `,` and `|` are ignored. There is no `>` for a direction, because the
//! shell uses it, too.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{LinkSelector, Links};
use crate::node_selector::NodeSelector;
use kvraft_text::diagnostic::Diagnostic;
use kvraft_text::spanned::SpannedText;
use kvraft_types::NodeId;

/// Nodes that a scenario mentions by id, with their positions.
pub type Mentions = Vec<(NodeId, Range<usize>)>;

/// Parser for the nodes and links in a command or a step, which records the mentioned nodes.
#[derive(Debug, Default)]
pub struct SelectorParser {
    pub mentions: Mentions,
    /// Named clients, with their positions.
    pub clients: Vec<(String, Range<usize>)>,
    /// True if a client has the name `follower`. In a partition, the word then means that client.
    pub follower_is_client: bool,
}

/// Selector with the word that names it.
type Named<'t> = (NodeSelector, SpannedText<'t>);

impl SelectorParser {
    /// Parses groups such as `1,2|3,4,5`. They may end with `| the rest`. No node may be repeated.
    pub fn groups(&mut self, all: SpannedText<'_>) -> Result<Vec<Vec<NodeSelector>>, Diagnostic> {
        let without = all.text.strip_suffix("the rest").map(str::trim_end);
        let text = without.and_then(|text| text.strip_suffix(['|', '/'])).unwrap_or(all.text);
        let groups = any_groups(SpannedText { text, ..all })?;
        let mut seen = BTreeSet::new();
        if let Some((who, word)) = groups.iter().flatten().find(|(who, _)| !seen.insert(*who)) {
            return Err(word.error(format!("{who} is listed twice")));
        }
        self.record(&groups.concat());
        Ok(groups.iter().map(|group| group.iter().map(|(who, _)| *who).collect()).collect())
    }

    /// Parses nodes with any separators.
    pub fn nodes(&mut self, all: SpannedText<'_>) -> Result<Vec<NodeSelector>, Diagnostic> {
        Ok(self.groups(all)?.concat())
    }

    /// Parses a single node or role.
    pub fn selector(&mut self, word: SpannedText<'_>) -> Result<NodeSelector, Diagnostic> {
        match self.nodes(word)?.as_slice() {
            [who] => Ok(*who),
            _ => Err(word.error("expected a single node")),
        }
    }

    /// Parses links such as `1:2,2-3`.
    pub fn links(&mut self, all: SpannedText<'_>) -> Result<Links, Diagnostic> {
        let mut tokens = Tokens { rest: all, follows_word: false };
        let mut links = Vec::new();
        let mut ends = Vec::new();
        loop {
            let (from, from_word) = tokens.selector()?;
            let (arrow, place) = tokens.take();
            let Token::Arrow { both } = arrow else {
                return Err(place.error("`:` (one way) or `-` (both ways) is missing here"));
            };
            let (to, to_word) = tokens.selector()?;
            if from == to && matches!(to, NodeSelector::Node(_) | NodeSelector::Follower) {
                return Err(to_word.error(format!("node {to} has no link to itself")));
            }
            links.push(LinkSelector { from, to, both });
            ends.extend([(from, from_word), (to, to_word)]);
            match tokens.take() {
                (Token::End, _) => break,
                (Token::Comma | Token::Bar, _) => {}
                (_, place) => return Err(place.error("`,` is missing here")),
            }
        }
        self.record(&ends);
        Ok(Links::These(links))
    }

    fn record(&mut self, named: &[Named<'_>]) {
        for (who, word) in named {
            if let NodeSelector::Node(id) = who {
                self.mentions.push((*id, word.span()));
            }
        }
    }
}

/// Parses nodes with any separators, in the order of the text. A node may be repeated.
pub fn nodes(text: &str) -> Result<Vec<NodeSelector>, String> {
    let groups = any_groups(SpannedText { text, at: 0 }).map_err(|error| error.what)?;
    Ok(groups.into_iter().flatten().map(|(who, _)| who).collect())
}

fn any_groups(all: SpannedText<'_>) -> Result<Vec<Vec<Named<'_>>>, Diagnostic> {
    let mut tokens = Tokens { rest: all, follows_word: false };
    let mut groups = Vec::new();
    let mut group = Vec::new();
    loop {
        group.push(tokens.selector()?);
        match tokens.take() {
            (Token::End, _) => break,
            (Token::Bar, _) => groups.push(std::mem::take(&mut group)),
            (Token::Comma, _) => {}
            (_, place) => return Err(place.error("this is a link; groups are written 1,2|3,4,5")),
        }
    }
    groups.push(group);
    Ok(groups)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Word,
    /// Separator of groups.
    Bar,
    Comma,
    /// Separator of a link's ends.
    Arrow {
        both: bool,
    },
    End,
}

/// Tokens of a text. A space between two words is a bar.
struct Tokens<'t> {
    rest: SpannedText<'t>,
    follows_word: bool,
}

impl<'t> Tokens<'t> {
    /// Removes the next token, and returns it with its position. Only a word has a text.
    fn take(&mut self) -> (Token, SpannedText<'t>) {
        let text = self.rest.text.trim_start();
        let at = self.rest.span().end - text.len();
        let follows_word = std::mem::take(&mut self.follows_word);
        let ends_word = |c: char| c.is_whitespace() || "|/,:-".contains(c);
        let (token, length) = match text.chars().next() {
            None => (Token::End, 0),
            Some('|' | '/') => (Token::Bar, 1),
            Some(',') => (Token::Comma, 1),
            Some(':') => (Token::Arrow { both: false }, 1),
            Some('-') => (Token::Arrow { both: true }, 1),
            Some(_) if follows_word => return (Token::Bar, SpannedText { text: "", ..self.rest }),
            Some(_) => (Token::Word, text.find(ends_word).unwrap_or(text.len())),
        };
        self.rest = SpannedText { text: &text[length..], at: at + length };
        self.follows_word = token == Token::Word;
        (token, SpannedText { text: if self.follows_word { &text[..length] } else { "" }, at })
    }

    fn selector(&mut self) -> Result<Named<'t>, Diagnostic> {
        match self.take() {
            (Token::Word, word) => Ok((word.parse(str::parse)?, word)),
            (_, place) => Err(place.error("expected a node's number or a role")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(text: &str) -> Result<Vec<Vec<NodeSelector>>, Diagnostic> {
        SelectorParser::default().groups(SpannedText { text, at: 0 })
    }

    fn plain(text: &str) -> Vec<Vec<String>> {
        let groups = groups(text).unwrap();
        groups.iter().map(|group| group.iter().map(ToString::to_string).collect()).collect()
    }

    #[test]
    fn all_ways_to_write_two_groups_mean_the_same() {
        for text in ["1,2|3,4,5", "1,2 3,4,5", "1,2/3,4,5", " 1, 2 |3 ,4,5 ", "1,2\t| 3,4,5"] {
            assert_eq!(plain(text), [vec!["1", "2"], vec!["3", "4", "5"]], "{text}");
        }
        assert_eq!(plain("leader|followers"), [["leader"], ["followers"]]);
        assert_eq!(plain("12"), [["12"]]);
        assert_eq!(plain("1 | the rest"), [["1"]]);
    }

    #[test]
    fn errors_show_their_position() {
        for (text, at, why) in [
            ("1,2|2,3", 4..5, "2 is listed twice"),
            ("1,,2", 2..2, "expected a node's number or a role"),
            ("1,2|", 4..4, "expected a node's number or a role"),
            ("", 0..0, "expected a node's number or a role"),
            ("1,0", 2..3, "nodes are numbered from 1"),
            ("1|chief", 2..7, "`chief` is not a node: write its number, or leader"),
            ("1-2", 1..1, "this is a link"),
            ("99999999999999999999", 0..20, "`99999999999999999999` is not a node"),
        ] {
            let error = groups(text).unwrap_err();
            assert!(error.at == at && error.what.starts_with(why), "{text}: {error:?}");
        }
    }

    #[test]
    fn links_are_one_way_or_two_way() {
        let links = |text| SelectorParser::default().links(SpannedText { text, at: 0 });
        let Ok(Links::These(parsed)) = links("1:2, 2-3,leader:followers") else { panic!() };
        let plain: Vec<_> = parsed.iter().map(ToString::to_string).collect();
        assert_eq!(plain, ["1:2", "2-3", "leader:followers"]);
        let mistake = |text| links(text).unwrap_err().what;
        assert!(mistake("1").starts_with("`:` (one way) or `-` (both ways) is missing"));
        assert_eq!(links("1  2").unwrap_err().at, 1..1);
        assert_eq!(mistake("1:2:3"), "`,` is missing here");
        assert_eq!(mistake("3-3"), "node 3 has no link to itself");
        assert_eq!(
            mistake("1>2"),
            "`1>2` is not a node: write its number, or leader, follower, followers, majority, \
             minority, all"
        );
    }

    #[test]
    fn nodes_are_recorded_with_their_position() {
        let mut parser = SelectorParser::default();
        parser.groups(SpannedText { text: "1,leader| 17", at: 10 }).unwrap();
        assert_eq!(parser.mentions, [(NodeId(1), 10..11), (NodeId(17), 20..22)]);
    }
}
