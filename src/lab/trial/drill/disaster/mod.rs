//! Drills for the disasters of a real etcd: a full quota, a lost disk and a lost quorum.
//!
//! `chaos heal` cannot end these, and an operator may repair them with tools that the supervisor
//! never sees. So only the result counts: the cluster has as many voters as before, each of them
//! accepts a write, and the history shows that no acknowledged write is gone.
//!
//! A disaster that is not repaired in time is undone, if that is still safe.

mod full_quota;
mod lost_disks;
mod members;

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use self::full_quota::FullQuota;
use self::lost_disks::LostDisks;
use self::members::Members;
use super::{MARGIN, Notice, Score, ScoredDrill, draw_start, early_end};
use crate::experiment::cluster::RunningCluster;
use crate::experiment::{End, ExperimentError, FaultLog, Faults, STAGE_LIMIT, TimedMessage};
use crate::healing::check_healing;
use crate::history_handle::HistoryHandle;
use crate::injected_fault::InjectedFault;
use kvraft_chaos::catalog::LastingChange;
use kvraft_config::ClusterDirectory;
use kvraft_kv::protocol::KeyValueClient;
use kvraft_supervisor::consent::Consent;
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::Command;
use kvraft_types::Random;

/// Key that fills the quota, and with which a repair is tested.
const KEY: &str = "drill/runaway";

/// Damage to the data of an etcd.
#[derive(Debug)]
pub struct Disaster {
    pub name: &'static str,
    /// Description, shown after the drill.
    what: &'static str,
    /// Advice on the repair, shown after the drill.
    lesson: &'static str,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    FullQuota,
    LostDisk,
    LostQuorum,
}

pub const DISASTERS: &[Disaster] = &[
    Disaster {
        name: "full-quota",
        what: "a client overwrote one key until its history had used up the quota",
        lesson: "compact, defragment every member, and only then disarm the alarm",
        kind: Kind::FullQuota,
    },
    Disaster {
        name: "lost-disk",
        what: "a follower died and lost its disk",
        lesson: "remove the member first and then add a new one; an empty member must never \
                 return under its old ID",
        kind: Kind::LostDisk,
    },
    Disaster {
        name: "lost-quorum",
        what: "every member but the leader died and lost its disk",
        lesson: "start the survivor once with --force-new-cluster, then add one member at a time \
                 (kvctl cluster recover does both); an older backup loses writes",
        kind: Kind::LostQuorum,
    },
];

impl Disaster {
    /// Checks that the cluster is fit for this drill.
    pub fn check(&self, cluster: &RunningCluster, consent: Consent) -> Result<(), Failure> {
        let status = &cluster.status;
        let refuse = |why: &str| Err(Failure::failed(why));
        // The repair makes these changes.
        let change = match self.kind {
            Kind::FullQuota => LastingChange::LostHistory,
            Kind::LostDisk | Kind::LostQuorum => LastingChange::Members,
        };
        consent.check(Some(change)).map_err(|why| Failure::failed(why.to_string()))?;
        let voters = status.view().voters.len();
        if voters != status.nodes.len() || !status.nodes.iter().all(|node| node.is_ready()) {
            return refuse("this drill needs every node to be a running voter");
        }
        match self.kind {
            Kind::FullQuota => full_quota::value_bytes(status).map(drop),
            _ if voters < 3 => refuse("a drill needs a leader and at least two followers"),
            _ => Ok(()),
        }
    }
}

/// Settings of a drill with a disaster.
pub struct DisasterOptions {
    pub disaster: &'static Disaster,
    pub seed: u64,
    /// Latest start of the disaster after the start of the drill.
    pub within: Duration,
    /// Time limit for the repair.
    pub timeout: Duration,
    pub directory: ClusterDirectory,
}

/// Damage that has been done.
enum Damage {
    Quota(FullQuota),
    Disks(LostDisks),
}

impl Damage {
    fn describe(&self) -> String {
        match self {
            Damage::Quota(quota) => quota.describe(),
            Damage::Disks(disks) => disks.describe(),
        }
    }

    /// Returns a value that a repaired cluster must accept.
    fn test_value(&self) -> Bytes {
        match self {
            Damage::Quota(quota) => quota.value(),
            Damage::Disks(_) => Bytes::new(),
        }
    }
}

/// Drill with a disaster, in progress.
pub struct DisasterDrill {
    options: DisasterOptions,
    members: Members,
    /// Number of voters at the start.
    voters: usize,
    clock: HistoryHandle,
    random: Random,
    due: Instant,
    /// The damage, and the time from which it showed.
    damage: Option<(Damage, Instant)>,
    notice: Notice,
    is_repaired: bool,
    ended: Option<Instant>,
    /// Reason why the damage could not be undone.
    remains: Option<Failure>,
}

