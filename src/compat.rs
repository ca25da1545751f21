//! The module paths and names of the released library.
//!
//! Each module re-exports its counterpart in a member crate and adds the former names of renamed
//! items. Renamed methods have forwarders in each crate's `deprecated.rs`. Items that are generic
//! over the consensus core are fixed to Raft here.
//!
//! Why this file is long: it is one table.

pub use kvraft_api::connection_limit;
#[cfg(feature = "programs")]
pub use kvraft_cli as cli;
pub use kvraft_engine::codec;
pub use kvraft_engine::quota;
pub use kvraft_schema as schema;
pub use kvraft_text as text;

pub use self::known_bugs as museum;

pub mod chaos {
    pub use kvraft_engine::chaos::*;
    pub use kvraft_engine::chaos::{
        ClusterProgress as Standing, ClusterView as View, DirectedLink as Directed,
        FaultSpec as Wish, FaultTable as Table, FaultTableEntry as TableFault,
        LinkSelector as LinkWish, NodeSelector as Who, ParseError as Pointed, SkewedClock as Clock,
        SpannedSelector as Named,
    };
}

pub mod client {
    pub use kvraft_api::client::*;
    pub use kvraft_api::client::{
        CasResponse as Swap, DeleteResponse as Deleted, FailureDetails as Trouble,
        GetResponse as Got, PutResponse as Put, RangeResponse as Ranged, load_generator as load,
    };
}

pub mod config {
    pub use kvraft_engine::config::*;
    pub use kvraft_engine::config::{NodeSettings as Tuned, SlowMotion as Slow};
}

pub mod consensus {
    pub use kvraft_consensus::*;
    pub use kvraft_consensus::{
        MembershipChange as Change, PersistedState as Saved, SnapshotChunk as Chunk,
        SnapshotMetadata as SnapshotMark,
    };

    pub mod raft {
        pub use self::apply as applying;
        pub use self::read_index as reads;
        pub use kvraft_consensus::raft::validation as intake;
        pub use kvraft_consensus::raft::*;

        pub mod apply {
            pub use kvraft_consensus::raft::apply::ApplyProgress as Applying;
            pub use kvraft_consensus::raft::apply::*;
        }

        pub mod progress {
            pub use kvraft_consensus::raft::progress::CatchUpRound as CatchingUp;
            pub use kvraft_consensus::raft::progress::*;
        }

        pub mod read_index {
            pub use kvraft_consensus::raft::read_index::*;
            pub use kvraft_consensus::raft::read_index::{
                ForwardedReads as Questions, PendingReads as Reads,
            };
        }

        pub mod snapshot {
            pub use kvraft_consensus::raft::snapshot::*;
            pub use kvraft_consensus::raft::snapshot::{
                SnapshotReceive as Receiving, SnapshotSend as Sending,
            };
        }
    }
}

pub mod control {
    pub use kvraft_api::control::*;
    pub use kvraft_api::control::{
        AlertWindows as Windows, ControlRefusal as Refusal, HealResult as Receipt,
        InjectionResult as Injected, LeaderTransfer as Handover, MembershipIntent as Standing,
        MonitoringRequest as OpsOrder, MonitoringStatus as OpsStatus, ServedRequests as Served,
        SidecarState as SideCarState, SidecarStatus as SideCarStatus,
        SnapshotDescription as SnapshotFacts, SnapshotResult as Taken, VerdictReport as Judged,
        admin_timeout as order_timeout,
    };
}

pub mod etcd_client {
    pub use kvraft_api::etcd_client::*;
    pub use kvraft_api::etcd_client::{
        ElectionEvent as Observed, GrantedLease as Granted, LeaseLost as Lost, TimeToLive as Left,
        WatchResponse as Told,
    };
}

pub mod grpc {
    pub use kvraft_api::grpc::*;
    pub use kvraft_api::grpc::{
        CallMetrics as Meter, MethodMetrics as Method, Unvectored as Gather,
    };

    pub mod snapshot {
        pub use kvraft_api::grpc::snapshot::UnwrapError as Unwrapping;
        pub use kvraft_api::grpc::snapshot::*;
    }

    pub mod watch {
        pub use kvraft_api::grpc::watch::*;
        pub use kvraft_api::grpc::watch::{HubStats as HubFigures, WatchRefusal as NoWatch};
    }
}

pub mod known_bugs {
    pub use kvraft_consensus::known_bugs::*;
    pub use kvraft_consensus::known_bugs::{
        BugDescription as Text, EnabledBug as Bugs, describe as text,
    };
}

pub mod kv {
    pub use self::cluster_info as roster;
    pub use kvraft_engine::kv::*;
    pub use kvraft_engine::kv::{
        AlarmUpdate as AlarmOrder, CancelCheck as Patience, OperationResult as Effect,
        StateMachine as Machine, StateMachineOptions as MachineOptions, ValidationError as Invalid,
    };

