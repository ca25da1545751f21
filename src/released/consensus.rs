pub use kvraft_consensus::{
    Algorithm, Capabilities, Checkpoint, CommandCheck, Config, Configuration, Consensus, Effect,
    Entry, EntrySpan, FINGERPRINT, FaultModel, GroupCommit, Input, Lease, Lie,
    MembershipChange as Change, MembershipChange, MessageSummary, Payload, PeerStatus, Persist,
    PersistedState as Saved, PersistedState, Proposal, Refusal, Role, SignedCommand, Signer,
    SnapshotChunk as Chunk, SnapshotChunk, SnapshotMetadata as SnapshotMark, SnapshotMetadata,
    SnapshotTransfer, Status, TermAndVote, Timeouts, ToBytes,
};

pub mod known_bugs {
    pub use kvraft_known_bugs::{
        AccessBug, Bug, BugDescription, ByzantineBug, EnabledBug, HostBug, describe,
    };
}

pub mod raft {
    pub use self::apply as applying;
    pub use self::read_index as reads;
    pub use self::validation as intake;
    pub use kvraft_consensus::raft::{
        AppendResult, HardState, Message, Raft, ReadContext, SnapshotResult,
    };

    pub mod apply {
        pub use kvraft_consensus::raft::apply::{ApplyProgress as Applying, ApplyProgress};
    }

    pub mod canonical {
        pub use kvraft_consensus::raft::canonical::{FAR, LATE, NOW};
    }

    pub mod commit_index {
        pub use kvraft_consensus::raft::commit_index::INTERVAL;
    }

    pub mod durability {
        pub use kvraft_consensus::raft::durability::Durability;
    }

    pub mod election {}

    pub mod handover {}

    pub mod log {
        pub use kvraft_consensus::raft::log::{Log, take_within};
    }

    pub mod membership {}

    pub mod message {
        pub use kvraft_consensus::raft::message::{
            AppendResult, Message, ReadContext, SnapshotResult,
        };
    }

    pub mod probe {
        pub use kvraft_consensus::raft::probe::Probe;
    }

    pub mod progress {
        pub use kvraft_consensus::raft::progress::{
            CatchUpPass, CatchUpRound as CatchingUp, CatchUpRound, InFlight, Progress, State,
        };
    }

    pub mod quorum {
        pub use kvraft_consensus::raft::quorum::{quorum, reached};
    }

    pub mod read_index {
        pub use kvraft_consensus::raft::read_index::{
            ForwardedReads as Questions, ForwardedReads, PendingReads as Reads, PendingReads,
        };
    }

    pub mod recovery {}

    pub mod replication {}

    pub mod safety {}

    pub mod snapshot {
        pub use kvraft_consensus::raft::snapshot::{
            SnapshotReceive as Receiving, SnapshotReceive, SnapshotSend as Sending, SnapshotSend,
        };
    }

    pub mod state {
        pub use kvraft_consensus::raft::state::{HardState, Leader, Raft, RoleState};
    }

    pub mod timeouts {
        pub use kvraft_consensus::raft::timeouts::MAX_FACTOR;
    }

    pub mod transfer {
        pub use kvraft_consensus::raft::transfer::Transfer;
    }

    pub mod validation {}
}

pub mod types {
    pub use kvraft_types::{
        ClusterId, Instant, LeaseId, LogIndex, NodeId, Random, RequestId, Revision, Term,
        TraceContext, WriteId,
    };
}
