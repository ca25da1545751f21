//! Fault sequences that chance would hardly produce. The exact times are still drawn from the seed.

use std::time::Duration;

use super::fault_combinations::ms;
use super::schedule::{
    CrashLoss, Fault, FaultTrigger, OperatorRequest, RunSettings, SimFault, Target,
};
use kvraft_chaos::link::Policy;
use kvraft_types::{NodeId, Random};

/// Fault sequence that takes the place of a run's random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultPattern {
    /// Two nodes are elected in turn, and each is isolated within milliseconds.
    Rivals,
    /// A leader with slow links can suddenly send nothing, and another leader is elected at once.
    FarLeader,
    /// A leader that is cut off with a learner gives that learner the place of a voter.
    ReplacementInMinority,
}

impl FaultPattern {
    /// Returns the faults for a run with `nodes` nodes. Adjusts `setting` to the needs of the
    /// sequence.
    pub fn faults(
        self,
        random: &mut Random,
        duration: Duration,
        nodes: u64,
        setting: &mut RunSettings,
    ) -> Vec<Fault> {
        match self {
            FaultPattern::Rivals => {
                // Each message holds one entry, so a leader may replicate a single old entry and
                // nothing else.
                let delay = ms(2);
                setting.network = Policy { delay, jitter: delay / 2, ..Policy::default() };
                setting.disk = Duration::from_micros(50)..Duration::from_micros(500);
                (setting.max_message_bytes, setting.max_in_flight) = (1, 1);
                setting.lease = false;
                rivals(random, duration, nodes, delay)
            }
            FaultPattern::FarLeader => {
                let delay = ms(1);
                setting.network = Policy { delay, jitter: delay / 2, ..Policy::default() };
                setting.disk = Duration::from_micros(50)..Duration::from_micros(500);
                // With a single key, every read concerns a key that another client is writing.
                (setting.keys, setting.lease) = (1, true);
                far_leader(random, duration)
            }
            FaultPattern::ReplacementInMinority => replacement_in_minority(random),
        }
    }
}

/// Produces figure 8 of the paper. The first and the last node are elected in turn, twice each,
/// before any other node's election timeout expires:
///
/// 1. The first node is elected. It is isolated and crashes after it has replicated one entry or
///    none.
/// 2. The last node is elected, and fails in the same way.
/// 3. The first node is elected again. It fails after it has replicated more and knows it.
/// 4. The last node is elected again and stays up.
///
/// A crashed node is back before its next turn. Afterwards, all nodes get time to agree.
fn rivals(random: &mut Random, duration: Duration, nodes: u64, delay: Duration) -> Vec<Fault> {
    const TURN: Duration = ms(100);
    let mut faults = Vec::new();
    let mut begin = ms(300);
    while begin + TURN * 12 < duration {
        for turn in 0..4 {
            let target = Target::Node(NodeId(if turn % 2 == 0 { 1 } else { nodes }));
            let at = begin + TURN * turn;
            // A node that was away does not know the newest term, so it needs a second attempt.
            let tries = if turn < 2 { 1 } else { 2 };
            for n in 0..tries {
                let (when, what) =
                    (FaultTrigger::At(at + ms(1) * n), SimFault::Campaign { target });
                faults.push(Fault::new(when, Duration::ZERO, what));
            }
            // An election takes about two network delays plus a fraction of one for the disk write.
            // Replicating an old entry takes six more.
            let wait = match turn {
                0 => random.duration(delay * 14 / 5..delay * 33 / 10),
                1 => random.duration(delay * 13 / 5..delay * 31 / 10),
                2 => random.duration(delay * 8..delay * 10),
                _ => continue,
            };
            // The isolation drops messages in flight, and the crash makes the node forget that it
            // led.
            let crash = SimFault::Crash { target, loss: CrashLoss::Nothing };
            for what in [SimFault::Isolate { target }, crash] {
                let lasts = TURN * 2 - wait - ms(5);
                faults.push(Fault::new(FaultTrigger::At(at + wait), lasts, what));
            }
        }
        begin += TURN * 12;
    }
    faults
}

/// Makes lease reads race with an election:
///
/// 1. The links of the leader become slow.
/// 2. Once all nodes follow the leader again, its outgoing messages are dropped. Responses to its
///    earlier messages still arrive for one network delay.
/// 3. Another node starts an election as soon as the followers accept a new leader.
fn far_leader(random: &mut Random, duration: Duration) -> Vec<Fault> {
    const ROUND: Duration = ms(1_500);
    let target = Target::Leader;
    let mut faults = Vec::new();
    let mut begin = ms(500);
    while begin + ROUND < duration {
        let delay = random.duration(ms(60)..ms(130));
        let policy = Policy { delay, jitter: ms(2), ..Policy::default() };
        let mute = begin + random.duration(ms(500)..ms(600));
        let mut fault =
            |at, lasts, what| faults.push(Fault::new(FaultTrigger::At(at), lasts, what));
        fault(begin, mute + ms(450) - begin, SimFault::NoiseAround { target, policy });
        fault(mute, ms(450), SimFault::Mute { target });
        let stand = mute + random.duration(ms(145)..ms(170));
        fault(
            stand,
            Duration::ZERO,
            SimFault::Campaign { target: Target::Follower(random.below(9)) },
        );
        begin += ROUND;
    }
    faults
}

/// Produces figure 10 of the paper on three nodes. Nodes 1 and 4 are a majority of the new voters,
/// and nodes 2 and 3 a majority of the old ones.
fn replacement_in_minority(random: &mut Random) -> Vec<Fault> {
    let request =
        |at, request| Fault::new(FaultTrigger::At(at), Duration::ZERO, SimFault::Operator(request));
    let split = random.duration(ms(3_000)..ms(4_000));
    let group = [NodeId(1), NodeId(4)].into();
    let replace = OperatorRequest::Replace { target: Target::Node(NodeId(2)) };
    vec![
        request(ms(1_000), OperatorRequest::AddLearner),
        request(ms(2_000), OperatorRequest::Transfer { to: Some(Target::Node(NodeId(1))) }),
        Fault::new(FaultTrigger::At(split), ms(3_000), SimFault::Split { group }),
        request(split + random.duration(Duration::ZERO..ms(100)), replace),
    ]
}