    pub mod cluster_info {
        pub use kvraft_engine::kv::cluster_info::ClusterInfo as Roster;
        pub use kvraft_engine::kv::cluster_info::*;
    }

    pub mod hash {
        pub use kvraft_engine::kv::hash::of_old_version as of_past;
        pub use kvraft_engine::kv::hash::*;
    }

    pub mod limits {
        pub use kvraft_engine::kv::limits::ValidationError as Invalid;
        pub use kvraft_engine::kv::limits::*;
    }

    pub mod session {
        pub use kvraft_engine::kv::session::SessionMetadata as SessionMark;
        pub use kvraft_engine::kv::session::*;
    }

    pub mod snapshot {
        pub use kvraft_engine::kv::snapshot::FORMAT as FORM;
        pub use kvraft_engine::kv::snapshot::*;
    }

    pub mod store {
        pub use kvraft_engine::kv::store::*;
        pub use kvraft_engine::kv::store::{
            KeyVersion as Item, RevisionLog as History, StoredChange as KeptChange,
        };
    }

    pub mod version {
        pub use kvraft_engine::kv::version::*;
        pub use kvraft_engine::kv::version::{
            CLUSTER_INFO_VERSION as MEMBERS_ARE_KNOWN, HISTORY_VERSION as KEYS_HAVE_A_PAST,
        };
    }
}

pub mod link {
    pub use kvraft_engine::link::*;
    pub use kvraft_engine::link::{QueueLimits as Bounds, QueueSize as Room};
}

#[cfg(feature = "programs")]
pub mod node {
    pub use self::admin_metrics as order_metrics;
    pub use self::admin_requests as operator_desk;
    pub use self::in_flight as desk;
    pub use self::read_batcher as reads;
    #[cfg(feature = "otel")]
    pub use self::request_tracing as paths;
    pub use self::send_queue as outgoing;
    pub use self::shutdown as stop;
    pub use self::state_change_log as chronicle;
    pub use kvraft_node::*;

    pub mod admin_metrics {
        pub use kvraft_node::admin_metrics::AdminMetrics as OrderMetrics;
        pub use kvraft_node::admin_metrics::*;
    }

    pub mod admin_requests {
        pub use kvraft_node::admin_requests::InFlightAdminRequests as OperatorDesk;
        pub use kvraft_node::admin_requests::*;
    }

    pub mod client_metrics {
        pub use kvraft_node::client_metrics::RequestKind as Kind;
        pub use kvraft_node::client_metrics::*;
    }

    pub mod client_server {
        pub use kvraft_node::client_server::HelloSource as Greeting;
        pub use kvraft_node::client_server::*;
    }

    pub mod clock {
        pub use kvraft_node::clock::monotonic_time as time_passed;
        pub use kvraft_node::clock::*;
    }

    pub mod etcd_metrics {
        pub use kvraft_node::etcd_metrics::EtcdSeries as Figures;
        pub use kvraft_node::etcd_metrics::*;
    }

    pub mod event_loop {
        use crate::consensus::raft::Raft;
        pub use kvraft_node::event_loop::*;
        pub use kvraft_node::event_loop::{DiskWaker as DiskBell, log_throttle as complaints};
        pub type EventLoop<D> = kvraft_node::event_loop::EventLoop<Raft, D>;
    }

    pub mod grpc_backend {
        use crate::consensus::raft::Raft;
        pub type GrpcBackend<D> = kvraft_node::grpc_backend::GrpcBackend<Raft, D>;
        pub type WatchSource<D> = kvraft_node::grpc_backend::WatchSource<Raft, D>;
        pub type Changes<D> = kvraft_node::grpc_backend::WatchSource<Raft, D>;
    }

    pub mod in_flight {
        pub use kvraft_node::in_flight::*;
        pub use kvraft_node::in_flight::{
            ConnectionShare as Share, InFlightLimits as DeskLimits, InFlightRequests as Desk,
            ResponseFuture as Answer,
        };
    }

    pub mod metrics {
        use crate::consensus::raft::Raft;
        pub use kvraft_node::metrics::*;
        pub use kvraft_node::metrics::{
            LeaseMetrics as LeaseFigures, ReplicaMetrics as NodeFigures,
            SnapshotMetrics as SnapshotFigures,
        };
        pub type MetricSources<'a> = kvraft_node::metrics::MetricSources<'a, Raft>;
        pub type Seen<'a> = kvraft_node::metrics::MetricSources<'a, Raft>;
    }

