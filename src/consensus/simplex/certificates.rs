//! Moving from view to view.
//!
//! # Problem
//! Nodes leave a view at different times. A liar can complete a quorum at one node and withhold its
//! vote from the others, so that the honest nodes end up in different views, and neither part has a
//! quorum.
//!
//! # Rule
//! A node enters view `v + 1` when it holds a certificate for `v`, of any kind and from any source.
//! It then passes the certificate on, so all honest nodes follow within one message delay. It needs
//! neither the block nor the certificates of the views in between.
//!
//! Single votes are kept only for views near the current one, because a liar can sign votes for
//! any number of views. Certificates are accepted however far ahead they are, because honest nodes
//! have signed them.
//!
//! # What can go wrong
//! - Certificates are not passed on (known bug `certificates-kept`):
//!   1. S1 and S2 sign `Notarize(5)`. The liar S4 sends its own only to S1, which enters view 6.
//!   2. S2 and S3 sign `Nullify(5)`. S1 has left view 5, and S4 falls silent.
//!   3. S1 waits in view 6, and S2 and S3 wait in view 5, forever.
//! - A node that has signed `Nullify` ignores the view's notarization (`notarization-ignored`). The
//!   others have moved on, and never complete the nullification that it waits for.
//! - Certificates far ahead are refused like votes (`distant-views-refused`). A node that was
//!   partitioned for long never returns.
//!
//! # Scripts
//! `a_certificate_is_passed_on`; `museum_certificates_kept`, `museum_notarization_ignored`.

use std::collections::BTreeMap;

use kvraft_types::known_bugs::ByzantineBug;
use serde::{Deserialize, Serialize};

use crate::{Certificate, Digest, GENESIS, Kind, Message, Simplex, Statement, View, Vote};

/// Number of views before and after the current one for which single votes and blocks without a
/// notarization are kept.
pub const NEARBY_VIEWS: u64 = 16;

/// The certificates that a node still needs, at most one per view and kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Certificates {
    pub notarizations: BTreeMap<View, Certificate>,
    pub nullifications: BTreeMap<View, Certificate>,
    pub finalizations: BTreeMap<View, Certificate>,
}

impl Certificates {
    fn of_kind(&self, kind: Kind) -> &BTreeMap<View, Certificate> {
        match kind {
            Kind::Nullify => &self.nullifications,
            Kind::Finalize => &self.finalizations,
            Kind::Propose | Kind::Notarize => &self.notarizations,
        }
    }

    pub fn insert(&mut self, certificate: Certificate) {
        let of_kind = match certificate.statement.kind() {
            Kind::Nullify => &mut self.nullifications,
            Kind::Finalize => &mut self.finalizations,
            Kind::Propose | Kind::Notarize => &mut self.notarizations,
        };
        of_kind.entry(certificate.view()).or_insert(certificate);
    }

    fn contains(&self, statement: &Statement) -> bool {
        let known = self.of_kind(statement.kind()).get(&statement.view());
        known.is_some_and(|known| known.statement == *statement)
    }

    /// Returns the certificates for `view`.
    pub fn of_view(&self, view: View) -> impl Iterator<Item = &Certificate> {
        let all = [&self.notarizations, &self.nullifications, &self.finalizations];
        all.into_iter().filter_map(move |of_kind| of_kind.get(&view))
    }

    /// Returns the hash of the notarized block of `view`.
    pub fn notarized(&self, view: View) -> Option<Digest> {
        self.notarizations.get(&view)?.statement.block()
    }

    pub fn newest_finalization(&self) -> Option<&Certificate> {
        self.finalizations.values().next_back()
    }

    /// Returns the newest view that is known to be finalized.
    pub fn finalized_view(&self) -> View {
        self.newest_finalization().map_or(GENESIS, Certificate::view)
    }

    /// Returns the newest view that is known to be notarized.
    pub fn notarized_view(&self) -> View {
        self.notarizations.keys().next_back().copied().unwrap_or(GENESIS)
    }
}

