//! The test of whether an explanation suffices.
//!
//! An oracle finds a node's decisions in its states and messages, and derives from the paper's rule
//! which facts make each one follow. One sentence must state all of them. The oracle sees only the
//! finished sentences, so it also notices a fact that the wording leaves out.

use std::collections::BTreeSet;

use kvraft_types::NodeId;

/// Facts that together make a decision follow, each as the words that state it.
pub type Ground = Vec<String>;

#[derive(Debug)]
pub struct Decision {
    pub name: &'static str,
    /// Any one of them suffices. There is none if the rule does not permit the decision.
    pub grounds: Vec<Ground>,
}

impl Decision {
    pub fn new(name: &'static str, grounds: impl IntoIterator<Item = Ground>) -> Decision {
        Decision { name, grounds: grounds.into_iter().collect() }
    }

    pub fn is_explained_by(&self, sentence: &str) -> bool {
        self.grounds.iter().any(|ground| ground.iter().all(|fact| states(sentence, fact)))
    }
}

/// Returns true if the sentence has these words. "entry 12" does not state "entry 1".
fn states(sentence: &str, fact: &str) -> bool {
    let continues =
        |at: usize| sentence[at + fact.len()..].starts_with(|it: char| it.is_ascii_digit());
    sentence.match_indices(fact).any(|(at, _)| !continues(at))
}

/// Builds a [`Ground`] from format strings.
macro_rules! ground {
    ($($fact:literal),* $(,)?) => { vec![$(format!($fact)),*] };
}
pub(crate) use ground;

/// Returns all subsets, because a sentence may name any supporters that are enough.
pub fn subsets(nodes: &BTreeSet<NodeId>) -> Vec<BTreeSet<NodeId>> {
    let subset = |bits: usize| {
        nodes.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1).map(|(_, id)| *id).collect()
    };
    (0..1 << nodes.len()).map(subset).collect()
}
