//! Replays a recording step by step, and compares the results.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::digest;
use super::format::{Record, State};
use super::reader::{Damage, Reader};
use kvraft_core_api::{Checkpoint, Consensus, Effect, Input};
use kvraft_types::Instant;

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
pub struct ReplayedStep<'a, C: Consensus> {
    /// Time in nanoseconds of Unix time.
    pub unix: u64,
    pub before: &'a Checkpoint,
    pub input: &'a Input<C>,
    pub effects: &'a [Effect<C>],
    /// Core after the step.
    pub core: &'a C,
}

/// Replays `records`, and passes each step to `on_step`: all steps with the recorded effects, and
/// the first one that differs, if there is one.
pub fn replay<C: Consensus>(
    mut records: Reader<'_, C>,
    on_step: &mut dyn FnMut(&ReplayedStep<'_, C>),
) -> Replayed {
    let none = Replayed { steps: 0, states: 0, reached: None, span: None, ending: Ending::Open };
    let mut replayer = match records.next() {
        None => return none,
        Some(Err(damage)) => return Replayed { ending: Ending::Damaged(damage), ..none },
        Some(Ok(Record::Checkpoint { state, core })) => {
            Replayer { core, pending_input: None, last_state: state, replayed: none }
        }
        Some(Ok(_)) => {
            return Replayed { ending: Ending::Diverged(Divergence::Nonsense), ..none };
        }
    };
    let ending = replayer.compare(replayer.last_state).and_then(|()| {
        records
            .try_for_each(|record| replayer.process(record.map_err(Ending::Damaged)?, on_step))?;
        replayer.replay_final_step(on_step)
    });
    Replayed { ending: ending.err().unwrap_or(Ending::Open), ..replayer.replayed }
}

/// Core during a replay.
struct Replayer<C: Consensus> {
    core: C,
    /// Next input, until its recorded effects are known.
    pending_input: Option<(Instant, Input<C>)>,
    /// Last recorded state.
    last_state: State,
    replayed: Replayed,
}

impl<C: Consensus> Replayer<C> {
    fn process(
        &mut self,
        record: Record<Input<C>, C>,
        on_step: &mut dyn FnMut(&ReplayedStep<'_, C>),
    ) -> Result<(), Ending> {
        match (record, self.pending_input.take()) {
            (Record::Step { now, input }, None) => {
                self.pending_input = Some((now, input));
                Ok(())
            }
            (Record::Effects { digest }, Some((now, input))) => {
                self.step(now, input, digest, on_step)
            }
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
        self.last_state = state;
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
        on_step: &mut dyn FnMut(&ReplayedStep<'_, C>),
    ) -> Result<(), Ending> {
        let panicked = |why| Ending::Diverged(Divergence::Panicked { why });
        let replayed = self.step_core(now, input, on_step).map_err(panicked)?;
        if recorded != replayed {
            return Err(Ending::Diverged(Divergence::Effects { recorded, replayed }));
        }
        let unix = self.last_state.unix_at(now);
        let from = self.replayed.span.map_or(unix, |(from, _)| from);
        self.replayed.span = Some((from, unix));
        self.replayed.steps += 1;
        Ok(())
    }

    /// Replays a last step without recorded effects, which must have stopped the node.
    fn replay_final_step(
        &mut self,
        on_step: &mut dyn FnMut(&ReplayedStep<'_, C>),
    ) -> Result<(), Ending> {
        let Some((now, input)) = self.pending_input.take() else { return Ok(()) };
        Err(match self.step_core(now, input, on_step) {
            Err(why) => Ending::Died { why },
            Ok(_) => Ending::Diverged(Divergence::Survived),
        })
    }

    /// Passes an input to the core. Returns the digest of its effects, or the message of its panic.
    fn step_core(
        &mut self,
        now: Instant,
        input: Input<C>,
        on_step: &mut dyn FnMut(&ReplayedStep<'_, C>),
    ) -> Result<u64, String> {
        let before = self.core.checkpoint();
        let core = &mut self.core;
        let core_input = input.clone();
        // A replica does the same. A core that has panicked is not used again.
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            let effects = core.step(now, core_input);
            core.assert_invariants(&before);
            effects
        }));
        let effects = stepped
            .map_err(|panic| panic_message(&*panic).unwrap_or("no panic message").to_owned())?;
        let (unix, core) = (self.last_state.unix_at(now), &self.core);
        on_step(&ReplayedStep { unix, before: &before, input: &input, effects: &effects, core });
        Ok(digest::of(&effects))
    }
}

/// Returns the message of a caught panic, if it has one.
pub fn panic_message(panic: &(dyn Any + Send)) -> Option<&str> {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied())
}