    pub mod peer_server {
        use crate::consensus::raft::Raft;
        pub use kvraft_node::peer_server::ReceivedTraffic as Received;
        pub use kvraft_node::peer_server::*;
        pub type PeerServer = kvraft_node::peer_server::PeerServer<Raft>;
    }

    pub mod read_batcher {
        pub use kvraft_node::read_batcher::ReadBatcher as Reads;
        pub use kvraft_node::read_batcher::*;
    }

    #[cfg(feature = "otel")]
    pub mod request_tracing {
        pub use kvraft_node::request_tracing::*;
        pub use kvraft_node::request_tracing::{RequestTracer as Paths, trace_read as read};
    }

    pub mod send_queue {
        use crate::consensus::raft::Raft;
        pub use kvraft_node::send_queue::*;
        pub use kvraft_node::send_queue::{BatchLimits as Take, SendQueueLimits as OutgoingLimits};
        pub type OutgoingBatch = kvraft_node::send_queue::OutgoingBatch<Raft>;
        pub type QueuedMessage = kvraft_node::send_queue::QueuedMessage<Raft>;
        pub type SendQueue = kvraft_node::send_queue::SendQueue<Raft>;
        pub type Taken = kvraft_node::send_queue::OutgoingBatch<Raft>;
        pub type Measured = kvraft_node::send_queue::QueuedMessage<Raft>;
        pub type Outgoing = kvraft_node::send_queue::SendQueue<Raft>;
    }

    pub mod shutdown {
        pub use kvraft_node::shutdown::Shutdown as Stop;
        pub use kvraft_node::shutdown::*;
    }

    pub mod state_change_log {
        pub use kvraft_node::state_change_log::StateChangeLog as Chronicle;
        pub use kvraft_node::state_change_log::*;
    }

    pub mod sender {
        use crate::consensus::raft::Raft;
        pub use kvraft_node::deprecated::Sender;
        pub use kvraft_node::sender::*;
        pub type PeerLink = kvraft_node::sender::PeerLink<Raft>;
        pub type PeerSender = kvraft_node::sender::PeerSender<Raft>;
    }

    pub mod status {
        use crate::consensus::raft::Raft;
        #[allow(deprecated)]
        pub use kvraft_node::deprecated::readiness;
        pub type NodeView<D> = kvraft_node::status::NodeView<Raft, D>;
        pub type Window<D> = kvraft_node::status::NodeView<Raft, D>;
    }

    pub mod inbox {
        use crate::consensus::raft::Raft;
        pub type Inbox = kvraft_node::inbox::Inbox<Raft>;
    }

    pub mod peers {
        use crate::consensus::raft::Raft;
        pub type Peers = kvraft_node::peers::Peers<Raft>;
    }
}

pub mod observe {
    pub use kvraft_api::observe::*;
    pub use kvraft_api::observe::{
        ExtraRoutes as Guest, ProbeSource as Observed, ProcessStats as Figures,
        ProcessStatsError as FiguresError, RouteBody as GuestBody, StaticCounters as Table,
    };

    pub mod log {
        pub use kvraft_api::observe::log::*;
        pub use kvraft_api::observe::log::{
            LineFormatter as Lines, LogContext as Standing, format_fields as in_words,
            to_text as readable,
        };
    }

    pub mod trace {
        pub use kvraft_api::observe::trace::*;
        pub use kvraft_api::observe::trace::{
            from_environment as of_environment, from_headers as of_headers,
        };

        #[cfg(feature = "otel")]
        pub mod export {
            pub use kvraft_api::observe::trace::export::*;
            pub use kvraft_api::observe::trace::export::{
                SpanRole as Side, export_span as tell, init as begin, is_enabled as is_on,
                shutdown as end,
            };
        }
    }
}

pub mod record {
    pub use kvraft_engine::record::ReplayedStep as Seen;
    pub use kvraft_engine::record::*;
}

pub mod replica {
    pub use self::admin as orders;
    pub use self::attribute_publisher as announcing;
    pub use self::auto_compaction as forgetting;
    pub use self::divergence as agreement;
    pub use self::lease_deadlines as deadlines;
    pub use self::lessor as leases;
    pub use self::member_requests as members;
    pub use self::repair_responder as supply;
    pub use self::snapshot_fetch as fetch;
    pub use self::snapshot_install as install;
    pub use kvraft_engine::replica::*;
    pub use kvraft_engine::replica::{
        AdminRequest as Order, AdminResult as OrderResult, CorePosition as Place,
        LeaseRequest as LeaseAsk, MemberRequest as MemberOrder, RefusalReason as Refused,
        TracedRequest as Traced, lease_keep_alive as keep_alive,
    };

    pub mod admin {
        pub use kvraft_engine::replica::admin::AdminRequests as Orders;
        pub use kvraft_engine::replica::admin::*;
    }

