//! The votes of recent views: counted towards certificates, and compared for contradictions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kvraft_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::{Certificate, Evidence, Kind, Statement, View, Vote};

/// At most one vote per view, kind and signer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tally(BTreeMap<(View, Kind, NodeId), Vote>);

impl Tally {
    /// Adds a verified vote, unless its signer has one of this kind in this view. Returns evidence
    /// if the vote contradicts an earlier one.
    pub fn add(&mut self, vote: Vote) -> Option<Evidence> {
        let (view, kind) = (vote.statement.view(), vote.statement.kind());
        let same = *self.0.entry((view, kind, vote.signer)).or_insert(vote);
        let opposite = match kind {
            Kind::Nullify => self.get(view, Kind::Finalize, vote.signer),
            Kind::Finalize => self.get(view, Kind::Nullify, vote.signer),
            Kind::Propose | Kind::Notarize => None,
        };
        let mut pairs = [same].into_iter().chain(opposite).map(|it| Evidence { votes: [it, vote] });
        pairs.find(Evidence::is_contradiction)
    }

    pub fn get(&self, view: View, kind: Kind, signer: NodeId) -> Option<Vote> {
        self.0.get(&(view, kind, signer)).copied()
    }

    /// Returns a certificate if `quorum` nodes have signed `statement`.
    pub fn certificate(&self, statement: Statement, quorum: usize) -> Option<Certificate> {
        let votes = self.0.range(of_kind(statement.view(), statement.kind())).map(|(_, vote)| vote);
        let equal = votes.filter(|vote| vote.statement == statement).take(quorum);
        (equal.clone().count() == quorum).then(|| {
            let signatures = equal.map(|vote| (vote.signer, vote.signature)).collect();
            Certificate { statement, signatures }
        })
    }

    /// Removes the votes of the views before `view`.
    pub fn forget_before(&mut self, view: View) {
        while self.0.first_key_value().is_some_and(|(key, _)| key.0 < view) {
            self.0.pop_first();
        }
    }
}

fn of_kind(view: View, kind: Kind) -> RangeInclusive<(View, Kind, NodeId)> {
    (view, kind, NodeId(0))..=(view, kind, NodeId(u64::MAX))
}