impl DisasterDrill {
    /// Draws the time of the disaster, which a later poll causes.
    pub fn new(
        options: DisasterOptions,
        cluster: RunningCluster,
        clock: &HistoryHandle,
    ) -> DisasterDrill {
        let (due, random) = draw_start(options.seed, options.within);
        DisasterDrill {
            voters: cluster.status.view().voters.len(),
            members: Members::new(options.directory.clone(), cluster.credentials),
            options,
            clock: clock.clone(),
            random,
            due,
            damage: None,
            notice: Notice::default(),
            is_repaired: false,
            ended: None,
            remains: None,
        }
    }

    async fn strike(&mut self) -> Result<Damage, Failure> {
        let kind = self.options.disaster.kind;
        if kind == Kind::FullQuota {
            return FullQuota::cause(&self.members).await.map(Damage::Quota);
        }
        let one = (kind == Kind::LostDisk).then_some(&mut self.random);
        let duration = self.options.timeout + MARGIN;
        LostDisks::cause(&self.members, one, duration).await.map(Damage::Disks)
    }

    /// True if the cluster is as good as before.
    async fn test_repair(&self, damage: &Damage) -> Result<bool, Failure> {
        let status = self.members.status().await?;
        let voters = status.view().voters;
        let is_ready = |id| status.node(id).is_some_and(|node| node.is_ready());
        if !status.ready || voters.len() < self.voters || !voters.iter().copied().all(is_ready) {
            return Ok(false);
        }
        // Each member compares its own database with the quota.
        for voter in self.members.client(&status)?.each() {
            if voter.put_value(KEY, damage.test_value()).await.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn clean_up(&self, damage: &Damage) -> Result<(), Failure> {
        match (damage, self.is_repaired) {
            (Damage::Quota(_), true) => {}
            (Damage::Quota(_), false) => full_quota::undo(&self.members).await?,
            (Damage::Disks(disks), true) => disks.discard(&self.members).await?,
            (Damage::Disks(disks), false) => return disks.undo(&self.members).await,
        }
        // A key that stays does no harm.
        let _ = self.members.client(&self.members.status().await?)?.delete_key(KEY).await;
        Ok(())
    }

    fn record(&self) -> Option<InjectedFault> {
        let (damage, begun) = self.damage.as_ref()?;
        let nanos =
            |at: Instant| self.clock.elapsed().saturating_sub(at.elapsed()).as_nanos() as u64;
        Some(InjectedFault {
            kind: self.options.disaster.name.to_owned(),
            kinds: Vec::new(),
            what: damage.describe(),
            id: None,
            begun: nanos(*begun),
            ended: nanos(self.ended?),
            refused: None,
            is_users: false,
        })
    }
}

impl ScoredDrill for DisasterDrill {
    fn notice(&self) -> Notice {
        self.notice.clone()
    }

    fn score(&self) -> Option<Score> {
        let (damage, begun) = self.damage.as_ref()?;
        let ended = self.ended?;
        let since_begin = |at: Instant| (at - *begun).as_secs_f64();
        let Disaster { name, what, lesson, .. } = self.options.disaster;
        Some(Score {
            exercise: name,
            what,
            fault: damage.describe(),
            lesson,
            noticed_seconds: self.notice.0.get().filter(|at| *at <= ended).map(since_begin),
            mended_seconds: self.is_repaired.then(|| since_begin(ended)),
            deeds: Vec::new(),
            needless: 0,
        })
    }

    fn remains(&self) -> Option<String> {
        let why = self.remains.as_ref()?;
        let runbook = Command::runbook("etcd-disasters");
        Some(format!("the drill could not clean up: {why}; see `{runbook}`"))
    }
}

impl Faults for DisasterDrill {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        if let Some((damage, _)) = &self.damage {
            // The repair may have taken the cluster down.
            self.is_repaired = self.test_repair(damage).await.unwrap_or(false);
        } else if Instant::now() >= self.due {
            self.damage = Some((self.strike().await?, Instant::now()));
            self.notice.0.take();
        }
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        let is_late = |(_, begun): &(Damage, Instant)| begun.elapsed() >= self.options.timeout;
        self.is_repaired || self.damage.as_ref().is_some_and(is_late)
    }

    /// Filling a store, or cleaning up, can take as long as the operator's repair.
    fn stage_limit(&self) -> Duration {
        STAGE_LIMIT + self.options.timeout
    }

    async fn heal(&mut self) {
        self.ended = Some(Instant::now());
        if let Some((damage, _)) = &self.damage {
            self.remains = self.clean_up(damage).await.err();
        }
    }

    fn check_end(&self, end: End) -> Result<(), ExperimentError> {
        if self.damage.is_some() { Ok(()) } else { Err(early_end(end)) }
    }

    async fn log(&mut self) -> FaultLog {
        let supervisor = self.options.directory.supervisor_address();
        let healing = check_healing(Ok(()), &supervisor).await;
        let injected = Vec::from_iter(self.record());
        FaultLog { injected, healing: Some(healing), ..FaultLog::default() }
    }
}
