//! The creation of a new cluster from a backup of either engine.
//!
//! The whole file is verified before anything is created. Until then, a signal may simply end the
//! process. So a restore has two steps, and the caller begins to handle signals between them.

mod etcd;
mod etcd_survivor;
mod etcd_tool;
mod logs;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;

use super::{ClusterHandle, background, etcd_commands};
use crate::backup_file::{Contents, Source, Summary, input_length};
use kvraft_config::quota::Quota;
use kvraft_config::{ClusterConfig, Home};
use kvraft_kv::revision_bump::bump_revision;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_supervisor::backup::{self, BackupError, NewNode};
use kvraft_supervisor::engine::{EngineSettings, etcd_settings};
use kvraft_supervisor::failure::{Exit, Failure};
use kvraft_types::Revision;

pub(crate) use etcd_survivor::raise_survivor;
pub use logs::last_term;

const NAME_ANOTHER: &str = "a snapshot is restored into a new cluster: name one with --name NEW";

pub struct RestoreRequest {
    /// Backup to restore, or `-` for standard input.
    pub file: PathBuf,
    pub passphrase_file: Option<PathBuf>,
    pub jump: RevisionJump,
    pub quota: Quota,
    /// True if an etcd may serve the keys without the logins that the backup requires.
    pub drops_auth: bool,
    /// Options for etcd's own tool.
    pub defragments: bool,
    pub skips_hash_check: bool,
}

pub struct Restore<'a> {
    cluster: &'a ClusterHandle,
    request: RestoreRequest,
}

/// Restore whose backup is verified.
pub struct VerifiedRestore<'a> {
    restore: Restore<'a>,
    home: Home,
    config: ClusterConfig,
    settings: EngineSettings,
    seed: Seed,
}

/// Source of the new nodes' data.
struct Seed {
    write: WriteNode,
    summary: Option<Summary>,
    /// Gets the commands that `write` runs.
    commands: Option<Receiver<String>>,
}

