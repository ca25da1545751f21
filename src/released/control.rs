pub use kvraft_control::released::{Event, InjectionResult as Injected, InjectionResult};
pub use kvraft_control::{
    Action, AlertWindows as Windows, AlertWindows, ClusterStatus, ControlError,
    ControlRefusal as Refusal, ControlRefusal, FiringAlert, HealResult as Receipt, HealResult,
    Health, HeldNode, IN_FLIGHT_FILE, LeaderTransfer as Handover, LeaderTransfer, LinkTraffic,
    MAX_CHANGES, MAX_CHUNK, MAX_GRACE, MemberAddress, MembershipIntent as Standing,
    MembershipIntent, MonitoringRequest as OpsOrder, MonitoringRequest,
    MonitoringStatus as OpsStatus, MonitoringStatus, NOT_ALLOWED, NodeClient, NodeState,
    NodeStatus, PeerStatus, Retired, Role, ServedRequests as Served, ServedRequests,
    SidecarState as SideCarState, SidecarState, SidecarStatus as SideCarStatus, SidecarStatus,
    SnapshotClient, SnapshotDescription as SnapshotFacts, SnapshotDescription,
    SnapshotResult as Taken, SnapshotResult, State, Stopped, SupervisorClient, Throughput,
    VerdictReport as Judged, VerdictReport, admin_timeout as order_timeout, admin_timeout,
    read_changes, saved_messages_file, write_outcome,
};
pub use kvraft_health::{ElectionTimeout, HealthReport, Problem, ProblemKind};
pub use kvraft_text::unix_millis;

pub mod payload {
    pub use kvraft_control::payload::InvalidPayload;

    pub mod active_faults {
        pub use kvraft_control::payload::active_faults::{read, write};
    }

    pub mod event_fault {
        pub use kvraft_control::payload::event_fault::{read, write};
    }

    pub mod fault_table {
        pub use kvraft_control::payload::fault_table::{read, write};
    }

    pub mod healed {
        pub use kvraft_control::payload::healed::{read, write};
    }

    pub mod injected_fault {
        pub use kvraft_control::payload::injected_fault::{read, write};
    }

    pub mod injection {
        pub use kvraft_control::payload::injection::{read, write};
    }

    pub mod monitoring_request {
        pub use kvraft_control::payload::monitoring_request::{read, write};
    }

    pub mod monitoring_status {
        pub use kvraft_control::payload::monitoring_status::{read, write};
    }

    pub mod throughput {
        pub use kvraft_control::payload::throughput::{read, write};
    }

    pub mod verdict {
        pub use kvraft_control::payload::verdict::{read, write};
    }
}
