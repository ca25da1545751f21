//! Exit codes and next steps for the errors of backups and restores.

use super::{Exit, Failure, NAME_MEMBERS, see_real_etcd};
use kvraft_advice::Command;
use kvraft_backup_file::{LosesAuth, PassphraseError, UnpackError};
use kvraft_handle::error::{DownloadProblem, RestoreError, SaveError};
use kvraft_supervisor::backup::BackupError;

const SAVE_SURVIVOR: &str = "to save what a survivor has, even if it is behind, add --stale";
const SAVE_ANY_MEMBER: &str = "to save what any member has, even if it is behind, add --stale";
const NAME_ANOTHER: &str = "a snapshot is restored into a new cluster: name one with --name NEW";
const NOTHING_CREATED: &str = "nothing was created";

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl From<LosesAuth> for Failure {
    fn from(error: LosesAuth) -> Failure {
        Failure::failed(error.to_string())
            .next("pass --drop-auth, and add the users to etcd before clients can reach it")
    }
}

impl From<PassphraseError> for Failure {
    fn from(error: PassphraseError) -> Failure {
        Failure::usage(error.to_string())
    }
}

impl From<UnpackError> for Failure {
    fn from(error: UnpackError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            UnpackError::DataDirectory { .. } => failure
                .suggest(
                    "start that etcd, and run",
                    Command::kvctl("snapshot save etcd.db --endpoints HOST"),
                )
                .next("or: etcdctl snapshot save etcd.db"),
            UnpackError::OtherCompression { program, .. } => {
                failure.next(format!("pipe it through `{program} -dc`, and give - as the file"))
            }
            UnpackError::CompressedTwice { .. } => {
                failure.next("unpack it once with gzip -d, and name the result")
            }
            UnpackError::Encrypted { .. } => Failure { exit: Exit::Usage, ..failure }
                .next("name the file with its passphrase: --passphrase-file"),
            UnpackError::Passphrase(error) => error.into(),
            UnpackError::SeveralSnapshots { .. } => {
                failure.next("unpack the one that you want, and name that file")
            }
            UnpackError::OtherFiles { .. } => failure
                .next("if one of these files holds a snapshot, unpack it and name the result"),
            UnpackError::Io { .. }
            | UnpackError::OtherContents { .. }
            | UnpackError::DamagedZip { .. }
            | UnpackError::DamagedTar { .. }
            | UnpackError::EmptyArchive { .. } => failure,
        }
    }
}

impl From<SaveError> for Failure {
    fn from(error: SaveError) -> Failure {
        let message = error.to_string();
        match error {
            SaveError::Anonymous => Failure::usage(message)
                .next(see_real_etcd())
                .next("etcd's snapshots do not name their cluster, so delete older ones yourself"),
            SaveError::Learner => Failure::usage(message),
            SaveError::Revision(cause) => without_quorum((*cause).into(), SAVE_SURVIVOR),
            SaveError::RevisionOfProxy(cause) => without_quorum(cause.into(), SAVE_ANY_MEMBER),
            SaveError::BehindAtProxy(_) => {
                Failure::new(Exit::NoQuorum, message).next(NAME_MEMBERS).next(SAVE_ANY_MEMBER)
            }
            SaveError::NotApplied(_) => Failure::new(Exit::NoQuorum, message).next(SAVE_SURVIVOR),
            SaveError::NoAnswer(_) => Failure::new(Exit::NoQuorum, message)
                .next("to save the log of a stopped node, use --data DIR"),
            SaveError::StaleOrder(cause) => Failure::from(cause).suggest(
                "a node that has had no leader since its start gives no backup; on its host, run",
                Command::kvctl("snapshot save FILE --data DIR"),
            ),
            SaveError::NotTaken { .. }
            | SaveError::Download { problem: DownloadProblem::Stalled, .. } => {
                Failure::new(Exit::NoQuorum, message)
            }
            SaveError::Unwritable(_) | SaveError::Refused { .. } | SaveError::Download { .. } => {
                Failure::failed(message).with_relayed_refusal()
            }
            SaveError::Outdated { .. } => Failure::failed(message).next("try again"),
            SaveError::Damaged { .. } => {
                Failure::failed(message).next("save another node's snapshot with --node")
            }
            SaveError::NoLog(_) => Failure::failed(message).next("run this on a survivor"),
            SaveError::Scratch(_) => Failure::failed(message).next("name another place in TMPDIR"),
            SaveError::UnusableLog { .. } => Failure::failed(message).next(
                "if its node is busy, stop it first; if the log is damaged, use another node",
            ),
        }
    }
}

/// Adds `hint` if the failure is a missing quorum.
fn without_quorum(failure: Failure, hint: &str) -> Failure {
    if failure.exit == Exit::NoQuorum { failure.next(hint) } else { failure }
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            RestoreError::OptionsOfTool => Failure { exit: Exit::Usage, ..failure },
            RestoreError::LosesAuth(error) => error.into(),
            RestoreError::Interrupted { .. } => Failure { exit: Exit::Interrupted, ..failure },
            RestoreError::Backup { cluster, source } => match *source {
                BackupError::Exists { .. } => failure.next(NAME_ANOTHER).suggest(
                    "or delete the old cluster and its data",
                    cluster.kvctl.command("cluster down --purge"),
                ),
                BackupError::Occupied { .. } => {
                    failure.next(NAME_ANOTHER).next("or move that directory away first")
                }
                _ => failure.next(NOTHING_CREATED),
            },
            RestoreError::Unfit { .. } => failure.next(NOTHING_CREATED),
            RestoreError::TooLarge { .. } => {
                failure.next(NOTHING_CREATED).next("raise the setting `quota` with --quota")
            }
            RestoreError::MissingTool { etcd, .. } => failure.next(format!(
                "put the one from etcd's release beside {} or on PATH",
                etcd.display()
            )),
            RestoreError::Input(_) => failure,
        }
    }
}
