//! Transport, TLS and authentication, which are the same for every cluster of a run.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result};
use kvraft_config::{ClusterConfig, ClusterDirectory, ClusterName, Transport};
use kvraft_host::ca::SUPERVISOR;
use kvraft_net::tls::{ADMIN, Credentials, TlsFiles};

use crate::Options;

struct Network {
    transport: Transport,
    has_auth: bool,
    /// Directory of the authority that all clusters share, and the clients' credentials.
    tls: Option<(PathBuf, Credentials)>,
}

static NETWORK: OnceLock<Network> = OnceLock::new();

/// Sets the network of this run. With TLS, creates an authority in `directory`.
pub fn configure(options: &Options, directory: &Path) -> Result<()> {
    let mut tls = None;
    if options.tls {
        let directory = ClusterDirectory::at(directory)?;
        kvraft_supervisor::certificate_set::provide(
            &directory,
            &ClusterConfig::new(ClusterName::default(), 1),
            None,
        )?;
        let credentials = Credentials::load(TlsFiles::in_directory(&directory.tls().join(ADMIN)))?;
        tls = Some((directory.tls(), credentials));
    }
    let network = Network { transport: options.transport, has_auth: options.auth, tls };
    NETWORK.set(network).ok().context("the network is already configured")
}

fn tls() -> Option<&'static (PathBuf, Credentials)> {
    NETWORK.get()?.tls.as_ref()
}

pub fn has_auth() -> bool {
    NETWORK.get().is_some_and(|network| network.has_auth)
}

pub fn credentials() -> Option<Credentials> {
    tls().map(|(_, credentials)| credentials.clone())
}

/// Prepares the directory of a new kvraft cluster, and returns its options for `cluster up`.
pub fn prepare_kvraft(cluster: &Path) -> Result<Vec<&'static str>> {
    let transport = NETWORK.get().context("the network is not configured")?.transport;
    let mut options = vec!["--transport", transport.as_str()];
    if let Some((authority, _)) = tls() {
        fs::create_dir_all(cluster.join("tls"))?;
        fs::copy(authority.join("authority.json"), cluster.join("tls/authority.json"))?;
        options.push("--tls");
    }
    Ok(options)
}

/// Returns the options with which etcd requires certificates of clients and peers.
pub fn etcd_options() -> Vec<String> {
    let Some((authority, _)) = tls() else { return Vec::new() };
    let file = |name| authority.join(SUPERVISOR).join(name).display().to_string();
    let options = |side| {
        [
            format!("--{side}cert-file={}", file(TlsFiles::CERTIFICATE)),
            format!("--{side}key-file={}", file(TlsFiles::KEY)),
            format!("--{side}trusted-ca-file={}", file(TlsFiles::CA)),
            format!("--{side}client-cert-auth"),
        ]
    };
    ["", "peer-"].map(options).concat()
}
