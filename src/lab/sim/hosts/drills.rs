//! Mistakes that take several steps in one order, which random steps rarely find. Each begins and
//! ends with a healthy cluster.

use std::time::Duration;

use super::operator::Backup;
use super::world::World;
use super::{REMOVAL, REPLACEMENT};
use crate::SimulatedCore;
use crate::properties::PropertyResult;
use kvraft_kv::protocol::{MemberRequest, MemberResult, Request, Response};

const SECOND: Duration = Duration::from_secs(1);

impl<C: SimulatedCore> World<C> {
    pub fn drill(&mut self, backup: &Backup) -> PropertyResult {
        if self.hosts.len() == 1 {
            return Ok(());
        }
        let at = self.any_host();
        match self.random.below(4) {
            0 => self.recover_in_a_partition(at),
            1 => self.restore_beside_the_cluster(at, backup),
            2 => self.restore_again(at, backup),
            _ => self.remove(at),
        }
    }

    /// Runs `steps` while the host `at` reaches no other.
    fn cut_off(
        &mut self,
        at: usize,
        steps: impl FnOnce(&mut Self) -> PropertyResult,
    ) -> PropertyResult {
        self.note_at(at, "is cut off");
        self.hosts[at].side ^= true;
        steps(self)?;
        self.reconnect();
        Ok(())
    }

    /// Checks that the cluster becomes healthy, and still has its `history`.
    fn expect_history(&mut self, history: Option<usize>, after: &str) -> PropertyResult {
        let leader = self.expect_healthy(after)?;
        match self.history_at(leader) == history {
            true => Ok(()),
            false => REPLACEMENT.violated(format!("the cluster is replaced after {after}")),
        }
    }

    fn history_at(&self, at: usize) -> Option<usize> {
        self.hosts[at].log.as_ref().map(|log| log.history)
    }

    /// The majority is out of reach while the command runs, and back soon after the host starts.
    fn recover_in_a_partition(&mut self, at: usize) -> PropertyResult {
        let (history, pause) =
            (self.history_at(at), self.random.duration(Duration::ZERO..8 * SECOND));
        self.cut_off(at, |world| {
            world.recover(at, false)?;
            world.run(pause, |_| false)
        })?;
        self.expect_history(history, "a recovery in a partition")
    }

    /// The restored host finds the cluster, and then loses it for longer than it waits for others.
    fn restore_beside_the_cluster(&mut self, at: usize, backup: &Backup) -> PropertyResult {
        let history = self.history_at(at);
        self.replace_log(at, None);
        self.cut_off(at, |world| world.restore(at, &world.bump(backup), false))?;
        self.run(5 * SECOND, |_| false)?;
        self.cut_off(at, |world| world.run(12 * SECOND, |_| false))?;
        self.replace_log(at, None);
        self.expect_history(history, "a restore beside it")
    }

    /// The operator wants to undo the writes since a restore, but repeats it on one host only.
    fn restore_again(&mut self, at: usize, backup: &Backup) -> PropertyResult {
        let backup = self.bump(backup);
        self.restore_everywhere(&backup)?;
        self.run(3 * SECOND, |_| false)?;
        let history = self.history_at(at);
        self.replace_log(at, None);
        self.cut_off(at, |world| world.restore(at, &backup, false))?;
        let restored = self.history_at(at);
        self.run(3 * SECOND, |_| false)?;
        if self.history_at(at) != restored {
            return REPLACEMENT.violated("the second restore has succeeded, but is discarded");
        }
        self.replace_log(at, None);
        self.expect_history(history, "the same restore again")
    }

    /// Removes a member through any host, and restarts its host afterwards.
    fn remove(&mut self, at: usize) -> PropertyResult {
        // A leader removes no member while the others have been in reach only briefly.
        self.run(6 * SECOND, |_| false)?;
        self.expect_healthy("a pause")?;
        let Some(node) = self.hosts[at].log.as_ref().map(|log| log.identity.node) else {
            return Ok(());
        };
        let through = self.any_host();
        self.note_at(through, &format!("is asked to remove node {node}"));
        let ticket = self.ask(through, Request::Member(MemberRequest::Remove { node }), SECOND)?;
        self.run(5 * SECOND, |_| false)?;
        let response = self.response(ticket);
        if response != Some(&Response::Member(MemberResult::Done { node })) {
            return REMOVAL.violated(format!("the answer is {response:?}"));
        }
        if self.hosts[at].replica.is_some() {
            return REMOVAL.violated(format!("node {node} still takes requests"));
        }
        self.set_up(at, true);
        self.expect_healthy("the restart of a removed host").map(drop)
    }
}
