//! An operator who wipes, restores, recovers and brings back old volumes, in any order.

use std::time::Duration;

use super::REPLACEMENT;
use super::host::Log;
use super::world::World;
use crate::properties::PropertyResult;
use crate::{PropertyViolation, SimulatedCore};
use kvraft_core_api::{CoreHardState, SnapshotMetadata};
use kvraft_kv::StateMachine;
use kvraft_kv::revision_bump::bump_revision;
use kvraft_replica::hosts::Answer;
use kvraft_replica::hosts::enrolment::voters_at;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::offline::OfflineLog;
use kvraft_replica::hosts::replacement::{
    Refusal, check_command, check_log_is_newest, check_quorum_is_lost,
};
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_storage::{Identity, MemoryDisk, SegmentLog};
use kvraft_types::known_bugs::HostBug;
use kvraft_types::{ClusterId, NodeId, Term};

/// State of a cluster, with its id and term.
pub type Backup = (ClusterId, Term, StateMachine);

/// Log that a command has replaced, if there was one and the command was not refused.
type Replaced = Result<Option<Log>, PropertyViolation>;

impl<C: SimulatedCore> World<C> {
    /// Takes one step for every two seconds of `duration`, and then restores a backup and
    /// runs a drill.
    pub fn operate(&mut self, duration: Duration) -> PropertyResult {
        self.has_clients = true;
        let leader = self.expect_healthy("their start")?;
        let mut backup = self.back_up(leader).expect("the leader runs");
        // Volumes that were taken out of each host.
        let mut shelves: Vec<Vec<Log>> = self.all().map(|_| Vec::new()).collect();
        for _ in 0..duration.as_secs().div_ceil(2) {
            let at = self.any_host();
            self.take_step(at, &mut backup, &mut shelves[at])?;
            let longest = Duration::from_secs([1, 5, 15][self.random.below(3) as usize]);
            let pause = self.random.duration(Duration::ZERO..longest);
            self.run(pause, |_| false)?;
        }
        self.restore_everywhere(&self.bump(&backup))?;
        self.drill(&backup)
    }

    fn take_step(
        &mut self,
        at: usize,
        backup: &mut Backup,
        shelf: &mut Vec<Log>,
    ) -> PropertyResult {
        let leader = self.healthy_leader().filter(|_| self.hosts.len() > 1);
        // In a healthy cluster, some steps must succeed if the operator waits for them.
        let waits = leader.is_some() && self.random.chance(0.5);
        match self.random.below(12) {
            0 => {
                self.note_at(at, "is stopped");
                self.set_up(at, false);
            }
            1 if leader.is_some() => self.drill(backup)?,
            1 | 2 => self.reconnect(),
            3 | 4 => {
                self.note_at(at, "changes sides in the network");
                self.hosts[at].side ^= true;
            }
            5 => {
                self.note_at(at, "gets an empty volume");
                shelf.extend(self.replace_log(at, None));
                if waits {
                    self.expect_healthy("one of them was wiped")?;
                }
            }
            6 if !shelf.is_empty() => {
                self.note_at(at, "gets an earlier volume back");
                let volume = shelf.swap_remove(self.random.below(shelf.len() as u64) as usize);
                shelf.extend(self.replace_log(at, Some(volume)));
            }
            7 | 8 => {
                let is_forced = self.random.chance(0.5);
                shelf.extend(self.recover(at, is_forced)?);
                if waits {
                    self.expect_healthy("a recovery")?;
                }
            }
            9 => {
                let is_forced = self.random.chance(0.3);
                shelf.extend(self.replace_log(at, None));
                self.restore(at, &self.bump(backup), is_forced)?;
                if waits {
                    self.expect_healthy("a restore on one of them")?;
                }
            }
            10 if self.random.chance(0.5) => self.restore_everywhere(&self.bump(backup))?,
            11 if leader.is_some_and(|leader| leader != at) => self.roll_back(at)?,
            _ => self.back_up(at).into_iter().for_each(|newer| *backup = newer),
        }
        Ok(())
    }

    pub fn reconnect(&mut self) {
        self.note("all hosts run and reach each other".to_owned());
        for at in self.all() {
            self.hosts[at].side = false;
            if !self.hosts[at].is_up {
                self.set_up(at, true);
            }
        }
    }

    fn back_up(&mut self, at: usize) -> Option<Backup> {
        let host = Some(&self.hosts[at]).filter(|host| host.serves())?;
        let (log, replica) = host.log.as_ref().zip(host.replica.as_ref())?;
        let backup = (log.identity.cluster, replica.applied_term(), replica.machine().clone());
        self.note_at(at, "saves a backup");
        Some(backup)
    }

    /// Raises the revision of `machine` above all that were issued.
    fn bumped(&self, mut machine: StateMachine) -> StateMachine {
        if !self.bugs.is(HostBug::RevisionsRepeat) {
            let amount = (self.revision.0 + 1000).saturating_sub(machine.revision().0);
            bump_revision(&mut machine, amount).expect("revisions stay small");
        }
        machine
    }

    /// Returns a backup as a restore with `--bump-revision` uses it.
    pub fn bump(&self, (cluster, term, state): &Backup) -> Backup {
        (*cluster, *term, self.bumped(state.clone()))
    }

