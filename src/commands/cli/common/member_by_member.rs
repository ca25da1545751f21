//! Work that takes the members of a cluster out of service, one at a time.
//!
//! Two members that are out of service at once can cost the quorum:
//!
//! 1. A command asks S1 to defragment, and the call times out. S1 continues.
//! 2. The command goes on to S2. Now only S3 answers.
//!
//! So a step ends only when its member serves again, and a step that cannot tell ends the work. The
//! [ranks](Rank) of the members are read again before each step, because the leader may change.

use std::fmt::Display;

use crate::common::interrupt::Interrupt;
use crate::failure::{Exit, Failure};
use crate::output::Progress;
use kvraft_supervisor::rolling_restart::Rank;

/// The work of one command.
#[expect(async_fn_in_trait, reason = "commands run on one thread")]
pub trait Procedure {
    type Member: Display;

    /// Verb for messages, such as "restarting".
    const ACTIVITY: &'static str;

    /// Returns the current rank of each of the `members`.
    async fn rank(&self, members: &[Self::Member]) -> Result<Vec<Rank>, Failure>;

    /// Works on one member. Success means that the next one may follow.
    async fn step(&mut self, member: &Self::Member) -> Result<(), Failure>;

    /// Prints the result of a step that has succeeded.
    fn report(&self, member: &Self::Member) -> Result<(), Failure>;
}

/// Takes one step for each of the `pending` members. Ctrl-C ends the command at once, although the
/// member of the current step continues. A failure names the members that were not begun.
pub async fn run<P: Procedure>(
    procedure: &mut P,
    mut pending: Vec<P::Member>,
) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    let total = pending.len();
    while !pending.is_empty() {
        let stepped = take_step(procedure, &mut pending, total, &mut interrupt).await;
        stepped.map_err(|failure| name_pending(failure, &pending))?;
    }
    Ok(())
}

async fn take_step<P: Procedure>(
    procedure: &mut P,
    pending: &mut Vec<P::Member>,
    total: usize,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    let progress = Progress::spinner("choosing the next member");
    let ranks = unless_interrupted(interrupt, "interrupted", procedure.rank(pending)).await?;
    let first = (0..pending.len()).min_by_key(|position| ranks[*position]);
    let member = pending.remove(first.expect("a member is pending"));
    let activity = format!("{} {member}", P::ACTIVITY);
    progress.message(format!("{activity}, {} of {total}", total - pending.len()));
    let message = format!("interrupted while {activity}, which may continue");
    unless_interrupted(interrupt, &message, procedure.step(&member)).await?;
    drop(progress);
    procedure.report(&member)
}

async fn unless_interrupted<T>(
    interrupt: &mut Interrupt,
    message: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        () = interrupt.signalled() => Err(Failure::new(Exit::Interrupted, message)),
        result = work => result,
    }
}

fn name_pending(mut failure: Failure, pending: &[impl Display]) -> Failure {
    if !pending.is_empty() {
        let names: Vec<_> = pending.iter().map(ToString::to_string).collect();
        failure.message += &format!("\n       not begun: {}", names.join(", "));
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three members. Each step moves the leadership to the next of `leaders`.
    struct Script {
        leaders: [u8; 3],
        not_ready: Option<u8>,
        failing: Option<u8>,
        begun: Vec<u8>,
    }

    impl Procedure for Script {
        type Member = u8;
        const ACTIVITY: &'static str = "testing";

        async fn rank(&self, members: &[u8]) -> Result<Vec<Rank>, Failure> {
            let rank = |member: &u8| match *member {
                it if it == self.leaders[self.begun.len()] => Rank::Leader,
                it if Some(it) == self.not_ready => Rank::NotReady,
                _ => Rank::Follower,
            };
            Ok(members.iter().map(rank).collect())
        }

        async fn step(&mut self, member: &u8) -> Result<(), Failure> {
            self.begun.push(*member);
            if self.failing == Some(*member) { Err(Failure::failed("unknown")) } else { Ok(()) }
        }

        fn report(&self, _: &u8) -> Result<(), Failure> {
            Ok(())
        }
    }

    /// Returns the members that were begun, and the message of the failure.
    fn play(leaders: [u8; 3], not_ready: Option<u8>, failing: Option<u8>) -> (Vec<u8>, String) {
        let mut script = Script { leaders, not_ready, failing, begun: Vec::new() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let ran = tokio::task::LocalSet::new().block_on(&runtime, run(&mut script, vec![1, 2, 3]));
        (script.begun, ran.err().map(|failure| failure.message).unwrap_or_default())
    }

    #[test]
    fn a_member_that_is_not_ready_comes_first_and_the_current_leader_last() {
        assert_eq!(play([1, 1, 1], Some(3), None).0, [3, 2, 1]);
        assert_eq!(play([3, 2, 2], None, None).0, [1, 3, 2]);
    }

    #[test]
    fn no_member_follows_a_failed_step() {
        let (begun, message) = play([1, 1, 1], None, Some(2));
        assert_eq!(begun, [2]);
        assert!(message.ends_with("not begun: 1, 3"), "{message}");
    }
}
