//! Known bugs of Byzantine consensus. They take effect only in the Simplex core.

/// Declares the bugs, each with its name on the command line.
macro_rules! byzantine_bugs {
    ($($(#[$doc:meta])* $name:ident = $slug:literal,)*) => {
        /// Known bug of Byzantine consensus. The chapter with the rule that it breaks explains it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ByzantineBug {
            $($(#[$doc])* $name,)*
        }

        impl ByzantineBug {
            pub const ALL: &'static [ByzantineBug] = &[$(ByzantineBug::$name,)*];

            /// Returns its short name.
            pub fn slug(self) -> &'static str {
                match self { $(ByzantineBug::$name => $slug,)* }
            }
        }
    };
}

byzantine_bugs! {
    /// A node signs `Finalize` for a view that it has voted to nullify.
    FinalizeAfterNullify = "finalize-after-nullify",
    /// A block may skip a view without its nullification.
    SkipUnproven = "skip-unproven",
    /// A node that has voted to nullify a view ignores that view's notarization.
    NotarizationIgnored = "notarization-ignored",
    /// A node's own `Nullify` is not written to disk.
    NullifyForgotten = "nullify-forgotten",
    /// The certificate that ends a view is not passed on.
    CertificatesKept = "certificates-kept",
    /// A vote is not verified if its signer has a verified vote of that kind in that view.
    UnverifiedVote = "unverified-vote",
    /// A block is committed, and its clients are answered, as soon as it is notarized.
    CommitOnNotarization = "commit-on-notarization",
    /// A node votes only for descendants of the block that it last voted for.
    LockedOnVote = "locked-on-vote",
    /// A block is finalized only after four successful views in a row.
    ConsecutiveViewsNeeded = "consecutive-views-needed",
    /// After a forged certificate, valid ones for the same statement are refused too.
    BadProofHidesGood = "bad-proof-hides-good",
    /// Certificates for views far ahead are refused.
    DistantViewsRefused = "distant-views-refused",
    /// A node stops voting until it has reached the view that a peer claims to have finalized.
    AnnouncedHeightBelieved = "announced-height-believed",
}
