//! The settings of a random run, drawn from its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvraft_core_api::Config;
use kvraft_core_api::Lie;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{NodeId, Random};

#[derive(Clone, Debug)]
pub enum Misconduct {
    Lies(BTreeSet<Lie>),
    Twins,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub nodes: u64,
    pub liars: BTreeMap<NodeId, Misconduct>,
    pub bugs: EnabledBug,
    /// Length of the time of faults.
    pub duration: Duration,
    /// Mean times between two faults, and between two requests.
    pub fault_interval: Duration,
    pub pause: Duration,
    /// Longest delay of a message without a fault, and of a disk operation.
    pub delay: Duration,
    pub disk_delay: Duration,
    pub snapshot_every: u64,
    keep_entries: u64,
    /// Limit of messages, and of the entries in flight to the state machine.
    batch_bytes: usize,
}

impl Plan {
    /// Returns a run with as many liars as the group tolerates, or now and then with none.
    pub fn draw(seed: u64) -> Plan {
        let random = &mut Random::from_seed(!seed);
        let nodes = pick(random, &[4, 4, 4, 4, 4, 4, 5, 7]);
        let mut liars = BTreeMap::new();
        let count = if random.chance(0.1) { 0 } else { (nodes - 1) / 3 };
        while liars.len() < count as usize {
            let lies = Lie::draw(random);
            let misconduct =
                if random.chance(0.25) { Misconduct::Twins } else { Misconduct::Lies(lies) };
            liars.insert(NodeId(1 + random.below(nodes)), misconduct);
        }
        let millis = Duration::from_millis;
        let plan = Plan {
            seed,
            nodes,
            liars,
            bugs: EnabledBug::none(),
            duration: millis(pick(random, &[1000, 2000, 4000])),
            fault_interval: millis(pick(random, &[30, 150, 600])),
            pause: millis(pick(random, &[10, 40, 200])),
            delay: millis(pick(random, &[2, 10, 30])),
            disk_delay: millis(pick(random, &[1, 5, 15])),
            snapshot_every: pick(random, &[8, 40, u64::MAX]),
            keep_entries: pick(random, &[0, 3, 30]),
            batch_bytes: pick(random, &[400, 4000, 1 << 20]),
        };
        // Busy clients would queue more requests than the smallest blocks drain in the calm time.
        let pause = if plan.batch_bytes < 1000 { plan.pause.max(millis(40)) } else { plan.pause };
        Plan { pause, ..plan }
    }

    pub fn config(&self, id: NodeId) -> Config {
        let mut config = Config::new(id, Random::from_seed(self.seed ^ id.0 << 56).bits() >> 1);
        config.bugs = self.bugs;
        config.keep_entries = self.keep_entries;
        config.max_message_bytes = self.batch_bytes;
        config.max_applying_bytes = self.batch_bytes;
        config.snapshot_chunk_bytes = 20;
        config
    }
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}
