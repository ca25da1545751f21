pub use self::admin as operators;
pub use self::bug_search as steering;
pub use self::fault_patterns as scripts;
pub use self::format as words;
pub use self::liveness as peace;
pub use self::node_step as turns;
pub use self::scenario_runner as stage;
pub use self::simulation as world;
pub use self::swarm as flavour;
pub use self::trace as story;
pub use self::trace_logs as telling;
pub use kvraft_sim::shrink::shrink;
pub use kvraft_sim::{
    Algorithm, Bias, Coverage, CoverageEvent as Seen, CoverageEvent, PropertyViolation as Broken,
    PropertyViolation, Report, Rule, RunSettings as Setting, RunSettings, Schedule, Simulate,
    SimulatedCore, SimulationOptions as Plan, SimulationOptions, draw, run, run_schedule as live,
    run_schedule,
};

pub mod admin {}

pub mod bug_search {
    pub use self::search_for as steering;
    use crate::consensus::raft::Raft;
    use crate::known_bugs::Bug;
    use kvraft_sim::SimulatedCore;
    pub use kvraft_sim::bug_search::{BugSearch as Steering, BugSearch, search_for_access};

    pub fn search_for(bug: Bug) -> BugSearch {
        Raft::search_for(bug)
    }
}

pub mod clients {
    pub use kvraft_sim::clients::Clients;
}

pub mod coverage {
    pub use kvraft_sim::coverage::{Coverage, CoverageEvent as Seen, CoverageEvent};
}

pub mod fault_combinations {
    pub use kvraft_sim::fault_combinations::combine;
}

pub mod fault_patterns {
    pub use kvraft_sim::fault_patterns::{FaultPattern as Script, FaultPattern};
}

pub mod faults {
    pub use kvraft_sim::simulation::{ActiveFault as InForce, ActiveFault};
}

pub mod format {
    pub use self::is_notable as is_worth_telling;
    pub use self::peer_message as letter;
    use crate::consensus::raft::{Message, Raft};
    use kvraft_chaos::link::Class;
    use kvraft_replica::{Observation, PeerMessage};
    pub use kvraft_sim::format::{
        command, configuration, duration as span, duration, entry, payload, request, response,
        write,
    };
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

pub mod liveness {
    pub use kvraft_sim::liveness::limit_jitter;
}

pub mod node {
    use crate::consensus::raft::Raft;
    pub use kvraft_sim::node::CLUSTER;
    pub type Node = kvraft_sim::node::Node<Raft>;
}

pub mod node_step {}

pub mod properties {
    pub use self::log_model as mirror;
    use crate::consensus::raft::Raft;
    pub use kvraft_sim::properties::{
        PropertyResult as Checked, PropertyResult, PropertyViolation as Broken, PropertyViolation,
        Rule, with_term_and_vote,
    };
    pub type Properties = kvraft_sim::properties::Properties<Raft>;

    pub mod access_control {
        pub use kvraft_sim::properties::access_control::{AccessControl, RULE};
    }

    pub mod check_quorum {
        pub use kvraft_sim::raft::check_quorum::{RULE, leads_since};
    }

    pub mod durability {
        pub use kvraft_sim::properties::durability::{
            Promises, RULE, entry_is_durable, recovered, vote_is_durable,
        };
    }

    pub mod election_safety {
        pub use kvraft_sim::raft::election_safety::{ElectionSafety, ONE_VOTE, RULE};
    }

    pub mod exactly_once {
        pub use kvraft_sim::properties::exactly_once::{ExactlyOnce, RULE};
    }

    pub mod expectation {
        pub use kvraft_sim::properties::expectation::{RULE, unmet as disappointed, unmet};
    }

    pub mod leader_append_only {
        pub use kvraft_sim::raft::leader_append_only::{RULE, check};
    }

    pub mod leader_completeness {
        pub use kvraft_sim::raft::leader_completeness::{RULE, check};
    }

    pub mod linearizability {
        pub use kvraft_sim::properties::linearizability::{
            RULE, answer_is_fresh, history_is_linearizable,
        };
    }

    pub mod log_matching {
        pub use kvraft_sim::properties::log_matching::{LogMatching, RULE, follows_snapshot};
    }

    pub mod log_model {
        pub use kvraft_sim::properties::log_model::{
            Chain, Log, LogModel as Mirror, LogModel, Tail,
        };
    }

    pub mod pre_vote {
        pub use kvraft_sim::raft::pre_vote::{RULE, deposes};
    }

    pub mod progress {
        pub use kvraft_sim::properties::progress::RULE;
    }

    pub mod replica_equality {
        pub use kvraft_sim::properties::replica_equality::{RULE, ReplicaEquality};
    }

