//! `kvctl chaos liar`: makes nodes lie.

use super::nodes::NodeFaultArgs;
use kvraft_consensus::Lie;
use kvraft_engine::chaos::NodeFault;

/// Heading of the lies in `--help`.
const LIES: &str = "Lies (any number; default: --equivocate)";

/// Make nodes lie to their peers or clients
///
/// A cluster with `--consensus bft` stays correct while fewer than a third of its nodes lie.
/// Contradictory votes convict a liar: `kvctl cluster status` then names it, with the evidence.
///
/// Raft trusts its nodes. A lying leader makes the replicas differ for good, and `kvctl verify`
/// shows it. Try that only on a cluster whose data you do not need.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos liar 3 --equivocate
  kvctl chaos liar 3 --deceive-clients        then compare: kvctl get k; kvctl get k --node 3
  kvctl chaos liar 4 --all --for 1m")]
pub struct Liar {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Propose different entries to different nodes
    #[arg(long, help_heading = LIES)]
    pub equivocate: bool,
    /// Send votes and certificates to only some nodes (bft only)
    #[arg(long, help_heading = LIES)]
    pub vote_selectively: bool,
    /// Vote, but never propose
    #[arg(long, help_heading = LIES)]
    pub propose_nothing: bool,
    /// Send each message just before the timeout
    #[arg(long, help_heading = LIES)]
    pub answer_late: bool,
    /// Cast votes that contradict earlier ones
    #[arg(long, help_heading = LIES)]
    pub forget_votes: bool,
    /// Send forged certificates and accusations (bft only)
    #[arg(long, help_heading = LIES)]
    pub forge_proofs: bool,
    /// Overstate progress, and alter the blocks and snapshots that others fetch (bft only)
    #[arg(long, help_heading = LIES)]
    pub forge_history: bool,
    /// Answer native clients with forged values and revisions
    #[arg(long, help_heading = LIES)]
    pub deceive_clients: bool,
    /// Tell all these lies (bft only)
    #[arg(long, help_heading = LIES)]
    pub all: bool,
}

impl Liar {
    pub fn fault(&self) -> NodeFault {
        let is_chosen = |lie: &Lie| match lie {
            Lie::Equivocate => self.equivocate,
            Lie::VoteSelectively => self.vote_selectively,
            Lie::ProposeNothing => self.propose_nothing,
            Lie::AnswerLate => self.answer_late,
            Lie::ForgetVotes => self.forget_votes,
            Lie::ForgeProofs => self.forge_proofs,
            Lie::ForgeHistory => self.forge_history,
            Lie::DeceiveClients => self.deceive_clients,
        };
        NodeFault::liar(Lie::ALL.into_iter().filter(|lie| self.all || is_chosen(lie)).collect())
    }
}
