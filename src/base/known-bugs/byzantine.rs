//! Known bugs of Byzantine consensus. They take effect only in the Simplex core.

use super::BugDescription;

/// Declares the bugs: the name on the command line, the chapter, the bug, and the broken rule.
macro_rules! byzantine_bugs {
    ($($name:ident $slug:literal $chapter:literal $what:literal $rule:literal,)*) => {
        /// Known bug of Byzantine consensus. The chapter with the rule that it breaks explains it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ByzantineBug {
            $(#[doc = $what] $name,)*
        }

        impl ByzantineBug {
            pub const ALL: &'static [ByzantineBug] = &[$(ByzantineBug::$name,)*];

            /// Returns its name on the command line.
            pub fn slug(self) -> &'static str {
                match self { $(ByzantineBug::$name => $slug,)* }
            }

            pub fn describe(self) -> BugDescription {
                let (what, rule, section) = match self {
                    $(ByzantineBug::$name => {
                        ($what, $rule, concat!("src/store/simplex/", $chapter))
                    })*
                };
                let seen = "other Byzantine-fault-tolerant systems";
                BugDescription { what, rule, section, seen }
            }
        }
    };
}

byzantine_bugs! {
    FinalizeAfterNullify "finalize-after-nullify" "finalization.rs"
        "A node signs Finalize for a view that it has voted to nullify."
        "a node signs at most one of Finalize and Nullify in a view",
    SkipUnproven "skip-unproven" "notarization.rs"
        "A block may skip a view without its nullification."
        "a block shows a nullification of every view that it skips",
    NotarizationIgnored "notarization-ignored" "certificates.rs"
        "A node that has voted to nullify a view ignores that view's notarization."
        "any certificate of a view ends that view",
    NullifyForgotten "nullify-forgotten" "restart.rs"
        "A node's own Nullify is not written to disk."
        "a statement is signed only after it is durable",
    CertificatesKept "certificates-kept" "certificates.rs"
        "The certificate that ends a view is not passed on."
        "a node passes on the certificate that ends its view",
    UnverifiedVote "unverified-vote" "keys.rs"
        "A vote is not verified if its signer has a verified vote of that kind in that view."
        "every signature is verified before it counts",
    CommitOnNotarization "commit-on-notarization" "finalization.rs"
        "A block is committed, and its clients are answered, as soon as it is notarized."
        "only a finalization commits a block",
    LockedOnVote "locked-on-vote" "notarization.rs"
        "A node votes only for descendants of the block that it last voted for."
        "a node votes for the first valid proposal of its view",
    ConsecutiveViewsNeeded "consecutive-views-needed" "finalization.rs"
        "A block is finalized only after four successful views in a row."
        "one successful view finalizes its block",
    BadProofHidesGood "bad-proof-hides-good" "keys.rs"
        "After a forged certificate, valid ones for the same statement are refused too."
        "an invalid signature changes nothing",
    DistantViewsRefused "distant-views-refused" "certificates.rs"
        "Certificates for views far ahead are refused."
        "a certificate is accepted however far ahead it is",
    AnnouncedHeightBelieved "announced-height-believed" "catch_up.rs"
        "A node stops voting until it has reached the view that a peer claims to have finalized."
        "a node believes only certificates",
    ReadWithoutQuorum "read-without-quorum" "reads.rs"
        "A node serves a read once f + 1 nodes have confirmed that it misses no block."
        "a quorum confirms a read",
}