    pub mod auto_compaction {
        pub use kvraft_engine::replica::auto_compaction::AutoCompactor as Forgetting;
        pub use kvraft_engine::replica::auto_compaction::*;
    }

    pub mod divergence {
        pub use kvraft_engine::replica::divergence::DivergenceDetector as Agreement;
        pub use kvraft_engine::replica::divergence::*;
    }

    pub mod lease_deadlines {
        pub use kvraft_engine::replica::lease_deadlines::*;
        pub use kvraft_engine::replica::lease_deadlines::{
            CHECKPOINT_INTERVAL as NOTE_EVERY, LeaseDeadlines as Deadlines,
            MAX_CLOCK_STEP as LONGEST_STEP,
        };
    }

    pub mod lessor {
        pub use kvraft_engine::replica::lessor::Lessor as Leases;
        pub use kvraft_engine::replica::lessor::*;
    }

    pub mod member_requests {
        pub use kvraft_engine::replica::member_requests::*;
        pub use kvraft_engine::replica::member_requests::{
            MemberRequest as MemberOrder, Reachability as Reach,
        };
    }

    pub mod pending {
        pub use kvraft_engine::replica::pending::*;
        pub use kvraft_engine::replica::pending::{PendingRequest as Pending, RelayFilter as Seen};
    }

    pub mod attribute_publisher {
        pub use kvraft_engine::replica::attribute_publisher::AttributePublisher as Announcing;
        pub use kvraft_engine::replica::attribute_publisher::*;
    }

    pub mod quota {
        pub use kvraft_engine::replica::quota::QuotaGuard as Limit;
        pub use kvraft_engine::replica::quota::*;
    }

    pub mod repair {
        pub use kvraft_engine::replica::repair::RepairingReplica as Repairing;
        pub use kvraft_engine::replica::repair::*;
    }

    pub mod repair_responder {
        pub use kvraft_engine::replica::repair_responder::*;
        pub use kvraft_engine::replica::repair_responder::{
            EntryRequest as Asked, ReadRecipient as Reader, SnapshotReads as Lending,
        };
    }

    pub mod snapshot_fetch {
        pub use kvraft_engine::replica::snapshot_fetch::SnapshotFetch as Fetch;
        pub use kvraft_engine::replica::snapshot_fetch::*;
    }

    pub mod snapshot_install {
        pub use kvraft_engine::replica::snapshot_install::SnapshotInstall as Installing;
        pub use kvraft_engine::replica::snapshot_install::*;
    }
}

pub mod retention {
    pub use kvraft_engine::retention::MAX_HISTORY_BYTES as MAX_PAST_BYTES;
    pub use kvraft_engine::retention::*;
}

pub mod rpc {
    pub use self::client_messages as client;
    pub use self::peer_messages as peer;
    pub use kvraft_api::rpc::*;
    pub use kvraft_api::rpc::{ConnectionDriver as Served, LogThrottle as Seldom};

    pub mod client_messages {
        pub use kvraft_api::rpc::client_messages::ReceivedRequest as Asked;
        pub use kvraft_api::rpc::client_messages::*;
    }

    pub mod peer_messages {
        use crate::consensus::raft::{Message, Raft};
        use crate::types::{ClusterId, NodeId};
        use kvraft_api::rpc::peer_messages as generic;
        pub use kvraft_api::rpc::peer_messages::*;
        use kvraft_engine::codec::CodecError;
        use kvraft_engine::replica::PeerMessage;
        use kvraft_schema::peer_capnp::batch;

        pub type Batch = generic::Batch<Raft>;

        pub fn size(message: &PeerMessage<Message>) -> usize {
            generic::size::<Raft>(message)
        }

        pub fn write_batch<'m>(
            route: (ClusterId, NodeId, NodeId),
            messages: impl ExactSizeIterator<Item = &'m PeerMessage<Message>>,
            batch: batch::Builder<'_>,
        ) {
            generic::write_batch::<Raft>(route, messages, batch);
        }

        pub fn read_batch(batch: batch::Reader<'_>) -> Result<Batch, CodecError> {
            generic::read_batch(batch)
        }
    }
}

#[cfg(feature = "programs")]
pub mod scenario {
    pub use self::action as deed;
    pub use self::diagnostic as mistake;
    pub use self::evaluate as judge;
    pub use self::model as script;
    pub use self::scheduler as director;
    pub use self::trigger as moment;
    pub use kvraft_scenario::*;
    pub use kvraft_scenario::{
        ClusterObservation as Sight, Diagnostic as Mistake, ExpectationResult as Held,
        ExpectationScope as Of, StepScheduler as Director,
    };

    pub mod action {
        pub use kvraft_scenario::action::*;
        pub use kvraft_scenario::action::{AdminStep as Order, StepAction as Deed};
    }

