//! Patterns of slowness and load, drawn from a seed.

use std::time::Duration;

use kvraft_chaos::link::{Distribution, Policy};
use kvraft_types::Random;

/// Delay of a healthy link.
const NEARBY: Duration = Duration::from_micros(200);

#[derive(Clone, Debug)]
pub struct Pattern {
    pub seed: u64,
    pub nodes: usize,
    pub slowness: Slowness,
    /// Number of the first nodes whose links are slow. Node 0 leads at first.
    pub sick: usize,
    pub timing: Timing,
    /// Loads that follow each other, for equal times.
    pub loads: Vec<Load>,
}

#[derive(Clone, Debug)]
pub enum Slowness {
    Delay(Duration),
    LongTail(Duration),
    Loss(f64),
    BytesPerSecond(u64),
    /// Each node's distance from a hub, through which all of its traffic goes.
    Sites(Vec<Duration>),
}

#[derive(Clone, Copy, Debug)]
pub enum Timing {
    Steady,
    Periodic {
        slow: Duration,
        fast: Duration,
    },
    /// Each slow or fast phase has a random length, up to this one.
    Random(Duration),
}

/// Clients that each wait for their response, and put at most once in an `interval`.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub clients_per_node: usize,
    pub value_bytes: usize,
    pub interval: Duration,
}

fn millis(random: &mut Random, from: u64, to: u64) -> Duration {
    random.duration(Duration::from_millis(from)..Duration::from_millis(to))
}

fn choose<T: Copy>(random: &mut Random, options: &[T]) -> T {
    options[random.below(options.len() as u64) as usize]
}

impl Load {
    fn draw(random: &mut Random, has_narrow_links: bool) -> Load {
        // Only large values show a narrow link, and elsewhere they would just slow the simulator.
        let sizes = if has_narrow_links { [500, 4_000, 20_000] } else { [16, 100, 500] };
        Load {
            clients_per_node: choose(random, &[1, 1, 2]),
            value_bytes: choose(random, &sizes),
            interval: Duration::from_millis(choose(random, &[20, 50, 100, 200])),
        }
    }
}

impl Pattern {
    /// Draws a pattern in which a minority with the leader is slow, or the nodes are far apart.
    pub fn unequal(seed: u64) -> Pattern {
        let random = &mut Random::from_seed(seed);
        let nodes = choose(random, &[3, 5]);
        if seed % 5 == 4 {
            let distances = (0..nodes).map(|_| millis(random, 0, 12) * choose(random, &[1, 5]));
            let slowness = Slowness::Sites(distances.collect());
            let loads = vec![Load::draw(random, false)];
            return Pattern { seed, nodes, slowness, sick: nodes, timing: Timing::Steady, loads };
        }
        let sick = 1 + random.below(nodes as u64 / 2) as usize;
        Pattern::draw(seed, random, nodes, sick, 1)
    }

    /// Draws a pattern in which all links are equally slow, and the load changes.
    pub fn uniform(seed: u64) -> Pattern {
        let random = &mut Random::from_seed(!seed);
        let nodes = choose(random, &[3, 3, 5]);
        let loads = choose(random, &[1, 4]);
        Pattern::draw(seed, random, nodes, nodes, loads)
    }

    fn draw(seed: u64, random: &mut Random, nodes: usize, sick: usize, loads: usize) -> Pattern {
        let slowness = match random.below(4) {
            0 => Slowness::Delay(millis(random, 5, 100)),
            1 => Slowness::LongTail(millis(random, 2, 20)),
            2 => Slowness::Loss(choose(random, &[0.05, 0.1, 0.2])),
            _ => Slowness::BytesPerSecond(choose(random, &[64 << 10, 128 << 10, 512 << 10])),
        };
        let timing = match random.below(3) {
            0 => Timing::Steady,
            1 => Timing::Periodic {
                slow: millis(random, 100, 4_000),
                fast: millis(random, 100, 4_000),
            },
            _ => Timing::Random(millis(random, 200, 8_000)),
        };
        let has_narrow_links = matches!(slowness, Slowness::BytesPerSecond(_));
        let loads = (0..loads).map(|_| Load::draw(random, has_narrow_links)).collect();
        Pattern { seed, nodes, slowness, sick, timing, loads }
    }

    /// Returns the policy of a link in a slow or a fast phase.
    pub fn policy(&self, from: usize, to: usize, is_slow: bool) -> Policy {
        let healthy = Policy { delay: NEARBY, ..Policy::default() };
        if !is_slow || from.min(to) >= self.sick {
            return healthy;
        }
        match self.slowness {
            Slowness::Delay(delay) => Policy { delay, ..healthy },
            Slowness::LongTail(jitter) => Policy {
                delay: jitter / 2,
                jitter,
                distribution: Distribution::LongTail,
                ..healthy
            },
            Slowness::Loss(loss) => Policy { loss, ..healthy },
            Slowness::BytesPerSecond(rate) => Policy { rate: Some(rate), ..healthy },
            Slowness::Sites(ref sites) => Policy { delay: sites[from] + sites[to], ..healthy },
        }
    }

    /// Returns the length of the next phase.
    pub fn phase(&self, random: &mut Random, is_slow: bool) -> Duration {
        match self.timing {
            Timing::Steady => Duration::from_secs(86_400),
            Timing::Periodic { slow, .. } if is_slow => slow,
            Timing::Periodic { fast, .. } => fast,
            Timing::Random(longest) => random.duration(longest / 20..longest),
        }
    }

    /// Returns the nodes among which is the best fixed leader. Equal nodes count once.
    pub fn candidates(&self) -> Vec<usize> {
        match self.slowness {
            Slowness::Sites(_) => (0..self.nodes).collect(),
            _ => vec![0, self.sick],
        }
    }
}
