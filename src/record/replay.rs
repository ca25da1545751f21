//! Replays a recording step by step, and compares the results.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::digest;
use super::format::{Record, State};
use super::reader::{Damage, Reader};
use crate::consensus::{Checkpoint, Consensus, Effect, Input};
use crate::types::Instant;

/// Result of the replay of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// Number of steps that were replayed with the recorded effects.
    pub steps: u64,
    /// Number of states that were compared, including the checkpoint.
    pub states: u64,
    /// Last recorded state that the replay has reached; `None` before the checkpoint.
    pub reached: Option<State>,
    /// Times of the first and the last replayed step, in nanoseconds of Unix time.
    pub span: Option<(u64, u64)>,
    pub ending: Ending,
}

/// Reason why a replay has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The recording ended regularly.
    Whole,
    /// The recording has no regular end: it is still being written, or its node was killed.
    Open,
    /// The core found a broken invariant, in the step in which the recorded node stopped, too.
    Died { why: String },
    /// The rest of the recording cannot be read.
    Damaged(Damage),
    /// The step after the successfully replayed ones differs from the recording.
    Diverged(Divergence),
}

/// First difference between a recording and its replay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Divergence {
    #[error("its effects have the digest {replayed:016x}, but {recorded:016x} was recorded")]
    Effects { recorded: u64, replayed: u64 },
    #[error("the state before it has the digest {replayed:016x}, but {recorded:016x} was recorded")]
    State { recorded: u64, replayed: u64 },
    #[error("the core finds a broken invariant in the replay, but not in the recording: {why}")]
    Panicked { why: String },
    #[error("the core continues in the replay, but stopped its node in the recording")]
    Survived,
    /// The records have an impossible order, such as a step without a checkpoint before it, or
    /// effects without a step.
    #[error("the records are in an invalid order")]
    Nonsense,
}

/// Replayed step.
#[derive(Debug)]
pub struct Seen<'a, C: Consensus> {
    /// Time in nanoseconds of Unix time.
    pub unix: u64,
    pub before: &'a Checkpoint,
    pub input: &'a Input<C>,
    pub effects: &'a [Effect<C>],
    /// Core after the step.
    pub core: &'a C,
}

/// Replays `records`, and passes each step to `see`: all steps with the recorded effects, and the
/// first one that differs, if there is one.
pub fn replay<C: Consensus>(
    mut records: Reader<'_, C>,
    see: &mut dyn FnMut(&Seen<'_, C>),
) -> Replayed {
    let none = Replayed { steps: 0, states: 0, reached: None, span: None, ending: Ending::Open };
    let mut life = match records.next() {
        None => return none,
        Some(Err(damage)) => return Replayed { ending: Ending::Damaged(damage), ..none },
        Some(Ok(Record::Checkpoint { state, core })) => {
            Life { core, asked: None, noted: state, replayed: none }
        }
        Some(Ok(_)) => {
            return Replayed { ending: Ending::Diverged(Divergence::Nonsense), ..none };
        }
    };
    let ending = life.compare(life.noted).and_then(|()| {
        records.try_for_each(|record| life.go_on(record.map_err(Ending::Damaged)?, see))?;
        life.last_words(see)
    });
    Replayed { ending: ending.err().unwrap_or(Ending::Open), ..life.replayed }
}

/// Core during a replay.
struct Life<C: Consensus> {
    core: C,
    /// Next input, until its recorded effects are known.
    asked: Option<(Instant, Input<C>)>,
    /// Last recorded state.
    noted: State,
    replayed: Replayed,
}

impl<C: Consensus> Life<C> {
    fn go_on(
        &mut self,
        record: Record<Input<C>, C>,
        see: &mut dyn FnMut(&Seen<'_, C>),
    ) -> Result<(), Ending> {
        match (record, self.asked.take()) {
            (Record::Step { now, input }, None) => {
                self.asked = Some((now, input));
                Ok(())
            }
            (Record::Effects { digest }, Some((now, input))) => self.step(now, input, digest, see),
            (Record::State(state), None) => self.compare(state),
            (Record::End(state), None) => {
                self.compare(state)?;
                Err(Ending::Whole)
            }
            _ => Err(Ending::Diverged(Divergence::Nonsense)),
        }
    }

    /// Compares the core with its recorded state.
    fn compare(&mut self, state: State) -> Result<(), Ending> {
        self.noted = state;
        let (recorded, replayed) = (state.digest, digest::of(&self.core));
        if recorded != replayed {
            return Err(Ending::Diverged(Divergence::State { recorded, replayed }));
        }
        self.replayed.states += 1;
        self.replayed.reached = Some(state);
        Ok(())
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<C>,
        recorded: u64,
        see: &mut dyn FnMut(&Seen<'_, C>),
    ) -> Result<(), Ending> {
        let panicked = |why| Ending::Diverged(Divergence::Panicked { why });
        let replayed = self.live(now, input, see).map_err(panicked)?;
        if recorded != replayed {
            return Err(Ending::Diverged(Divergence::Effects { recorded, replayed }));
        }
        let unix = self.noted.unix_at(now);
        let from = self.replayed.span.map_or(unix, |(from, _)| from);
        self.replayed.span = Some((from, unix));
        self.replayed.steps += 1;
        Ok(())
    }

    /// Replays a last step without recorded effects, which must have stopped the node.
    fn last_words(&mut self, see: &mut dyn FnMut(&Seen<'_, C>)) -> Result<(), Ending> {
        let Some((now, input)) = self.asked.take() else { return Ok(()) };
        Err(match self.live(now, input, see) {
            Err(why) => Ending::Died { why },
            Ok(_) => Ending::Diverged(Divergence::Survived),
        })
    }

    /// Passes an input to the core. Returns the digest of its effects, or the message of its panic.
    fn live(
        &mut self,
        now: Instant,
        input: Input<C>,
        see: &mut dyn FnMut(&Seen<'_, C>),
    ) -> Result<u64, String> {
        let before = self.core.checkpoint();
        let core = &mut self.core;
        let told = input.clone();
        // A replica does the same. A core that has panicked is not used again.
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            let effects = core.step(now, told);
            core.assert_invariants(&before);
            effects
        }));
        let effects = stepped.map_err(|panic| words(panic.as_ref()))?;
        let (unix, core) = (self.noted.unix_at(now), &self.core);
        see(&Seen { unix, before: &before, input: &input, effects: &effects, core });
        Ok(digest::of(&effects))
    }
}

fn words(panic: &(dyn Any + Send)) -> String {
    match (panic.downcast_ref::<&str>(), panic.downcast_ref::<String>()) {
        (Some(words), _) => (*words).to_owned(),
        (_, Some(words)) => words.clone(),
        _ => "no panic message".to_owned(),
    }
}