    pub mod diagnostic {
        pub use kvraft_scenario::diagnostic::*;
        pub use kvraft_scenario::diagnostic::{Diagnostic as Mistake, SourcePosition as Place};
    }

    pub mod evaluate {
        pub use kvraft_scenario::evaluate::*;
        pub use kvraft_scenario::evaluate::{ExpectationResult as Held, evaluate as judge};
    }

    pub mod expectation {
        pub use kvraft_scenario::expectation::OperationKind as Calls;
        pub use kvraft_scenario::expectation::*;
    }

    pub mod model {
        pub use kvraft_scenario::model::ExpectationScope as Of;
        pub use kvraft_scenario::model::*;
    }

    pub mod scheduler {
        pub use kvraft_scenario::scheduler::*;
        pub use kvraft_scenario::scheduler::{
            ClusterObservation as Sight, StepScheduler as Director,
        };
    }

    pub mod trigger {
        pub use kvraft_scenario::trigger::Trigger as Moment;
        pub use kvraft_scenario::trigger::*;
    }
}

#[cfg(feature = "programs")]
pub mod sim {
    pub use self::bug_search as steering;
    pub use self::fault_patterns as scripts;
    pub use self::format as words;
    pub use self::scenario_runner as stage;
    pub use self::simulation as world;
    pub use self::swarm as flavour;
    pub use self::trace as story;
    pub use kvraft_sim::*;
    pub use kvraft_sim::{
        CoverageEvent as Seen, PropertyViolation as Broken, RunSettings as Setting,
        SimulationOptions as Plan, admin as operators, liveness as peace, node_step as turns,
        run_schedule as live, trace_logs as telling,
    };

    pub mod bug_search {
        pub use self::search_for as steering;
        use crate::consensus::raft::Raft;
        use crate::known_bugs::Bug;
        use kvraft_sim::SimulatedCore;
        pub use kvraft_sim::bug_search::BugSearch as Steering;
        pub use kvraft_sim::bug_search::*;

        pub fn search_for(bug: Bug) -> BugSearch {
            Raft::search_for(bug)
        }
    }

    pub mod coverage {
        pub use kvraft_sim::coverage::CoverageEvent as Seen;
        pub use kvraft_sim::coverage::*;
    }

    pub mod fault_patterns {
        pub use kvraft_sim::fault_patterns::FaultPattern as Script;
        pub use kvraft_sim::fault_patterns::*;
    }

    pub mod faults {
        pub use kvraft_sim::faults::ActiveFault as InForce;
        pub use kvraft_sim::faults::*;
    }

    pub mod format {
        pub use self::{is_notable as is_worth_telling, peer_message as letter};
        use crate::consensus::raft::{Message, Raft};
        use kvraft_engine::link::Class;
        use kvraft_engine::replica::{Observation, PeerMessage};
        pub use kvraft_sim::format::duration as span;
        pub use kvraft_sim::format::*;
        use kvraft_sim::{SimulatedCore, format as generic};

        pub fn consensus(message: &Message) -> String {
            Raft::describe(message)
        }

        pub fn observation(observation: &Observation<Raft>) -> Option<String> {
            generic::observation(observation)
        }

        pub fn is_notable(message: &PeerMessage<Message>) -> bool {
            matches!(message, PeerMessage::Consensus(message) if Raft::is_notable(message))
        }

        pub fn peer_message(message: &PeerMessage<Message>) -> String {
            generic::peer_message::<Raft>(message)
        }

        pub fn class_and_size(message: &PeerMessage<Message>) -> (Class, usize) {
            generic::class_and_size::<Raft>(message)
        }
    }

    pub mod node {
        use crate::consensus::raft::Raft;
        pub use kvraft_sim::node::*;
        pub type Node = kvraft_sim::node::Node<Raft>;
    }

    pub mod script {
        use crate::consensus::raft::Raft;
        pub type Script = kvraft_sim::script::Script<Raft>;
        pub type ScriptEvent = kvraft_sim::script::ScriptEvent<Raft>;
    }

    pub mod properties {
        pub use self::log_model as mirror;
        use crate::consensus::raft::Raft;
        pub use kvraft_sim::properties::*;
        pub use kvraft_sim::properties::{PropertyResult as Checked, PropertyViolation as Broken};
        pub use kvraft_sim::raft::{
            check_quorum, election_safety, leader_append_only, leader_completeness, pre_vote,
            transfer,
        };
        pub type Properties = kvraft_sim::properties::Properties<Raft>;

        pub mod expectation {
            pub use kvraft_sim::properties::expectation::unmet as disappointed;
            pub use kvraft_sim::properties::expectation::*;
        }

