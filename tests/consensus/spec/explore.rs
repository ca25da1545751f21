//! Breadth-first exploration, which finds a shortest counterexample first.
//!
//! # Why not stateright
//! The crate stateright is well maintained, and its search would be sufficient. But it keeps every
//! waiting state as a value, and calls the model for each transition. Here a state consists of
//! three cores of several kilobytes each, made of a few thousand parts that occur again and again.
//! With numbered parts, a state is a row of a dozen numbers, and a transition is a table lookup.
//! The same memory then holds two hundred million states instead of two million. The rest of a
//! model checker is this file.
//!
//! # Memory
//! For each visited state the search stores a hash of 128 bits, the previous state, and the action
//! that led to it. (Among 10⁹ states, two have the same hash with a probability below 10⁻²⁰.) A
//! trace is reconstructed by repeating its actions. Complete rows are stored only for the current
//! level and the next.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};
use std::time::{Duration, Instant};

use xxhash_rust::xxh3::xxh3_128;

use crate::spec::bounds::Bounds;
use crate::spec::world::{Action, PropertyViolation, StateSpace, World};

/// Result of an exploration.
pub struct Report {
    pub name: &'static str,
    pub states: usize,
    pub transitions: u64,
    pub depth: usize,
    /// True if all states within the bounds were visited.
    pub exhausted: bool,
    pub finding: Option<Counterexample>,
    pub took: Duration,
    pub node_states: usize,
    pub messages: usize,
    pub steps: usize,
}

pub struct Counterexample {
    pub violation: PropertyViolation,
    /// Actions from the initial state to the violation.
    pub trace: Vec<Action>,
}

/// Hasher for values that are hashes already.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("only hashes of 128 bits are hashed")
    }

    fn write_u128(&mut self, hash: u128) {
        self.0 = hash as u64;
    }
}

/// One level of the search: rows of numbers, each preceded by its length.
#[derive(Default)]
struct Level {
    words: Vec<u32>,
    count: usize,
}

struct Search {
    space: StateSpace,
    seen: HashSet<u128, BuildHasherDefault<IdentityHasher>>,
    /// Previous state of each state, and the position of the action that led from there.
    origins: Vec<(u32, u16)>,
    transitions: u64,
    next: Level,
    row: Vec<u32>,
    bytes: Vec<u8>,
    began: Instant,
}

/// Explores all states within `bounds`, or until a property is violated.
pub fn explore(bounds: Bounds) -> (Report, StateSpace) {
    let mut search = Search {
        space: StateSpace::new(bounds),
        seen: HashSet::default(),
        origins: Vec::new(),
        transitions: 0,
        next: Level::default(),
        row: Vec::new(),
        bytes: Vec::new(),
        began: Instant::now(),
    };
    let beginning = search.space.initial_world();
    search.visit(&beginning, (0, 0));
    let mut depth = 0;
    let mut first = 0;
    let (mut finding, mut exhausted) = (None, true);
    while search.next.count > 0 && finding.is_none() {
        let level = std::mem::take(&mut search.next);
        finding = search.expand(&level, first);
        first += level.count;
        depth += 1;
        if search.origins.len() > search.space.bounds.max_states {
            exhausted = search.next.count == 0;
            break;
        }
        search.print_progress(depth);
    }
    let finding = finding.map(|(broken, state, action)| Counterexample {
        trace: search.trace(state, action),
        violation: broken,
    });
    let Search { space, seen, transitions, began, .. } = search;
    let report = Report {
        name: space.bounds.name,
        states: seen.len(),
        transitions,
        depth,
        exhausted: exhausted && finding.is_none(),
        finding,
        took: began.elapsed(),
        node_states: space.nodes.len(),
        messages: space.messages.len(),
        steps: space.steps(),
    };
    (report, space)
}

impl Search {
    /// Executes all possible actions in the states of `level`. `first` is the number of its first
    /// state.
    fn expand(
        &mut self,
        level: &Level,
        first: usize,
    ) -> Option<(PropertyViolation, usize, Action)> {
        let nodes = (self.space.bounds.voters + self.space.bounds.spare) as usize;
        let mut rest = &level.words[..];
        let mut state = first;
        while let [length, tail @ ..] = rest {
            let (row, tail) = tail.split_at(*length as usize);
            rest = tail;
            let world = World::read(row, nodes);
            for (position, action) in self.space.actions(&world).into_iter().enumerate() {
                self.transitions += 1;
                let (next, broken) = self.space.act(&world, action);
                let harmless = self.space.bounds.setup.properties_only;
                if harmless && broken.as_ref().is_some_and(PropertyViolation::is_core_invariant) {
                    continue;
                }
                if let Some(broken) = broken {
                    return Some((broken, state, action));
                }
                if self.visit(&next, (state as u32, position as u16))
                    && let Some(broken) = self.space.check(&next)
                {
                    return Some((broken, state, action));
                }
            }
            state += 1;
        }
        None
    }

    /// Records `world`. Returns false if it is already known.
    fn visit(&mut self, world: &World, origin: (u32, u16)) -> bool {
        world.write(&mut self.row);
        self.bytes.clear();
        self.bytes.extend(self.row.iter().flat_map(|word| word.to_le_bytes()));
        if !self.seen.insert(xxh3_128(&self.bytes)) {
            return false;
        }
        self.origins.push(origin);
        self.next.words.push(self.row.len() as u32);
        self.next.words.extend(&self.row);
        self.next.count += 1;
        true
    }

    fn trace(&mut self, state: usize, last: Action) -> Vec<Action> {
        let mut positions = Vec::new();
        let mut at = state;
        while at > 0 {
            let (before, position) = self.origins[at];
            positions.push(position);
            at = before as usize;
        }
        let mut world = self.space.initial_world();
        let mut trace = Vec::new();
        for position in positions.into_iter().rev() {
            let action = self.space.actions(&world)[position as usize];
            world = self.space.act(&world, action).0;
            trace.push(action);
        }
        trace.push(last);
        trace
    }

    /// Prints the progress if `SPEC_VERBOSE` is set.
    fn print_progress(&self, depth: usize) {
        if std::env::var_os("SPEC_VERBOSE").is_some() {
            eprintln!(
                "  {}: depth {depth}, {} states, {} in the next level, {:.0?}",
                self.space.bounds.name,
                self.seen.len(),
                self.next.count,
                self.began.elapsed()
            );
        }
    }
}

impl Report {
    pub fn line(&self) -> String {
        let verdict = match (&self.finding, self.exhausted) {
            (Some(finding), _) => format!("BROKEN: {}", finding.violation.property),
            (None, true) => "all states".into(),
            (None, false) => "bound reached".into(),
        };
        format!(
            "{:<28} {:>11} states {:>12} transitions  depth {:>3}  {:>7.1} s  {:>6} MiB peak  \
             {} node states, {} messages, core asked {} times  {verdict}",
            self.name,
            self.states,
            self.transitions,
            self.depth,
            self.took.as_secs_f64(),
            peak_memory_mib(),
            self.node_states,
            self.messages,
            self.steps,
        )
    }
}

/// Returns the peak memory of this process.
fn peak_memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kib.unwrap_or(0) / 1024
}
