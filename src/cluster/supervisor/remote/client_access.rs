//! Settings that a trial's clients need besides the status, to reach a cluster on other machines.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use kvraft_config::{ClusterDirectory, HostPort};
use kvraft_net::tls::{Credentials, TlsError, TlsFiles};

const FILE: &str = "remote.json";

/// Certificates and host names. A status has only addresses, but a server's certificate is for its
/// name, and the name may get another address.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClientAccess {
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    /// Host that each address was last resolved from.
    pub hosts: BTreeMap<SocketAddr, HostPort>,
}

impl ClientAccess {
    pub(super) fn with(tls: Option<&Credentials>) -> ClientAccess {
        let (ca, identity) = tls.map(Credentials::files).map(|it| (it.ca, it.identity)).unzip();
        ClientAccess { ca, identity: identity.flatten(), hosts: BTreeMap::new() }
    }

    /// Returns `None` if `directory` is that of a cluster on this machine.
    pub fn read(directory: &ClusterDirectory) -> Option<ClientAccess> {
        serde_json::from_slice(&fs::read(directory.path().join(FILE)).ok()?).ok()
    }

    /// Readers run on the writer's thread, so none sees half of the file.
    pub(super) fn write(&self, directory: &ClusterDirectory) -> io::Result<()> {
        fs::write(directory.path().join(FILE), serde_json::to_vec(self)?)
    }

    pub fn credentials(&self) -> Result<Option<Credentials>, TlsError> {
        let files = |ca| TlsFiles { ca, identity: self.identity.clone() };
        self.ca.clone().map(files).map(Credentials::load).transpose()
    }
}
