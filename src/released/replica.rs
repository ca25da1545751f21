pub use self::admin as orders;
pub use self::attribute_publisher as announcing;
pub use self::auto_compaction as forgetting;
pub use self::divergence as agreement;
pub use self::forward as relay;
pub use self::lease_deadlines as deadlines;
pub use self::lease_keep_alive as keep_alive;
pub use self::lessor as leases;
pub use self::member_requests as members;
pub use self::repair_responder as supply;
pub use self::snapshot_fetch as fetch;
pub use self::snapshot_install as install;
pub use kvraft_protocol::{
    AdminRequest as Order, AdminRequest, AdminResult as OrderResult, AdminResult, Consistency,
    LeaseRequest as LeaseAsk, LeaseRequest, MemberRefusal, MemberRequest as MemberOrder,
    MemberRequest, MemberResult, RefusalReason as Refused, RefusalReason, Request, Response,
};
pub use kvraft_replica::{
    CorePosition as Place, CorePosition, Counters, Event, Fatal, Observation, OpenReport, Options,
    Output, PeerMessage, Recorder, RepairStatus, RepairVerdict, Replica, ReplicaStatus, Samples,
    Stage, Stopwatch, TracedRequest as Traced, TracedRequest,
};

pub mod admin {
    pub use kvraft_replica::admin::{AdminRequests as Orders, AdminRequests};
}

pub mod apply {
    pub use kvraft_replica::apply::Backlog;
}

pub mod attribute_publisher {
    pub use kvraft_replica::attribute_publisher::{
        AttributePublisher as Announcing, AttributePublisher,
    };
}

pub mod auto_compaction {
    pub use kvraft_replica::auto_compaction::{AutoCompactor as Forgetting, AutoCompactor};
}

pub mod byzantine {
    pub use kvraft_protocol::unsupported;
    pub use kvraft_replica::byzantine::check_command;
}

pub mod common_snapshots {}

pub mod deception {
    pub use kvraft_replica::deception::forge;
}

pub mod divergence {
    pub use kvraft_replica::divergence::{DivergenceDetector as Agreement, DivergenceDetector};
}

pub mod forward {
    pub use kvraft_replica::forward::{Forwards as Relays, Forwards};
}

pub mod lease_deadlines {
    pub use kvraft_replica::lease_deadlines::{
        CHECKPOINT_INTERVAL as NOTE_EVERY, CHECKPOINT_INTERVAL, LeaseDeadlines as Deadlines,
        LeaseDeadlines, MAX_CLOCK_STEP as LONGEST_STEP, MAX_CLOCK_STEP,
    };
}

pub mod lease_keep_alive {}

pub mod lessor {
    pub use kvraft_replica::lessor::{LOAD_BATCH, Lessor as Leases, Lessor};
}

pub mod member_requests {
    pub use kvraft_protocol::{
        MemberRefusal, MemberRequest as MemberOrder, MemberRequest, MemberResult,
    };
    pub use kvraft_replica::member_requests::{Membership, Reachability as Reach, Reachability};
}

pub mod pending {
    pub use kvraft_replica::pending::{
        ForwardFilter as Seen, ForwardFilter as RelayFilter, ForwardFilter, Origin,
        PendingRequest as Pending, PendingRequest, PendingRequests, Stage,
    };
}

pub mod quota {
    pub use kvraft_replica::quota::{QuotaGuard as Limit, QuotaGuard};
}

pub mod repair {
    pub use kvraft_replica::repair::{RepairingReplica as Repairing, RepairingReplica};
}

pub mod repair_responder {
    pub use kvraft_replica::repair_responder::{
        EntryRequest as Asked, EntryRequest, ReadRecipient as Reader, ReadRecipient,
        SnapshotReads as Lending, SnapshotReads,
    };
}

pub mod snapshot_fetch {
    pub use kvraft_replica::snapshot_fetch::{SnapshotFetch as Fetch, SnapshotFetch};
}

pub mod snapshot_install {
    pub use kvraft_replica::snapshot_install::{SnapshotInstall as Installing, SnapshotInstall};
}

pub mod snapshots {
    pub use kvraft_replica::snapshots::Snapshots;
}

pub mod upgrade {
    pub use kvraft_replica::upgrade::Upgrade;
}

pub mod witnessed_repair {}

pub mod witnesses {
    pub use kvraft_protocol::witnesses::{ResultTally, RoundEnd, witnessed};
}