type WriteNode = Box<dyn Fn(&NewNode<'_>) -> Result<(), BackupError> + Send>;

/// Cluster that was created, and has not started yet.
pub struct Restored {
    /// `None` if only etcd's tool could read the snapshot.
    pub summary: Option<Summary>,
    /// Commands of etcd's programs that have run.
    pub commands: Vec<String>,
}

impl<'a> Restore<'a> {
    pub(crate) fn new(cluster: &'a ClusterHandle, request: RestoreRequest) -> Restore<'a> {
        Restore { cluster, request }
    }

    /// Verifies that the backup can become the cluster of `config` and `settings`.
    pub async fn verify(
        self,
        mut config: ClusterConfig,
        settings: EngineSettings,
    ) -> Result<VerifiedRestore<'a>, Failure> {
        let etcd = etcd_settings(&settings);
        let RestoreRequest { defragments, skips_hash_check, drops_auth, .. } = self.request;
        if (defragments || skips_hash_check || drops_auth) && etcd.is_none() {
            return Err(Failure::usage(
                "--defrag, --drop-auth and --skip-hash-check need --engine etcd",
            ));
        }
        let home = Home::from_environment()?;
        backup::check_destination(&home, &config).map_err(|error| self.failed(error))?;
        let seed = match etcd {
            Some(etcd) => etcd::seed(&self, etcd).await?,
            None => logs::seed(&self, &mut config).await?,
        };
        Ok(VerifiedRestore { restore: self, home, config, settings, seed })
    }

    /// Returns the verified state for a standalone node, which the caller writes, and its origin.
    pub async fn load_for_host(&self) -> Result<(Contents, GenerationRecord), Failure> {
        let (contents, saved_hash) = logs::load(self, logs::Target::Host).await?;
        // Hosts that restore the same backup form one cluster, although their times differ.
        let hash = match self.request.jump {
            RevisionJump::ToTime(_) => !saved_hash,
            RevisionJump::By(_) | RevisionJump::None => contents.machine.state_hash(),
        };
        let record = GenerationRecord::restored(contents.summary.info.cluster, hash);
        Ok((contents, record))
    }

    /// Converts an error that has left nothing behind.
    pub fn failed(&self, error: BackupError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            BackupError::Exists { .. } => failure.next(NAME_ANOTHER).suggest(
                "or delete the old cluster and its data",
                self.cluster.selection.kvctl.command("cluster down --purge"),
            ),
            BackupError::Occupied { .. } => {
                failure.next(NAME_ANOTHER).next("or move that directory away first")
            }
            _ => failure.next("nothing was created"),
        }
    }

    /// Unpacks the backup, and tries to read it.
    async fn open(&self) -> Result<(Source, Result<Contents, BackupError>), Failure> {
        let RestoreRequest { file, passphrase_file, .. } = &self.request;
        let progress = self.cluster.operator.begin_copy("reading the backup", input_length(file));
        let report = |bytes| progress.copied(bytes);
        let source = Source::open(file, passphrase_file.as_deref(), report).await?;
        drop(progress);
        if let Some(caveat) = source.caveat() {
            self.warn(&caveat);
        }
        let load = move || {
            let loaded = Contents::load(&source);
            (source, loaded)
        };
        let (source, loaded) = background::run(self.cluster, "checking the snapshot", load).await?;
        if let Some(caveat) = loaded.as_ref().ok().and_then(|contents| contents.summary.caveat()) {
            self.warn(caveat);
        }
        Ok((source, loaded))
    }

    fn bump(&self, contents: &mut Contents) -> Result<(), Failure> {
        let amount = self.jump_from(contents.machine.revision())?;
        bump_revision(&mut contents.machine, amount).map_err(|why| self.refuse(why))
    }

    fn jump_from(&self, revision: Revision) -> Result<u64, Failure> {
        self.request.jump.amount(revision).map_err(|why| self.refuse(why))
    }

    fn refuse(&self, why: String) -> Failure {
        let file = self.request.file.display();
        Failure::failed(format!("cannot restore {file}: {why}")).next("nothing was created")
    }

    fn warn(&self, text: &str) {
        self.cluster.operator.warn(text);
    }
}

impl VerifiedRestore<'_> {
    /// Creates the cluster. Once `stop` completes, this finishes the current node and then removes
    /// everything.
    pub async fn create(self, stop: impl Future<Output = ()>) -> Result<Restored, Failure> {
        let VerifiedRestore { restore, home, config, settings, seed } = self;
        let Seed { write, summary, commands } = seed;
        let etcd = etcd_settings(&settings).cloned();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let must_stop = is_stopped.clone();
        let work = background::run(restore.cluster, "writing the data of the nodes", move || {
            backup::create_cluster(&home, &config, &settings, &mut |node| {
                write(&node)?;
                if must_stop.load(Ordering::Relaxed) {
                    let path = home.path().into();
                    let source = io::ErrorKind::Interrupted.into();
                    return Err(BackupError::Io { what: "restore into", path, source });
                }
                Ok(())
            })
        });
        tokio::pin!(work);
        let created = tokio::select! {
            biased;
            () = stop => {
                is_stopped.store(true, Ordering::Relaxed);
                let what = if matches!(work.await, Ok(Ok(()))) { "the cluster" } else { "nothing" };
                Err(Failure::new(Exit::Interrupted, format!("interrupted: {what} was created")))
            }
            done = &mut work => done.and_then(|done| done.map_err(|error| restore.failed(error))),
        };
        // The commands also explain a failure.
        let commands = commands.iter().flat_map(Receiver::try_iter);
        let commands = etcd_commands::report(restore.cluster, commands);
        created?;
        if let Some(etcd) = &etcd {
            etcd::check_quota(&restore, etcd);
        }
        Ok(Restored { summary, commands })
    }
}