        pub mod log_model {
            pub use kvraft_sim::properties::log_model::LogModel as Mirror;
            pub use kvraft_sim::properties::log_model::*;
        }

        pub mod state_machine_safety {
            pub use kvraft_sim::properties::state_machine_safety::COMMITS_STAY as FOR_EVER;
            pub use kvraft_sim::properties::state_machine_safety::*;
        }
    }

    pub mod scenario_runner {
        pub use kvraft_sim::scenario_runner::SimScenarioRunner as Stage;
        pub use kvraft_sim::scenario_runner::*;

        pub mod faults {
            pub use kvraft_sim::scenario_runner::faults::unsupported_steps as refusals;
            pub use kvraft_sim::scenario_runner::faults::*;
        }
    }

    pub mod schedule {
        pub use kvraft_sim::schedule::*;
        pub use kvraft_sim::schedule::{
            CrashLoss as Loss, FaultTrigger as When, OperatorRequest as Errand,
            RunSettings as Setting, SimFaultKind as What,
        };
    }

    pub mod shrink {
        pub use kvraft_sim::shrink::MAX_RUNS as MAX_LIVES;
        pub use kvraft_sim::shrink::*;
    }

    pub mod simulation {
        pub use self::{InFlightMessage as Letter, Simulation as World};
        use crate::consensus::raft::Raft;
        pub use kvraft_sim::simulation::ScheduledEvent as Happening;
        pub use kvraft_sim::simulation::*;
        pub type InFlightMessage = kvraft_sim::simulation::InFlightMessage<Raft>;
        pub type Simulation = kvraft_sim::simulation::Simulation<Raft>;
    }

    pub mod swarm {
        pub use kvraft_sim::swarm::*;
        pub use kvraft_sim::swarm::{FaultCategory as Kind, SimulationOptions as Plan};
    }

    pub mod trace {
        pub use kvraft_sim::trace::Trace as Story;
        pub use kvraft_sim::trace::*;
    }
}

pub mod storage {
    pub use kvraft_engine::storage::*;
    pub use kvraft_engine::storage::{
        DamagedEntry as Damaged, DiskFaultInjector as Ailment, DiskFaultPolicy as Trouble,
        InvalidDiskFault as InvalidTrouble, ReadOnlyDisk as FileView, TornTail as Tear,
        WriteTimings as Times,
    };

    pub mod disk {
        pub use kvraft_engine::storage::disk::WriteTimings as Times;
        pub use kvraft_engine::storage::disk::*;
    }

    pub mod file_disk {
        pub use kvraft_engine::storage::file_disk::*;
        pub use kvraft_engine::storage::file_disk::{
            DiskFaultInjector as Ailment, ReadOnlyDisk as FileView,
        };
    }

    pub mod inspect {
        pub use kvraft_engine::storage::inspect::*;
        pub use kvraft_engine::storage::inspect::{
            InspectedRecord as RecordSeen, InspectedSegment as SegmentSeen,
            InspectedSnapshot as SnapshotSeen,
        };
    }
}

pub mod supervisor {
    pub use self::leak_check as receipt;
    pub use self::monitoring as ops;
    pub use self::offline_log as offline;
    pub use kvraft_supervisor::*;
    pub use kvraft_supervisor::{SupervisorError as DaemonError, SupervisorExit as Ended};

    pub mod backup {
        pub use kvraft_supervisor::backup::*;
        pub use kvraft_supervisor::backup::{BackupInfo as Facts, SnapshotVerifier as Check};
    }

    pub mod launch {
        pub use kvraft_supervisor::launch::*;
        pub use kvraft_supervisor::launch::{
            RequestedSettings as Wanted, ShutdownReport as Receipt, StartOptions as Start,
            describe_not_ready as what_is_missing, wait_until_clean as look_until_clean,
        };
    }

    pub mod leak_check {
        pub use kvraft_supervisor::leak_check::*;
        pub use kvraft_supervisor::leak_check::{LeakReport as Leftovers, find_leaks as look};
    }

    pub mod lifecycle {
        pub use kvraft_supervisor::lifecycle::*;
        pub use kvraft_supervisor::lifecycle::{LifecycleAction as Do, StartReason as Reason};
    }

    pub mod monitoring {
        pub use kvraft_supervisor::monitoring::*;
        pub use kvraft_supervisor::monitoring::{Sidecar as SideCar, alert_windows as windows};

        pub mod files {
            pub use kvraft_supervisor::monitoring::files::MonitoringPaths as Places;
            pub use kvraft_supervisor::monitoring::files::*;
        }
    }

    pub mod offline_log {
        use std::path::Path;

