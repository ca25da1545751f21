//! The option for the passphrase of a backup that a command reads.

use std::path::{Path, PathBuf};

use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_handle::backup_file::{Source, input_length};

#[derive(Debug, clap::Args)]
pub struct Decryption {
    /// File whose first line is the passphrase of an encrypted snapshot
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
}

impl Decryption {
    /// Opens the backup at `path`, or standard input for `-`.
    pub(crate) async fn open(&self, path: &Path) -> Result<Source, Failure> {
        let progress = Progress::bytes("reading the backup", input_length(path));
        let report = |bytes| progress.position(bytes);
        let source = Source::open(path, self.passphrase_file.as_deref(), report).await?;
        drop(progress);
        source.caveat().into_iter().for_each(output::warn);
        Ok(source)
    }
}
