//! Reasons why a file gives no snapshot.

use std::io;

use super::passphrase::PassphraseError;

/// Maximum number of names in an error, and of characters of each.
const MAX_NAMES: usize = 10;
const MAX_NAME_CHARS: usize = 200;

/// Each `name` is the file as the user gave it.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    #[error("{name} is a data directory of etcd, not a snapshot")]
    DataDirectory { name: String },
    #[error("cannot {action} {name}: {source}")]
    Io { action: &'static str, name: String, source: io::Error },
    #[error("{name} is compressed with {program}, but kvctl reads gzip and zip")]
    OtherCompression { name: String, program: &'static str },
    #[error("{name} is compressed twice")]
    CompressedTwice { name: String },
    #[error("{name} is compressed with gzip, but contains no snapshot of kvraft or etcd")]
    OtherContents { name: String },
    #[error("{name} is encrypted")]
    Encrypted { name: String },
    #[error(transparent)]
    Passphrase(#[from] PassphraseError),
    #[error("cannot unpack {name}: the zip archive is damaged: {source}")]
    DamagedZip { name: String, source: rawzip::Error },
    #[error("cannot unpack {name}: the tar archive is damaged: {source}")]
    DamagedTar { name: String, source: io::Error },
    #[error("{name} contains {} snapshots: {snapshots}", snapshots.count)]
    SeveralSnapshots { name: String, snapshots: NameList },
    #[error("{name} contains no snapshot: it has no files")]
    EmptyArchive { name: String },
    #[error("{name} contains no snapshot, only: {others}")]
    OtherFiles { name: String, others: NameList },
}

/// Number of some files, and the names of the first.
#[derive(Debug, Default)]
pub struct NameList {
    pub(crate) count: usize,
    names: Vec<String>,
}

impl NameList {
    pub(crate) fn add(&mut self, path: &[u8], remark: Option<&str>) {
        self.count += 1;
        if self.names.len() < MAX_NAMES {
            let name: String = String::from_utf8_lossy(path).chars().take(MAX_NAME_CHARS).collect();
            let remark = remark.map_or(String::new(), |remark| format!(" ({remark})"));
            self.names.push(format!("{name}{remark}"));
        }
    }
}

impl std::fmt::Display for NameList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count - self.names.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
