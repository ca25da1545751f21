//! Syntax for groups of nodes and for links between them.
//!
//! ```text
//! groups = group { ("|" | "/" | space) group }        1,2|3,4,5    1,2/3,4,5    1,2 3,4,5
//! group  = who { "," who }                            leader       1,followers
//! links  = link { "," link }                          1:2,2-3      leader:followers
//!        | group arrow group                          1,2-3,4      every link between them
//! link   = who arrow who
//! arrow  = ":" | "-"                                  one way, from left to right | both ways
//! ```
//!
//! `|` is the usual separator of groups, but it is also the shell's pipe, so `/` and a space mean
//! the same. They also separate `links`. Spaces around `,` and `|` are ignored. There is no `>` for
//! a direction, because the shell uses it, too.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{LinkSelector, Links};
use crate::node_selector::NodeSelector;
use kvraft_config::Region;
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
    /// Regions whose names select their nodes, even if a client has the same name.
    pub regions: BTreeSet<Region>,
}

/// Selector with the word that names it.
type Named<'t> = (NodeSelector, SpannedText<'t>);

impl SelectorParser {
    /// Parses groups such as `1,2|3,4,5`. They may end with `| the rest`. No node may be repeated.
    pub fn groups(&mut self, all: SpannedText<'_>) -> Result<Vec<Vec<NodeSelector>>, Diagnostic> {
        let without = all.text.strip_suffix("the rest").map(str::trim_end);
        let text = without.and_then(|text| text.strip_suffix(['|', '/'])).unwrap_or(all.text);
        let groups = any_groups(SpannedText { text, ..all }, &self.regions)?;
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

    /// Parses the name of a known region.
    pub fn region(&self, word: SpannedText<'_>) -> Result<Region, Diagnostic> {
        let known = word.text.parse().ok().filter(|region| self.regions.contains(region));
        known.ok_or_else(|| {
            let names = Vec::from_iter(self.regions.iter().map(Region::to_string));
            let error = word.error(format!("there is no region `{}`", word.text));
            error.near(word.text, names.iter().map(String::as_str))
        })
    }

    /// Parses links such as `1:2,2-3` or `1,2-3,4`.
    pub fn links(&mut self, all: SpannedText<'_>) -> Result<Links, Diagnostic> {
        let mut tokens = Tokens { rest: all, follows_word: false, regions: &self.regions };
        let mut links = Vec::new();
        let mut ends = Vec::new();
        loop {
            let (mut from, mut token, mut place) = tokens.group()?;
            let mut is_list = false;
            loop {
                let Token::Arrow { both } = token else {
                    return Err(place.error("`:` (one way) or `-` (both ways) is missing here"));
                };
                let mut to;
                (to, token, place) = tokens.group()?;
                // In a list, the last word before an arrow begins the next link.
                let next = match token {
                    Token::Arrow { .. } if to.len() == 1 => {
                        return Err(place.error("`,` is missing here"));
                    }
                    Token::Arrow { .. } => to.pop(),
                    _ => None,
                };
                is_list |= next.is_some();
                if is_list && let Some((_, word)) = from.get(1).or(to.get(1)) {
                    return Err(
                        word.error("this is ambiguous: put a space between links of groups")
                    );
                }
                links.extend(links_between(&from, &to, both)?);
                ends.extend(from.into_iter().chain(to));
                let Some(next) = next else { break };
                from = vec![next];
            }
            if token == Token::End {
                self.record(&ends);
                return Ok(Links::These(links));
            }
        }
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
pub fn nodes(text: &str, regions: &BTreeSet<Region>) -> Result<Vec<NodeSelector>, String> {
    let groups = any_groups(SpannedText { text, at: 0 }, regions).map_err(|error| error.what)?;
    Ok(groups.into_iter().flatten().map(|(who, _)| who).collect())
}

fn any_groups<'t>(
    all: SpannedText<'t>,
    regions: &BTreeSet<Region>,
) -> Result<Vec<Vec<Named<'t>>>, Diagnostic> {
    let mut tokens = Tokens { rest: all, follows_word: false, regions };
    let mut groups = Vec::new();
    loop {
        let (group, token, place) = tokens.group()?;
        groups.push(group);
        match token {
            Token::End => return Ok(groups),
            Token::Bar => {}
            _ => return Err(place.error("this is a link; groups are written 1,2|3,4,5")),
        }
    }
}

fn links_between(
    senders: &[Named<'_>],
    receivers: &[Named<'_>],
    both: bool,
) -> Result<Vec<LinkSelector>, Diagnostic> {
    let mut links = Vec::new();
    for &(from, _) in senders {
        for &(to, word) in receivers {
            if from == to && matches!(to, NodeSelector::Node(_) | NodeSelector::Follower) {
                return Err(word.error(format!("node {to} has no link to itself")));
            }
            links.push(LinkSelector { from, to, both });
        }
    }
    Ok(links)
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
struct Tokens<'t, 'r> {
    rest: SpannedText<'t>,
    follows_word: bool,
    regions: &'r BTreeSet<Region>,
}

impl<'t> Tokens<'t, '_> {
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

    /// Removes selectors with commas between them. Returns them with the token that follows.
    fn group(&mut self) -> Result<(Vec<Named<'t>>, Token, SpannedText<'t>), Diagnostic> {
        let mut group = Vec::new();
        loop {
            group.push(match self.take() {
                (Token::Word, word) => (word.parse(|text| self.selector(text))?, word),
                (_, place) => return Err(place.error("expected a node's number or a role")),
            });
            match self.take() {
                (Token::Comma, _) => {}
                (token, place) => return Ok((group, token, place)),
            }
        }
    }

    fn selector(&self, text: &str) -> Result<NodeSelector, String> {
        match text.parse() {
            Ok(region) if self.regions.contains(&region) => Ok(NodeSelector::Region(region)),
            Ok(_) if !self.regions.is_empty() => {
                let names = Vec::from_iter(self.regions.iter().map(Region::to_string)).join(", ");
                Err(format!("`{text}` is not a node, a role or one of the regions {names}"))
            }
            _ => text.parse(),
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
    fn a_link_joins_two_groups_unless_it_is_part_of_a_list() {
        let regions = ["eu", "us"].map(|name| name.parse().unwrap()).into();
        let mut parser = SelectorParser { regions, ..SelectorParser::default() };
        let mut links = |text| match parser.links(SpannedText { text, at: 0 }) {
            Ok(Links::These(links)) => crate::fault::command::list(&links),
            Ok(Links::All) => unreachable!(),
            Err(error) => error.what,
        };
        assert_eq!(links("1,2-3,4"), "1-3,1-4,2-3,2-4");
        assert_eq!(links("1-2,3-4"), "1-2,3-4");
        assert_eq!(links("eu:us,5 1,2-3"), "eu:us,eu:5,1-3,2-3");
        for text in ["1,2-3,4-5", "1-2,3,4-5", "1-2,3-4,5"] {
            assert!(links(text).starts_with("this is ambiguous"), "{text}");
        }
        assert_eq!(links("eu-uk"), "`uk` is not a node, a role or one of the regions eu, us");
    }

    #[test]
    fn nodes_are_recorded_with_their_position() {
        let mut parser = SelectorParser::default();
        parser.groups(SpannedText { text: "1,leader| 17", at: 10 }).unwrap();
        assert_eq!(parser.mentions, [(NodeId(1), 10..11), (NodeId(17), 20..22)]);
    }
}
