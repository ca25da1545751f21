//! Reasons for what a Simplex core does. Each holds every fact that its sentence mentions.

use std::collections::BTreeSet;

use kvraft_simplex::{Digest, Evidence, Statement, View};
use kvraft_types::{LogIndex, NodeId};

#[derive(Clone, Debug, PartialEq)]
pub enum Reason {
    KeepsRequest,
    GetsRequests {
        from: NodeId,
        count: usize,
    },
    RefusesRequest {
        why: Option<String>,
    },
    Proposes {
        view: View,
        block: Digest,
        has_requests: bool,
    },
    GetsProposal {
        from: NodeId,
        view: View,
        block: Digest,
        writes: Vec<String>,
    },
    RejectsForgery {
        from: NodeId,
        write: String,
    },
    Notarizes {
        view: View,
        block: Digest,
    },
    DoesNotNotarize {
        block: Digest,
        obstacle: Obstacle,
    },
    Nullifies {
        view: View,
        is_on_request: bool,
    },
    Finalizes {
        view: View,
        block: Digest,
    },
    /// The block is notarized, but the node has given up its view.
    DoesNotFinalize {
        view: View,
    },
    /// `signers` are the nodes whose equal votes it has seen, among `voters` in all.
    Counts {
        from: NodeId,
        statement: Statement,
        signers: BTreeSet<NodeId>,
        quorum: usize,
        voters: usize,
    },
    GetsCertificate {
        statement: Statement,
        signers: BTreeSet<NodeId>,
    },
    EntersView {
        view: View,
        statement: Statement,
        signers: BTreeSet<NodeId>,
    },
    Applies {
        writes: Vec<String>,
    },
    Repeats,
    GetsProgress {
        from: NodeId,
        is_behind: bool,
    },
    Fetches {
        peer: NodeId,
        view: View,
    },
    IsAskedForBlocks {
        from: NodeId,
    },
    GetsBlocks {
        from: NodeId,
        count: usize,
    },
    HoldsRead,
    TellsView {
        from: NodeId,
        view: View,
    },
    LearnsView {
        from: NodeId,
        view: View,
    },
    OrdersRead,
    AnswersRead {
        index: LogIndex,
        is_by_block: bool,
    },
    GetsEvidence {
        from: NodeId,
    },
    ProvesLie(Box<Evidence>),
    Invalid {
        from: NodeId,
        why: String,
    },
}

/// Reason why a node does not vote for a valid proposal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Obstacle {
    HasLeftView { view: View },
    HasVoted { view: View, block: Digest },
    LacksAncestor,
}
