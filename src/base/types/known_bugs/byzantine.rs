//! Known bugs of Byzantine consensus. They take effect only in the Simplex core.

family! {
    /// Known bug of Byzantine consensus. The chapter with the rule that it breaks explains it.
    #[non_exhaustive]
    ByzantineBug in "src/consensus/simplex" seen "other Byzantine-fault-tolerant systems";

    201 FinalizeAfterNullify "finalize-after-nullify"
        "A node signs Finalize for a view that it has voted to nullify."
        rule "a node signs at most one of Finalize and Nullify in a view"
        in "src/consensus/simplex/finalization.rs",
    202 SkipUnproven "skip-unproven"
        "A block may skip a view without its nullification."
        rule "a block shows a nullification of every view that it skips"
        in "src/consensus/simplex/notarization.rs",
    203 NotarizationIgnored "notarization-ignored"
        "A node that has voted to nullify a view ignores that view's notarization."
        rule "any certificate of a view ends that view"
        in "src/consensus/simplex/certificates.rs",
    204 NullifyForgotten "nullify-forgotten"
        "A node's own Nullify is not written to disk."
        rule "a statement is signed only after it is durable"
        in "src/consensus/simplex/restart.rs",
    205 CertificatesKept "certificates-kept"
        "The certificate that ends a view is not passed on."
        rule "a node passes on the certificate that ends its view"
        in "src/consensus/simplex/certificates.rs",
    206 UnverifiedVote "unverified-vote"
        "A vote is not verified if its signer has a verified vote of that kind in that view."
        rule "every signature is verified before it counts"
        in "src/consensus/simplex/keys.rs",
    207 CommitOnNotarization "commit-on-notarization"
        "A block is committed, and its clients are answered, as soon as it is notarized."
        rule "only a finalization commits a block"
        in "src/consensus/simplex/finalization.rs",
    208 LockedOnVote "locked-on-vote"
        "A node votes only for descendants of the block that it last voted for."
        rule "a node votes for the first valid proposal of its view"
        in "src/consensus/simplex/notarization.rs",
    209 ConsecutiveViewsNeeded "consecutive-views-needed"
        "A block is finalized only after four successful views in a row."
        rule "one successful view finalizes its block"
        in "src/consensus/simplex/finalization.rs",
    210 BadProofHidesGood "bad-proof-hides-good"
        "After a forged certificate, valid ones for the same statement are refused too."
        rule "an invalid signature changes nothing"
        in "src/consensus/simplex/keys.rs",
    211 DistantViewsRefused "distant-views-refused"
        "Certificates for views far ahead are refused."
        rule "a certificate is accepted however far ahead it is"
        in "src/consensus/simplex/certificates.rs",
    212 AnnouncedHeightBelieved "announced-height-believed"
        "A node stops voting until it has reached the view that a peer claims to have finalized."
        rule "a node believes only certificates"
        in "src/consensus/simplex/catch_up.rs",
    213 ReadWithoutQuorum "read-without-quorum"
        "A node serves a read once f + 1 nodes have confirmed that it misses no block."
        rule "a quorum confirms a read"
        in "src/consensus/simplex/reads.rs",
}