    /// Restarts a follower from an old copy. Only a leader that saw it go on can notice that, so
    /// the cluster is healthy here.
    fn roll_back(&mut self, at: usize) -> PropertyResult {
        let Some(copy) = self.hosts[at].log.as_ref().map(Log::copy) else { return Ok(()) };
        self.run(Duration::from_secs(3), |_| false)?;
        if self.healthy_leader().is_some_and(|leader| leader != at) {
            self.note_at(at, "starts from an old copy of its volume");
            self.replace_log(at, Some(copy));
            self.expect_healthy("one of them started from an old copy")?;
        }
        Ok(())
    }

    /// Runs `cluster recover --data`.
    pub fn recover(&mut self, at: usize, is_forced: bool) -> Replaced {
        self.set_up(at, true);
        let host = &self.hosts[at];
        let Some(Log { disk, identity, record, .. }) = host.log.as_ref().map(Log::copy) else {
            return Ok(None);
        };
        let mut log = OfflineLog::open(disk, identity, self.log_options()).expect("it is intact");
        let (index, runs) = (log.recovered.last_index.next(), &log.recovered.term_runs);
        let last_term = runs.last().map_or(log.recovered.snapshot.term, |run| run.1);
        let end = (last_term, log.recovered.last_index);
        let term = last_term.next();
        let latest = log.recovered.configurations.last().map(|(_, configuration)| configuration);
        let voters = &latest.unwrap_or(&log.recovered.snapshot.configuration).voters;
        let configuration = voters_at([(identity.node, &host.name)]);
        let mark = SnapshotMetadata { index, term, configuration };
        let mut next = record.clone().recovered(identity.cluster, None);
        next.is_forced = is_forced;
        let (name, own) = (host.name.clone(), (identity.cluster, identity.node));
        let may_proceed = self.run_command(at, "is recovered", is_forced, |answers| {
            check_command(&name, &mut next, answers)?;
            if is_forced {
                return Ok(());
            }
            check_quorum_is_lost(&name, own, voters, answers)?;
            check_log_is_newest(&name, identity.cluster, end, answers)
        })?;
        if !may_proceed {
            return Ok(None);
        }
        let machine =
            self.bumped(log.recovered_state(&mark, RevisionJump::None).expect("it is intact"));
        let (cluster, record) = match self.bugs.is(HostBug::RecoveryKeepsId) {
            true => (Some(identity.cluster), record),
            false => (None, next),
        };
        Ok(self.begin_generation(at, (cluster, identity.node), record, &mark, &machine))
    }

    /// Runs `snapshot restore --data` on a host without a log.
    pub fn restore(&mut self, at: usize, backup: &Backup, is_forced: bool) -> PropertyResult {
        let ((cluster, term, machine), name) = (backup, self.hosts[at].name.clone());
        let configuration = voters_at([(NodeId(1), &name)]);
        let mark = SnapshotMetadata { index: machine.applied_index(), term: *term, configuration };
        let mut record = GenerationRecord::restored(*cluster, machine.state_hash());
        record.is_forced = is_forced;
        let what = format!("restores a backup of cluster {}", cluster.0);
        if self.run_command(at, &what, is_forced, |it| check_command(&name, &mut record, it))? {
            self.begin_generation(at, (None, NodeId(1)), record, &mark, machine);
        }
        Ok(())
    }

    /// Lets a command `check` the answers of the other hosts. Returns false if it refuses.
    fn run_command(
        &mut self,
        at: usize,
        what: &str,
        is_forced: bool,
        check: impl FnOnce(&[Answer]) -> Result<(), Refusal>,
    ) -> Result<bool, PropertyViolation> {
        let asks = !self.bugs.is(HostBug::CommandsAskNobody);
        let result = check(&if asks { self.answers(at) } else { Vec::new() });
        let flag = if is_forced { " with --force" } else { "" };
        match &result {
            Ok(()) => self.note_at(at, &format!("{what}{flag}")),
            Err(refusal) => self.note_at(at, &format!("{what}{flag}, which is refused: {refusal}")),
        }
        if let Some(leader) =
            self.current_leaders(at).first().filter(|_| result.is_ok() && !is_forced)
        {
            let leader = self.hosts[*leader].name.host();
            REPLACEMENT.violated(format!("the command succeeds although {leader} leads"))?;
        }
        Ok(result.is_ok())
    }

    pub fn restore_everywhere(&mut self, backup: &Backup) -> PropertyResult {
        self.reconnect();
        self.all().for_each(|at| drop(self.replace_log(at, None)));
        self.all().try_for_each(|at| self.restore(at, backup, false))?;
        self.expect_healthy("a restore on every host").map(drop)
    }

    /// Gives the host a log that begins with `machine`, by default with a new cluster id.
    fn begin_generation(
        &mut self,
        at: usize,
        (cluster, node): (Option<ClusterId>, NodeId),
        record: GenerationRecord,
        mark: &SnapshotMetadata,
        machine: &StateMachine,
    ) -> Option<Log> {
        let (history, mut disk) = (self.begin_history(), MemoryDisk::new());
        let identity = Identity { cluster: cluster.unwrap_or(ClusterId(history as u64)), node };
        let (mut parts, hard_state) = (machine.snapshot(), C::HardState::in_term(mark.term)?);
        SegmentLog::create_empty(&mut disk, identity).expect("the disk is empty");
        OfflineLog::open(disk.handle(), identity, self.log_options())
            .and_then(|log| log.install(mark, hard_state, &mut || Ok(parts.next())))
            .expect("the disk has no faults");
        self.replace_log(at, Some(Log { disk, identity, founders: Vec::new(), record, history }))
    }
}
