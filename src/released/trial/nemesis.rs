//! The nemesis with its released table of faults. The catalog of faults draws them.

pub use self::fault_kinds as table;
pub use super::participants::Nemesis;
pub use super::recording::{InjectedFault as Injury, InjectedFault};
pub use kvraft_trial::nemesis::heal_all_of;

pub mod fault_kinds {
    pub use self::{FAULT_KINDS as TABLE, NemesisFaultKind as Row, by_name as row};
    use kvraft_chaos::catalog::{FaultSource, RandomFault, random_faults, random_liar};
    use kvraft_chaos::released::{FaultSpec, LIAR};
    use kvraft_consensus::Algorithm;
    use kvraft_trial::nemesis::fault_kinds::needs_processes;
    use kvraft_types::{NodeId, Random};

    /// A kind of fault.
    #[derive(Debug)]
    pub struct NemesisFaultKind {
        /// Name in `--faults`, and usually in `kvctl chaos`.
        pub name: &'static str,
        /// Minimum number of nodes for which the fault makes sense.
        pub least_nodes: usize,
        /// Draws a fault of this kind.
        pub draw: fn(&mut Random, &[NodeId]) -> FaultSpec,
        /// Draws another fault, which must be active before this one begins and as long as it
        /// lasts.
        pub under: Option<fn(&mut Random) -> FaultSpec>,
    }

    impl NemesisFaultKind {
        /// True if only a supervisor of the nodes' processes can inject it.
        pub fn needs_processes(&self) -> bool {
            needs_processes(self)
        }
    }

    impl FaultSource for NemesisFaultKind {
        fn name(&self) -> &'static str {
            self.name
        }

        fn min_nodes(&self) -> usize {
            self.least_nodes
        }

        fn draw(&self, random: &mut Random, nodes: &[NodeId]) -> kvraft_chaos::FaultSpec {
            (self.draw)(random, nodes).into()
        }

        fn has_prerequisite(&self) -> bool {
            self.under.is_some()
        }

        fn draw_prerequisite(&self, random: &mut Random) -> Option<kvraft_chaos::FaultSpec> {
            self.under.map(|draw| draw(random).into())
        }
    }

    fn source(name: &str) -> &'static RandomFault {
        random_faults().find(|source| source.name == name).expect("a released kind stays")
    }

    pub(super) fn to_released(fault: kvraft_chaos::FaultSpec) -> FaultSpec {
        fault.try_into().expect("a released kind draws only released faults")
    }

    /// Defines a kind that draws like `source`, or like the catalog's source of its name.
    macro_rules! kind {
        ($name:expr, $least_nodes:expr) => {
            kind!($name, $least_nodes, source($name))
        };
        ($name:expr, $least_nodes:expr, $source:expr) => {
            NemesisFaultKind {
                name: $name,
                least_nodes: $least_nodes,
                draw: |random, nodes| to_released($source.draw(random, nodes)),
                under: None,
            }
        };
    }

    fn lose_unsynced_writes(random: &mut Random) -> FaultSpec {
        let fault = source("power-cut").draw_prerequisite(random);
        to_released(fault.expect("a power cut has a prerequisite"))
    }

    /// All kinds of fault.
    pub static FAULT_KINDS: &[NemesisFaultKind] = &[
        kind!("partition", 2),
        kind!("isolate", 2),
        kind!("one-way", 2),
        kind!("rings", 4),
        kind!("bridge", 3),
        kind!("cut", 2),
        kind!("stall", 2),
        kind!("delay", 2),
        kind!("loss", 2),
        kind!("dup", 2),
        kind!("reorder", 2),
        kind!("rate", 2),
        kind!("pause", 1),
        kind!("kill", 1),
        kind!("terminate", 1),
        kind!("crash-loop", 1),
        kind!("slow-cpu", 1),
        kind!("memory", 1),
        kind!("clock", 1),
        kind!("disk", 1),
        NemesisFaultKind { under: Some(lose_unsynced_writes), ..kind!("power-cut", 1) },
        kind!("corrupt", 3),
    ];

    /// Returns the kind that makes a node of `algorithm` lie. It is not among [`FAULT_KINDS`],
    /// because it breaks Raft.
    pub fn liar(algorithm: Algorithm) -> &'static NemesisFaultKind {
        static TOLERATED: NemesisFaultKind = kind!(LIAR, 4, random_liar(Algorithm::Bft));
        static HARMFUL: NemesisFaultKind = kind!(LIAR, 1, random_liar(Algorithm::default()));
        if algorithm.capabilities().signatures { &TOLERATED } else { &HARMFUL }
    }

    /// Returns the row with this name.
    pub fn by_name(name: &str) -> Option<&'static NemesisFaultKind> {
        FAULT_KINDS.iter().find(|kind| kind.name == name)
    }
}

pub mod plan {
    use std::time::Duration;

    pub use self::{NemesisPlan as Plan, PlannedFault as Planned};
    use super::fault_kinds::{NemesisFaultKind, to_released};
    use kvraft_chaos::catalog::FaultSource;
    use kvraft_chaos::released::FaultSpec;
    use kvraft_trial::nemesis::plan as current;
    use kvraft_types::NodeId;

    /// Planned fault.
    #[derive(Clone, Debug, PartialEq)]
    pub struct PlannedFault {
        /// Name of the kind in the table.
        pub kind: &'static str,
        pub wish: FaultSpec,
        /// Delay after the start of the round.
        pub after: Duration,
        pub lasts: Duration,
    }

    /// Faults that belong together, with the pause before them.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Round {
        pub calm: Duration,
        pub faults: Vec<PlannedFault>,
    }

    /// Endless sequence of rounds.
    #[derive(Clone, Debug)]
    pub struct NemesisPlan(pub(crate) current::NemesisPlan);

    impl NemesisPlan {
        /// Plans faults of the kinds in `fault_kinds`, except those that need more nodes.
        pub fn new(
            seed: u64,
            fault_kinds: &[&'static NemesisFaultKind],
            nodes: &[NodeId],
        ) -> NemesisPlan {
            let sources: Vec<_> =
                fault_kinds.iter().map(|kind| *kind as &dyn FaultSource).collect();
            NemesisPlan(current::NemesisPlan::new(seed, &sources, nodes))
        }
    }

    impl Iterator for NemesisPlan {
        type Item = Round;

        /// Returns `None` if there are no kinds of fault.
        fn next(&mut self) -> Option<Round> {
            let current::Round { calm, faults } = self.0.next()?;
            let convert = |current::PlannedFault { kind, wish, after, lasts }| PlannedFault {
                kind,
                wish: to_released(wish),
                after,
                lasts,
            };
            Some(Round { calm, faults: faults.into_iter().map(convert).collect() })
        }
    }
}
