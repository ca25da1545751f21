//! The voting rules alone, explored exhaustively for four nodes of which one lies.
//!
//! The model has no messages. A vote, once signed, can reach any node at any time, and the liar has
//! signed everything. So a certificate exists as soon as two of the three honest nodes have signed,
//! and the liar may be the proposer of every view. Timers fire at any moment.
//!
//! A block is its view, one of two contents, and its parent. The model takes a block's parent from
//! the first vote for it, which stands for the hash that binds a block to its parent.

use std::collections::BTreeSet;

const HONEST: usize = 3;
/// Honest votes in a certificate: a quorum of three, less the liar's.
const NEEDED: usize = 2;
const VIEWS: usize = 3;

/// View and content of a block.
type Name = (u8, u8);

/// The votes of one node in one view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Ballot {
    /// Bit sets of contents.
    notarize: u8,
    finalize: u8,
    nullify: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    /// Current view and ballots of each honest node.
    nodes: [(u8, [Ballot; VIEWS]); HONEST],
    /// Parent of each block that has a vote; `Some(None)` is the genesis.
    parents: [[Option<Option<Name>>; 2]; VIEWS],
}

/// Rule that an exploration leaves out.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Without {
    NotarizeOnce,
    FinalizeOnlyIfNotNullified,
    NullifyOnlyInCurrentView,
    SkipOnlyNullified,
}

fn names(views: std::ops::Range<u8>) -> impl Iterator<Item = Name> {
    views.flat_map(|view| [(view, 0), (view, 1)])
}

impl State {
    fn is_certified(&self, view: u8, has: impl Fn(Ballot) -> bool) -> bool {
        self.nodes.iter().filter(|(_, ballots)| has(ballots[view as usize])).count() >= NEEDED
    }

    fn is_notarized(&self, (view, content): Name) -> bool {
        self.is_certified(view, |ballot| ballot.notarize & 1 << content != 0)
    }

    fn is_finalized(&self, (view, content): Name) -> bool {
        self.is_certified(view, |ballot| ballot.finalize & 1 << content != 0)
    }

    fn is_nullified(&self, view: u8) -> bool {
        self.is_certified(view, |ballot| ballot.nullify)
    }

    fn parent(&self, (view, content): Name) -> Option<Option<Name>> {
        self.parents[view as usize][content as usize]
    }

    fn successors(&self, without: Option<Without>) -> Vec<State> {
        let lacks = |rule| without == Some(rule);
        let mut next = Vec::new();
        for (at, (current, ballots)) in self.nodes.into_iter().enumerate() {
            let mut step = |change: &dyn Fn(&mut State)| {
                let mut state = *self;
                change(&mut state);
                state.finalize(lacks(Without::FinalizeOnlyIfNotNullified));
                state.normalize();
                next.push(state);
            };
            for view in 0..VIEWS as u8 {
                let notarized = names(view..view + 1).any(|it| self.is_notarized(it));
                if view >= current && (notarized || self.is_nullified(view)) {
                    step(&|state| state.nodes[at].0 = view + 1);
                }
                if view == current || (view < current && lacks(Without::NullifyOnlyInCurrentView)) {
                    step(&|state| state.nodes[at].1[view as usize].nullify = true);
                }
            }
            let Some(ballot) = ballots.get(current as usize) else { continue };
            if ballot.notarize != 0 && !lacks(Without::NotarizeOnce) {
                continue;
            }
            // The two contents are alike, so the first block of a view has content 0.
            let contents = if self.parent((current, 0)).is_some() { 2 } else { 1 };
            for content in 0..contents {
                let name = (current, content);
                for parent in self.valid_parents(name, lacks(Without::SkipOnlyNullified)) {
                    step(&|state| {
                        state.nodes[at].1[current as usize].notarize |= 1 << content;
                        state.parents[current as usize][content as usize] = Some(parent);
                    });
                }
            }
        }
        next
    }

    /// Merges states that differ only in which node did what. Nodes are alike, and no rule connects
    /// the ballots of one node in different views.
    fn normalize(&mut self) {
        self.nodes
            .sort_by_key(|(current, ballots)| (*current, ballots.get(*current as usize).copied()));
        for view in 0..VIEWS {
            let first = self.nodes.partition_point(|(current, _)| *current as usize <= view);
            let mut column = self.nodes.map(|(_, ballots)| ballots[view]);
            column[first..].sort();
            self.nodes.iter_mut().zip(column).for_each(|(node, ballot)| node.1[view] = ballot);
        }
    }

    /// Lets every node sign each `Finalize` that it may. Signing less would finalize less.
    fn finalize(&mut self, even_after_nullify: bool) {
        for name @ (view, content) in names(0..VIEWS as u8) {
            let is_notarized = self.is_notarized(name);
            for (current, ballots) in &mut self.nodes {
                let ballot = &mut ballots[view as usize];
                if is_notarized && view < *current && (!ballot.nullify || even_after_nullify) {
                    ballot.finalize |= 1 << content;
                }
            }
        }
    }

    fn valid_parents(&self, name: Name, may_skip_any: bool) -> impl Iterator<Item = Option<Name>> {
        let notarized = names(0..name.0).filter(|parent| self.is_notarized(*parent)).map(Some);
        notarized.chain([None]).filter(move |parent| {
            let mut skipped = parent.map_or(0, |(view, _)| view + 1)..name.0;
            (may_skip_any || skipped.all(|view| self.is_nullified(view)))
                && self.parent(name).is_none_or(|fixed| fixed == *parent)
        })
    }

    /// Returns true if, of any two finalized blocks, one descends from the other.
    fn has_one_chain(&self) -> bool {
        let finalized: Vec<_> = names(0..VIEWS as u8).filter(|it| self.is_finalized(*it)).collect();
        finalized.windows(2).all(|pair| {
            std::iter::successors(Some(pair[1]), |it| self.parent(*it).flatten())
                .any(|it| it == pair[0])
        })
    }
}

/// Returns all reachable states, or one with two conflicting finalized blocks.
fn explore(without: Option<Without>) -> Result<BTreeSet<State>, State> {
    let (mut seen, mut open) = (BTreeSet::from([State::default()]), vec![State::default()]);
    while let Some(state) = open.pop() {
        if !state.has_one_chain() {
            return Err(state);
        }
        open.extend(state.successors(without).into_iter().filter(|next| seen.insert(*next)));
    }
    Ok(seen)
}

#[test]
#[ignore = "slow"]
fn no_reachable_state_has_conflicting_finalized_blocks() {
    let states = explore(None).unwrap();
    println!("{} states", states.len());
    let finalizes = |state: &State, view| names(view..view + 1).any(|it| state.is_finalized(it));
    for state in &states {
        for view in 0..VIEWS as u8 {
            assert!(names(view..view + 1).filter(|it| state.is_notarized(*it)).count() <= 1);
            assert!(!(finalizes(state, view) && state.is_nullified(view)), "{state:?}");
        }
    }
    let skips_a_notarized_block = |state: &State| {
        state.is_notarized((1, 0))
            && state.is_finalized((2, 0))
            && state.parent((2, 0)) == Some(Some((0, 0)))
    };
    assert!(states.iter().any(skips_a_notarized_block));
    assert!(states.iter().any(|state| (0..VIEWS as u8).all(|view| finalizes(state, view))));
}

#[test]
#[ignore = "slow"]
fn every_rule_is_needed() {
    use Without::*;
    for rule in
        [NotarizeOnce, FinalizeOnlyIfNotNullified, NullifyOnlyInCurrentView, SkipOnlyNullified]
    {
        assert!(explore(Some(rule)).is_err(), "{rule:?}");
    }
}
