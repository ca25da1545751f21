//! Links and parsers whose released shapes contain the released [`NodeSelector`].

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{NewerFault, NodeSelector};
use crate::ParseError;
use kvraft_types::NodeId;

/// Link between two selected nodes, or all links between two groups of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkSelector {
    pub from: NodeSelector,
    pub to: NodeSelector,
    /// Includes the opposite direction.
    pub both: bool,
}

/// Links that a fault affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Links {
    All,
    These(Vec<LinkSelector>),
}

/// Selected nodes, with their position in the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpannedSelector {
    pub who: NodeSelector,
    /// Number of characters before them.
    pub at: usize,
}

impl From<LinkSelector> for crate::LinkSelector {
    fn from(link: LinkSelector) -> Self {
        Self { from: link.from.into(), to: link.to.into(), both: link.both }
    }
}

impl TryFrom<crate::LinkSelector> for LinkSelector {
    type Error = NewerFault;

    fn try_from(link: crate::LinkSelector) -> Result<Self, NewerFault> {
        Ok(Self { from: link.from.try_into()?, to: link.to.try_into()?, both: link.both })
    }
}

impl From<Links> for crate::Links {
    fn from(from: Links) -> Self {
        match from {
            Links::All => Self::All,
            Links::These(links) => Self::These(working_list(links)),
        }
    }
}

impl TryFrom<crate::Links> for Links {
    type Error = NewerFault;

    fn try_from(from: crate::Links) -> Result<Self, NewerFault> {
        match from {
            crate::Links::All => Ok(Self::All),
            crate::Links::These(links) => released_list(links).map(Self::These),
        }
    }
}

pub fn working_list<R, W: From<R>>(list: Vec<R>) -> Vec<W> {
    list.into_iter().map(W::from).collect()
}

pub fn released_list<W, R: TryFrom<W>>(list: Vec<W>) -> Result<Vec<R>, R::Error> {
    list.into_iter().map(R::try_from).collect()
}

impl fmt::Display for LinkSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::LinkSelector::from(*self).fmt(f)
    }
}

impl SpannedSelector {
    fn of(text: &str, working: crate::SpannedSelector) -> Result<SpannedSelector, ParseError> {
        let at = working.at;
        match NodeSelector::try_from(working.who) {
            Ok(who) => Ok(SpannedSelector { who, at }),
            Err(error) => Err(ParseError { text: text.to_owned(), at, why: error.to_string() }),
        }
    }

    /// Refuses a node that is not one of `members`.
    pub fn check(&self, text: &str, members: &BTreeSet<NodeId>) -> Result<(), ParseError> {
        crate::SpannedSelector { who: self.who.into(), at: self.at }.check(text, members)
    }
}

/// Parses nodes with any separators, in the order of the text.
pub fn nodes(text: &str) -> Result<Vec<SpannedSelector>, ParseError> {
    crate::nodes(text)?.into_iter().map(|it| SpannedSelector::of(text, it)).collect()
}

/// Parses groups of nodes. No node may be in two of them.
pub fn groups(text: &str) -> Result<Vec<Vec<SpannedSelector>>, ParseError> {
    let convert =
        |group: Vec<_>| group.into_iter().map(|it| SpannedSelector::of(text, it)).collect();
    crate::groups(text)?.into_iter().map(convert).collect()
}

/// Parses links, each with the positions of its two ends.
pub fn links(text: &str) -> Result<Vec<(LinkSelector, [SpannedSelector; 2])>, ParseError> {
    let mut links = Vec::new();
    for (link, [from, to]) in crate::links(text)? {
        let from = SpannedSelector::of(text, from)?;
        let to = SpannedSelector::of(text, to)?;
        links.push((LinkSelector { from: from.who, to: to.who, both: link.both }, [from, to]));
    }
    Ok(links)
}
