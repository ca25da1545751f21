//! The way in which a host reaches the others, saved for commands that work on its data.
//!
//! A recovery or a restore must ask the other hosts, but only the node's options name them and its
//! certificate. The file lies beside the data directory, so that it outlasts a lost volume. Where
//! the node cannot write there, as in a pod, it lies inside.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::peer_list::{self, PeerSource};
use super::survey::Surveyor;
use crate::node_files::DataDirectory;
use kvraft_config::{HostPort, json_file};
use kvraft_net::tls::{Credentials, TlsFiles, use_for_host};
use kvraft_replica::hosts::Answer;

/// Options of the node's last start.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contacts {
    peers: Option<String>,
    peers_file: Option<PathBuf>,
    tls: Option<PathBuf>,
}

impl Contacts {
    pub fn of(source: &PeerSource, tls: Option<PathBuf>) -> Contacts {
        match source {
            PeerSource::List(list) => Contacts { peers: Some(list.clone()), peers_file: None, tls },
            PeerSource::File(path) => {
                Contacts { peers: None, peers_file: std::path::absolute(path).ok(), tls }
            }
        }
    }

    fn paths(data: &DataDirectory) -> [PathBuf; 2] {
        [data.path().with_added_extension("peers"), data.path().join("peers.json")]
    }

    /// A failure does not keep the node from starting: a command then says whom it has not asked.
    pub fn save(&self, data: &DataDirectory) {
        if Contacts::read(data).as_ref() == Some(self) {
            return;
        }
        for path in Contacts::paths(data) {
            // A file with that name may be the operator's own.
            let is_free = json_file::read::<Contacts>(&path).is_ok();
            if is_free && json_file::write(&path, self).is_ok() {
                return;
            }
        }
    }

    fn read(data: &DataDirectory) -> Option<Contacts> {
        Contacts::paths(data).iter().find_map(|path| json_file::read(path).ok().flatten())
    }

    fn hosts(&self) -> Vec<HostPort> {
        let list = self.peers.clone().map(PeerSource::List);
        let source = list.or(self.peers_file.clone().map(PeerSource::File));
        source.and_then(|source| peer_list::read(&source).ok()).unwrap_or_default()
    }
}

/// Asks the hosts that the node in `data` lists, and `more`, except for its `own`.
///
/// The node's certificate is used if this process can read it, and otherwise `fallback`.
pub async fn ask_other_hosts(
    data: &DataDirectory,
    own: &HostPort,
    more: &[HostPort],
    fallback: Option<Credentials>,
) -> Vec<Answer> {
    let contacts = Contacts::read(data);
    let mut hosts: BTreeSet<HostPort> = contacts.iter().flat_map(Contacts::hosts).collect();
    hosts.extend(more.iter().cloned());
    hosts.remove(own);
    let tls = match contacts.map(|contacts| contacts.tls) {
        None => fallback,
        Some(None) => None,
        Some(Some(directory)) => match Credentials::load(TlsFiles::in_directory(&directory)) {
            Ok(credentials) => Some(credentials),
            Err(_) if fallback.is_some() => fallback,
            Err(error) => {
                let why = format!("not asked: {error}; pass --cacert, --cert and --key");
                return hosts.into_iter().map(|host| (host, Err(why.clone()))).collect();
            }
        },
    };
    tls.iter().for_each(|credentials| use_for_host(credentials, own));
    Surveyor::new(tls).ask(&hosts).await
}