        pub use self::inspect as look;
        use crate::consensus::raft::Raft;
        use crate::consensus::{Configuration, SnapshotMetadata};
        use crate::types::{LogIndex, Term};
        use bytes::Bytes;
        use kvraft_engine::kv::StateMachine;
        use kvraft_engine::storage::Identity;
        use kvraft_supervisor::hard_state_format::HardStateFormat;
        use kvraft_supervisor::offline_log as generic;
        pub use kvraft_supervisor::offline_log::LogSummary as Held;
        pub use kvraft_supervisor::offline_log::*;

        const FORMAT: HardStateFormat = HardStateFormat::of::<Raft>();

        pub fn inspect(directory: &Path, identity: Identity) -> Result<LogSummary, OfflineError> {
            generic::inspect(directory, identity, FORMAT)
        }

        pub fn append_configuration(
            directory: &Path,
            identity: Identity,
            configuration: Configuration,
            term: Term,
        ) -> Result<LogIndex, OfflineError> {
            generic::append_configuration(directory, identity, FORMAT, configuration, term)
        }

        pub fn seed(
            directory: &Path,
            identity: Identity,
            segment_bytes: u64,
            mark: &SnapshotMetadata,
            parts: &mut dyn FnMut() -> Result<Option<Bytes>, String>,
        ) -> Result<StateMachine, OfflineError> {
            generic::seed(directory, identity, FORMAT, segment_bytes, mark, parts)
        }
    }

    pub mod recover {
        pub use kvraft_supervisor::recover::*;
        pub use kvraft_supervisor::recover::{RecoveryPlan as Plan, RecoveryResult as Recovered};
    }

    pub mod spawn {
        pub use kvraft_supervisor::spawn::*;
        pub use kvraft_supervisor::spawn::{
            ProgramNotFound as NoProgram, open_stderr_file as words_file,
        };
    }
}

#[cfg(feature = "programs")]
pub mod trial {
    pub use self::admin_action as errand;
    pub use self::disruptions as casualties;
    pub use self::final_checks as finish;
    pub use self::history_handle as tape;
    pub use self::history_writer as recorder;
    pub use self::leader_monitor as watch;
    pub use self::lease_tracker as lives;
    pub use self::load_generator as load;
    pub use self::node_endpoints as site;
    pub use self::planned_operation as wish;
    pub use self::scenario_runner as performance;
    pub use self::watchers as onlookers;
    pub use kvraft_trial::*;
    pub use kvraft_trial::{
        HistoryHandle as Tape, InjectedFault as Injury, LeaderMonitor as Watch,
        LiveScenarioRunner as Performance, LoadGenerator as Load, NodeEndpoints as Site,
        TrialCheck as Expectation, TrialOptions as Setup, TrialRecording as Record,
        TrialResult as Judgement, TrialVerdict as Verdict, WorkloadKind as Kind,
        WorkloadReads as Reads,
    };

    pub mod admin_action {
        pub use kvraft_trial::admin_action::*;
        pub use kvraft_trial::admin_action::{ResolvedAdminAction as Errand, execute as carry_out};
    }

    pub mod disruptions {
        pub use kvraft_trial::disruptions::*;
        pub use kvraft_trial::disruptions::{
            DisruptionTotals as Toll, Disruptions as Casualties, SnapshotInstalls as Installed,
        };
    }

    pub mod drill {
        pub use self::operator_actions as deeds;
        pub use kvraft_trial::drill::*;
        pub use kvraft_trial::drill::{
            DrillOptions as Plan, cancel as call_off, check_preconditions as may_begin,
        };

        pub mod operator_actions {
            pub use kvraft_trial::drill::operator_actions::*;
            pub use kvraft_trial::drill::operator_actions::{
                OperatorAction as Deed, action_from_event as deed,
            };
        }
    }

    pub mod final_checks {
        pub use kvraft_trial::final_checks::*;
        pub use kvraft_trial::final_checks::{
            EQUAL_REPLICAS as EQUAL, FinalChecks as Concluded, check_history_complete as is_whole,
            run_final_checks as conclude,
        };
    }

    pub mod generator {
        pub use kvraft_trial::generator::*;
        pub use kvraft_trial::generator::{
            KeyPool as Keys, lease_id_range as leases, lock_service_prefix as beneath_locks,
        };
    }

    pub mod history_handle {
        pub use kvraft_trial::history_handle::*;
        pub use kvraft_trial::history_handle::{ClockFaultGuard as Upset, HistoryHandle as Tape};
    }

    pub mod history_writer {
        pub use kvraft_trial::history_writer::*;
        pub use kvraft_trial::history_writer::{
            HistoryWriter as Recorder, Invocation as Asked, OperationEnd as Ended,
            RecordedHistory as Recording, TrialProgress as Progress,
        };
    }

    pub mod leader_monitor {
        pub use kvraft_trial::leader_monitor::LeaderMonitor as Watch;
        pub use kvraft_trial::leader_monitor::*;
    }

