//! Nodes and links in the arguments of a command or a scenario's step, with their positions.

use super::Links;
use super::grammar::{self, ParseError, SpannedSelector};
use crate::node_selector::NodeSelector;
use kvraft_text::diagnostic::Diagnostic;
use kvraft_text::spanned::SpannedText;
use kvraft_types::NodeId;

/// Converts an error that the parser for nodes and links found in `word`.
fn to_diagnostic(word: SpannedText<'_>, ParseError { at, why, .. }: ParseError) -> Diagnostic {
    let from = word.text.char_indices().nth(at).map_or(word.text.len(), |(byte, _)| byte);
    let parts = |c: char| c.is_whitespace() || matches!(c, ',' | '|' | '/' | ':' | '-');
    let long = word.text[from..].find(parts).unwrap_or(word.text.len() - from);
    Diagnostic::new(word.at + from..word.at + from + long, why)
}

/// Nodes that a scenario mentions by id, with their positions.
pub type Mentions = Vec<(NodeId, std::ops::Range<usize>)>;

/// Parser for nodes and links, which records the mentioned nodes.
#[derive(Debug, Default)]
pub struct SelectorParser {
    pub mentions: Mentions,
    /// Named clients, with their positions.
    pub clients: Vec<(String, std::ops::Range<usize>)>,
    /// True if a client has the name `follower`. In a partition, the word then means that client.
    pub follower_is_client: bool,
}

impl SelectorParser {
    fn note<'n>(
        &mut self,
        word: SpannedText<'_>,
        named: impl IntoIterator<Item = &'n SpannedSelector>,
    ) {
        for named in named {
            if let NodeSelector::Node(id) = named.who {
                let here = ParseError { text: String::new(), at: named.at, why: String::new() };
                self.mentions.push((id, to_diagnostic(word, here).at));
            }
        }
    }

    /// Parses groups such as `1,2|3,4,5`. They may end with `| the rest`.
    pub fn groups(&mut self, word: SpannedText<'_>) -> Result<Vec<Vec<NodeSelector>>, Diagnostic> {
        let without = word.text.strip_suffix("the rest").map(str::trim_end);
        let text = without.and_then(|text| text.strip_suffix(['|', '/'])).unwrap_or(word.text);
        let groups = grammar::groups(text).map_err(|error| to_diagnostic(word, error))?;
        self.note(word, groups.iter().flatten());
        let whos = |group: &Vec<SpannedSelector>| group.iter().map(|named| named.who).collect();
        Ok(groups.iter().map(whos).collect())
    }

    /// Parses nodes with any separators.
    pub fn nodes(&mut self, word: SpannedText<'_>) -> Result<Vec<NodeSelector>, Diagnostic> {
        Ok(self.groups(word)?.concat())
    }

    /// Parses a single node or role.
    pub fn selector(&mut self, word: SpannedText<'_>) -> Result<NodeSelector, Diagnostic> {
        match self.nodes(word)?.as_slice() {
            [who] => Ok(*who),
            _ => Err(word.error("expected a single node")),
        }
    }

    /// Parses links such as `2-3,1:2`.
    pub fn links(&mut self, word: SpannedText<'_>) -> Result<Links, Diagnostic> {
        let links = grammar::links(word.text).map_err(|error| to_diagnostic(word, error))?;
        self.note(word, links.iter().flat_map(|(_, ends)| ends));
        Ok(Links::These(links.into_iter().map(|(link, _)| link).collect()))
    }
}
