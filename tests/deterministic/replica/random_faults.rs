//! Random choices among the simulator's faults.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_core_api::MembershipChange;
use kvraft_kv::protocol::AdminRequest;
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::NodeId;

use crate::replica::world::{FOREVER, MILLI, TestResult, World};

impl World {
    /// Runs clients and operators for `time`, with frequent crashes and partitions.
    pub fn run_with_faults(&mut self, time: Duration) -> TestResult {
        self.degrade(0.03)?;
        let end = self.now() + time;
        while self.now() < end {
            match self.random.below(160) {
                0..96 => self.client_step()?,
                96..100 => self.random_order()?,
                100..110 => self.random_crash(400 * MILLI)?,
                110..114 => self.random_split(300 * MILLI)?,
                _ => {}
            }
            let pause = self.random.duration(MILLI..15 * MILLI);
            self.idle(pause)?;
        }
        Ok(())
    }

    /// Slows all disks and links. The links also reorder messages, and lose and duplicate them with
    /// the probability `loss`.
    fn degrade(&mut self, loss: f64) -> TestResult {
        for target in self.ids().into_iter().map(Target::Node) {
            self.fault(SimFault::SlowDisk { target, latency: MILLI..20 * MILLI }, FOREVER)?;
        }
        let policy = Policy {
            loss,
            duplicate: loss,
            delay: 5 * MILLI,
            jitter: 4 * MILLI,
            reorder: 0.2,
            reorder_hold: 15 * MILLI,
            ..Policy::default()
        };
        self.fault(SimFault::Noise { policy }, FOREVER).map(drop)
    }

    /// Starts a fault that lasts for a random time below `limit`.
    fn brief_fault(&mut self, kind: SimFault, limit: Duration) -> TestResult {
        let lasts = self.random.duration(Duration::ZERO..limit);
        self.fault(kind, lasts).map(drop)
    }

    fn random_crash(&mut self, limit: Duration) -> TestResult {
        let (target, loss) = (Target::Node(self.random_node()), self.random_loss());
        self.brief_fault(SimFault::Crash { target, loss }, limit)
    }

    fn random_split(&mut self, limit: Duration) -> TestResult {
        let group = (1..self.random_node().0).map(NodeId).collect();
        self.brief_fault(SimFault::Split { group }, limit)
    }

    /// Sends a random admin request to a node that may or may not be the leader.
    fn random_order(&mut self) -> TestResult {
        let (receiver, node) = (self.random_node(), self.random_node());
        let change = |change| AdminRequest::ChangeMembership { changes: vec![change] };
        let order = match self.random.below(6) {
            0 => AdminRequest::Transfer { to: None },
            1 => AdminRequest::Transfer { to: Some(node) },
            2 => change(MembershipChange::Demote { node }),
            3 | 4 => change(MembershipChange::Promote { node }),
            _ => AdminRequest::TakeSnapshot,
        };
        self.order(receiver, order).map(drop)
    }
}
