//! Lies that a node tells on purpose, in a simulation or as an injected fault.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Algorithm;
use kvraft_types::Random;

/// Way of lying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lie {
    /// Proposes different blocks to different nodes, and votes for each.
    Equivocate,
    /// Sends its votes and certificates to only some nodes, chosen anew in each view.
    VoteSelectively,
    /// Votes like an honest node, but never proposes.
    ProposeNothing,
    /// Sends everything just before the timeout.
    AnswerLate,
    /// Signs both `Finalize` and `Nullify` in a view, as a node does that forgets its votes.
    ForgetVotes,
    /// Sends certificates and evidence with forged signatures, and blocks that skip a view
    /// without its nullification.
    ForgeProofs,
    /// Overstates its progress, and alters the blocks, entries and snapshots that others fetch.
    ForgeHistory,
    /// Answers clients with forged values and revisions.
    DeceiveClients,
}

impl Lie {
    /// All lies.
    pub const ALL: [Lie; 8] = [
        Lie::Equivocate,
        Lie::VoteSelectively,
        Lie::ProposeNothing,
        Lie::AnswerLate,
        Lie::ForgetVotes,
        Lie::ForgeProofs,
        Lie::ForgeHistory,
        Lie::DeceiveClients,
    ];

    /// Returns its short name.
    pub fn slug(self) -> &'static str {
        self.flag().trim_start_matches('-')
    }

    /// Returns the option that selects it on a command line.
    pub fn flag(self) -> &'static str {
        match self {
            Lie::Equivocate => "--equivocate",
            Lie::VoteSelectively => "--vote-selectively",
            Lie::ProposeNothing => "--propose-nothing",
            Lie::AnswerLate => "--answer-late",
            Lie::ForgetVotes => "--forget-votes",
            Lie::ForgeProofs => "--forge-proofs",
            Lie::ForgeHistory => "--forge-history",
            Lie::DeceiveClients => "--deceive-clients",
        }
    }

    /// Draws one lie to peers, and each of the others with a probability of 30 %.
    pub fn draw(random: &mut Random) -> BTreeSet<Lie> {
        let to_peers = &Lie::ALL[..Lie::DeceiveClients as usize];
        let first = to_peers[random.below(to_peers.len() as u64) as usize];
        to_peers.iter().copied().filter(|_| random.chance(0.3)).chain([first]).collect()
    }

    /// Returns true if a node of `algorithm` can tell this lie. Raft has no certificates.
    pub fn applies_to(self, algorithm: Algorithm) -> bool {
        algorithm.is_byzantine()
            || !matches!(self, Lie::VoteSelectively | Lie::ForgeProofs | Lie::ForgeHistory)
    }
}

impl FromStr for Lie {
    type Err = String;

    fn from_str(text: &str) -> Result<Lie, String> {
        Lie::ALL
            .into_iter()
            .find(|it| it.slug() == text)
            .ok_or_else(|| format!("`{text}` is not one of {}", Lie::ALL.map(Lie::slug).join(", ")))
    }
}