    pub mod soundness {
        pub use kvraft_sim::properties::soundness::RULE;
    }

    pub mod state_machine_safety {
        pub use kvraft_sim::properties::state_machine_safety::{
            COMMITS_STAY as FOR_EVER, COMMITS_STAY, Committed, RULE,
        };
    }

    pub mod transfer {
        pub use kvraft_sim::raft::transfer::{RULE, hands_over};
    }
}

pub mod raft {
    use kvraft_consensus::Entry;
    use kvraft_consensus::raft::Message;
    use kvraft_printer::Printer;

    /// Printer of Raft's messages and entries.
    #[derive(Clone, Copy, Debug)]
    pub struct RaftPrinter(Printer);

    impl RaftPrinter {
        pub const STORE: RaftPrinter = RaftPrinter(kvraft_sim::format::PRINTER);
        pub const CORE: RaftPrinter = RaftPrinter(Printer::CORE);

        pub fn entry(&self, entry: &Entry) -> String {
            self.0.entry(entry)
        }

        pub fn message(&self, message: &Message) -> String {
            self.0.raft_message(message)
        }
    }

    pub mod check_quorum {
        pub use kvraft_sim::raft::check_quorum::{RULE, leads_since};
    }

    pub mod election_safety {
        pub use kvraft_sim::raft::election_safety::{ElectionSafety, ONE_VOTE, RULE};
    }

    pub mod leader_append_only {
        pub use kvraft_sim::raft::leader_append_only::{RULE, check};
    }

    pub mod leader_completeness {
        pub use kvraft_sim::raft::leader_completeness::{RULE, check};
    }

    pub mod pre_vote {
        pub use kvraft_sim::raft::pre_vote::{RULE, deposes};
    }

    pub mod transfer {
        pub use kvraft_sim::raft::transfer::{RULE, hands_over};
    }
}

pub mod saved_run {
    pub use kvraft_sim::saved_run::SavedRun;

    pub mod millis {
        pub use kvraft_sim::serde_time::millis::{deserialize, from_number, serialize, to_number};
    }

    pub mod millis_range {
        pub use kvraft_sim::serde_time::millis_range::{deserialize, serialize};
    }
}

pub mod scenario_runner {
    pub use kvraft_sim::scenario_state::{SimScenarioRunner as Stage, SimScenarioRunner};

    pub mod faults {
        pub use self::unsupported_steps as refusals;
        use crate::scenario::{Diagnostic, Scenario};
        use kvraft_sim::released_scenario::to_current;

        /// Returns an error for each step that the simulator does not support.
        pub fn unsupported_steps(scenario: &Scenario) -> Vec<Diagnostic> {
            kvraft_sim::scenario_runner::faults::unsupported_steps(&to_current(scenario))
        }
    }
}

pub mod schedule {
    pub use kvraft_sim::schedule::{
        ClientPlan, CrashLoss as Loss, CrashLoss, Fault, FaultTrigger as When, FaultTrigger,
        OperatorRequest as Errand, OperatorRequest, RunSettings as Setting, RunSettings, Schedule,
        SimFaultKind as What, SimFaultKind, Target,
    };
}

pub mod script {
    use crate::consensus::raft::Raft;
    pub type Script = kvraft_sim::script::Script<Raft>;
    pub type ScriptEvent = kvraft_sim::script::ScriptEvent<Raft>;
}

pub mod shrink {
    pub use kvraft_sim::shrink::{MAX_RUNS as MAX_LIVES, MAX_RUNS, shrink, shrink_with};
}

pub mod simplex {
    pub use kvraft_sim::simplex::{FAIR_EVIDENCE, SAFE_VOTES};
}

pub mod simulation {
    pub use self::InFlightMessage as Letter;
    pub use self::Simulation as World;
    use crate::consensus::raft::Raft;
    pub use kvraft_sim::properties::soundness::unsound;
    pub use kvraft_sim::simulation::{ScheduledEvent as Happening, ScheduledEvent};
    pub type InFlightMessage = kvraft_sim::script::InFlightMessage<Raft>;
    pub type Simulation = kvraft_sim::simulation::Simulation<Raft>;
}

pub mod swarm {
    pub use kvraft_sim::fault_combinations::{loss, ms};
    pub use kvraft_sim::swarm::{
        Bias, FaultCategory as Kind, FaultCategory, KINDS, SimulationOptions as Plan,
        SimulationOptions, schedule,
    };
}

pub mod trace {
    pub use kvraft_sim::trace::{Trace as Story, Trace};
}

pub mod trace_logs {}

pub mod users {
    pub use kvraft_sim::users::SEEDS;
}