impl Simplex {
    /// Returns true if this node holds the message already, or would not keep it because of its
    /// age. Dropping these saves most verifications: every node passes every certificate on, and a
    /// node that was down gets thousands of old messages from each peer's queue.
    pub(crate) fn is_redundant(&self, message: &Message) -> bool {
        let is_old = |statement: &Statement| statement.view() < self.oldest_nearby_view();
        match message {
            Message::Vote(vote) => is_old(&vote.statement),
            Message::Certificate(Certificate { statement, .. }) => {
                self.certificates.contains(statement)
                    || (is_old(statement) && !self.needs(statement.view(), statement.kind()))
            }
            _ => false,
        }
    }

    /// Counts a vote, which may complete a certificate.
    pub(crate) fn count(&mut self, vote: Vote) {
        self.timer.heard_from(vote.signer);
        self.record(vote);
        if vote.statement.kind() != Kind::Propose
            && !self.certificates.contains(&vote.statement)
            && let Some(certificate) = self.tally.certificate(vote.statement, self.voters.quorum())
        {
            self.learn(&certificate);
        }
    }

    fn record(&mut self, vote: Vote) {
        if vote.statement.view().0.abs_diff(self.view.0) <= NEARBY_VIEWS
            && let Some(evidence) = self.tally.add(vote)
        {
            self.convict(evidence);
        }
    }

    /// Stores a certificate. If it is news, moves past its view and passes it on.
    pub(crate) fn learn(&mut self, certificate: &Certificate) {
        let (view, kind) = (certificate.view(), certificate.statement.kind());
        if self.ignores(view, kind) {
            return;
        }
        self.look_for_lost_vote(certificate);
        let finalizes = kind == Kind::Finalize && view > self.certificates.finalized_view();
        let is_news = finalizes || view >= self.view;
        if view >= self.view {
            self.view = view.next();
            self.timer.enter_view();
            if kind == Kind::Nullify {
                self.proposer_times.count_missed_turn(self.voters.proposer(view));
            }
        }
        certificate.votes().for_each(|vote| self.record(vote));
        if self.needs(view, kind) && !self.certificates.contains(&certificate.statement) {
            self.certificates.insert(certificate.clone());
        }
        if is_news {
            self.forget_settled();
            if !self.has_bug(ByzantineBug::CertificatesKept) {
                self.broadcast(&Message::Certificate(certificate.clone()));
            }
        }
    }

    fn ignores(&self, view: View, kind: Kind) -> bool {
        let gave_up = kind != Kind::Nullify && self.has_signed(view, Kind::Nullify);
        (self.has_bug(ByzantineBug::NotarizationIgnored) && gave_up)
            || (self.has_bug(ByzantineBug::DistantViewsRefused)
                && view.0 > self.view.0 + NEARBY_VIEWS)
    }

    /// Returns true if a certificate can still matter. Before the newest finalized view, only those
    /// of the blocks that this node holds do.
    fn needs(&self, view: View, kind: Kind) -> bool {
        let has_block = view == self.chain.committed_view || self.chain.blocks.contains_key(&view);
        view >= self.certificates.finalized_view() || (kind != Kind::Nullify && has_block)
    }

    /// Frees everything that the current view and the newest finalization have made obsolete.
    pub(crate) fn forget_settled(&mut self) {
        let (finalized, nearby) = (self.certificates.finalized_view(), self.oldest_nearby_view());
        self.tally.forget_before(nearby);
        self.chain.forget_loose_blocks(nearby, &self.certificates);
        let (chain, certificates) = (&self.chain, &mut self.certificates);
        let has_block = |view| view == chain.committed_view || chain.blocks.contains_key(&view);
        certificates.nullifications.retain(|view, _| *view >= finalized);
        certificates.notarizations.retain(|view, _| *view >= finalized || has_block(*view));
        certificates.finalizations.retain(|view, _| *view >= finalized || has_block(*view));
        // `Propose` and `Notarize` are signed only in the current view, and `Finalize` only in a
        // nearby one that is not known to be finalized.
        let current = self.view;
        self.statements.retain(|&(view, kind), _| {
            let decides = matches!(kind, Kind::Nullify | Kind::Finalize);
            view == current || (decides && view > finalized && view >= nearby)
        });
    }

    pub(crate) fn oldest_nearby_view(&self) -> View {
        self.view.0.saturating_sub(NEARBY_VIEWS).into()
    }
}