    pub mod lease_tracker {
        pub use kvraft_trial::lease_tracker::*;
        pub use kvraft_trial::lease_tracker::{
            LeaseTracker as Lives, unknown_revoke_events as doubt,
        };
    }

    pub mod load_generator {
        pub use kvraft_trial::load_generator::*;
        pub use kvraft_trial::load_generator::{LoadGenerator as Load, StoppedLoad as Left};
    }

    pub mod nemesis {
        pub use self::fault_kinds as table;
        pub use kvraft_trial::nemesis::InjectedFault as Injury;
        pub use kvraft_trial::nemesis::*;

        pub mod fault_kinds {
            pub use kvraft_trial::nemesis::fault_kinds::*;
            pub use kvraft_trial::nemesis::fault_kinds::{
                FAULT_KINDS as TABLE, NemesisFaultKind as Row, by_name as row,
            };
        }

        pub mod plan {
            pub use kvraft_trial::nemesis::plan::*;
            pub use kvraft_trial::nemesis::plan::{NemesisPlan as Plan, PlannedFault as Planned};
        }
    }

    pub mod node_endpoints {
        pub use kvraft_trial::node_endpoints::NodeEndpoints as Site;
        pub use kvraft_trial::node_endpoints::*;
    }

    pub mod planned_operation {
        pub use kvraft_trial::planned_operation::PlannedOperation as Wish;
        pub use kvraft_trial::planned_operation::*;
    }

    pub mod run {
        pub use kvraft_trial::run::TrialOptions as Setup;
        pub use kvraft_trial::run::*;
    }

    pub mod scenario_runner {
        pub use kvraft_trial::scenario_runner::*;
        pub use kvraft_trial::scenario_runner::{
            LiveScenarioRunner as Performance, POLL_INTERVAL as GLANCE, TimedMessage as Told,
        };
    }

    pub mod statistics {
        pub use kvraft_trial::statistics::*;
        pub use kvraft_trial::statistics::{FaultKindStatistics as OfKind, LeaderTime as Led};
    }

    pub mod verdict {
        pub use kvraft_trial::verdict::*;
        pub use kvraft_trial::verdict::{
            ClusterDescription as About, TrialCheck as Expectation, TrialRecording as Record,
            TrialResult as Judgement, TrialVerdict as Verdict,
        };
    }

    pub mod watchers {
        pub use kvraft_trial::watchers::*;
        pub use kvraft_trial::watchers::{
            WatchObservations as Seen, WatchPeriod as Stand, Watchers as Onlookers,
        };
    }

    pub mod workload {
        pub use kvraft_trial::workload::*;
        pub use kvraft_trial::workload::{WorkloadKind as Kind, WorkloadReads as Reads};
    }
}

pub mod types {
    pub use kvraft_consensus::types::*;
    pub use kvraft_consensus::types::{RequestId as Ticket, WriteId as Seq};
}

pub mod units {
    pub use kvraft_text::units::parse_fraction as parse_share;
    pub use kvraft_text::units::*;
}

pub mod verify {
    pub use self::explanation as story;
    pub use self::multi_key as cells;
    pub use kvraft_checker::*;

    pub mod explanation {
        pub use kvraft_checker::explanation::*;
        pub use kvraft_checker::explanation::{
            ExplainedOperation as Told, Explanation as Story, explain as tell,
            format_value as shown_value, violation_reason as why_not,
        };
    }

    pub mod generate {
        pub use kvraft_checker::generate::GeneratorOptions as Plan;
        pub use kvraft_checker::generate::*;
    }

    pub mod history {
        pub use kvraft_checker::history::*;
        pub use kvraft_checker::history::{
            HistoryPosition as Moment, KeyKind as Kind, TxnAction as Deed,
        };
    }

    pub mod judge {
        pub use kvraft_checker::judge::*;
        pub use kvraft_checker::judge::{
            SubjectVerdict as Judged, UnknownReason as Why, check_history as judge,
        };
    }

    pub mod linearizable {
        pub use kvraft_checker::linearizable::SearchVerdict as Verdict;
        pub use kvraft_checker::linearizable::*;
    }

    pub mod multi_key {
        pub use kvraft_checker::multi_key::*;
        pub use kvraft_checker::multi_key::{
            CellStep as Step, MultiKeyOperation as Cells, MultiKeyResponse as Told,
        };
    }

    pub mod register {
        pub use kvraft_checker::register::RegisterResponse as Told;
        pub use kvraft_checker::register::*;
    }

    pub mod shrink {
        pub use kvraft_checker::shrink::*;
        pub use kvraft_checker::shrink::{
            IndexedOperation as Item, Shrinkable as Part, multi_key as together,
        };
    }
}
