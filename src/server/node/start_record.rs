//! The record that a node with a configuration file has run.
//!
//! A script that repeats `kvnode init` before every start would give an emptied disk its old id.
//! That node has forgotten its votes and entries, so it could vote twice in one term and lose
//! acknowledged writes. The record prevents that. It is kept beside the node's directory and beside
//! its configuration file, because those places may be on other volumes.
//!
//! Without any record, an emptied disk looks like that of a founder that starts late. A
//! [standalone](super::standalone) node has no such limit.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kvraft_config::{NodeConfig, replace_file};
use kvraft_host::node_files::DataDirectory;
use kvraft_storage::Identity;

/// Refusal to create a second log for a node.
#[derive(Debug, thiserror::Error)]
#[error(
    "{fact}, and its log is gone. With a new log it could vote twice and lose acknowledged writes. \
     Mount its volume, or remove the member and add one with a new id. To found the cluster again \
     without any of its data, delete {files}"
)]
pub struct LostLog {
    fact: String,
    files: String,
}

/// Record that a node has run, kept outside its directory.
#[derive(Debug)]
pub struct StartRecord {
    identity: Identity,
    directory: PathBuf,
    files: Vec<PathBuf>,
}

impl StartRecord {
    /// Returns the record of the node that `config` describes, which was read from `file`.
    pub fn of(config: &NodeConfig, file: &Path) -> StartRecord {
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let directory: PathBuf = absolute(&config.directory).components().collect();
        let beside = |path: &Path| {
            Some(path.with_file_name(format!(".{}.started", path.file_name()?.display())))
        };
        let file = Some(absolute(file)).filter(|file| !file.starts_with(&directory));
        let files = [&directory].into_iter().chain(&file).filter_map(|it| beside(it)).collect();
        let identity = Identity { cluster: config.cluster, node: config.node };
        StartRecord { identity, directory, files }
    }

    /// Saves the record if the node has its log. Fails only if no copy can be saved.
    pub fn save(&self) -> io::Result<()> {
        if self.owner_of_log() != Some(self.identity) {
            return Ok(());
        }
        let save = |file: &PathBuf| match self.is_in(file) {
            true => Ok(()),
            false => replace_file(file, format!("{}\n", self.fact()).as_bytes()).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot write {}: {error}", file.display()))
            }),
        };
        self.files.iter().map(save).reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Fails if the node has run and has no log any more.
    pub fn check_first_log(&self) -> Result<(), LostLog> {
        let files = self.files.iter().filter(|file| self.is_in(file));
        let files: Vec<_> = files.map(|file| file.display().to_string()).collect();
        match files.is_empty() || self.owner_of_log().is_some() {
            true => Ok(()),
            false => Err(LostLog { fact: self.fact(), files: files.join(" and ") }),
        }
    }

    /// Names the directory too, because tests may reuse an id and a file for different clusters.
    fn fact(&self) -> String {
        let Identity { cluster, node } = self.identity;
        format!("node {node} of cluster {} has run in {}", cluster.0, self.directory.display())
    }

    fn is_in(&self, file: &Path) -> bool {
        fs::read_to_string(file).is_ok_and(|text| text.trim_end() == self.fact())
    }

    fn owner_of_log(&self) -> Option<Identity> {
        DataDirectory::at(&self.directory).ok()?.identity().ok()?
    }
}
