//! TLS of a running cluster: its mode, the supervisor's own port, and the renewal of certificates.
//!
//! The mode changes only when a node starts, and only by one step. A rolling restart therefore
//! moves the cluster to the next mode.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use super::certificate_copy::CertificateCopy;
use super::certificate_set;
use super::cluster::Cluster;
use kvraft_config::{ClusterConfig, TlsMode, TlsSettings};
use kvraft_control::EventKind;
use kvraft_host::ca::SUPERVISOR;
use kvraft_net::tls::{Acceptor, ClientAuth, Credentials, ServerTls, TlsError, TlsFiles};

/// Interval between checks for certificates that are due for renewal.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

pub struct ClusterTls {
    pub cluster: Rc<Cluster>,
    /// Current `[tls]`, which takes precedence over that in the cluster's settings.
    pub settings: Cell<TlsSettings>,
    /// Acceptor of the HTTP port.
    pub acceptor: Rc<Acceptor>,
    pub copy: RefCell<CertificateCopy>,
}

impl ClusterTls {
    /// Returns the cluster's settings with the current `[tls]`.
    pub fn current_config(&self) -> ClusterConfig {
        ClusterConfig { tls: self.settings.get(), ..self.cluster.config().as_ref().clone() }
    }

    /// Applies `settings` to the supervisor's own port.
    pub fn configure_tls(&self, settings: TlsSettings) -> Result<(), TlsError> {
        let files = TlsFiles::in_directory(&self.cluster.directory.tls().join(SUPERVISOR));
        let credentials = (settings.mode != TlsMode::Off).then(|| Credentials::load(files));
        self.acceptor.configure(credentials.transpose()?.map(|credentials| ServerTls {
            credentials,
            // The console has its token, and metrics are open to anyone.
            client_auth: ClientAuth::Off,
            allows_plain: settings.mode != TlsMode::Require,
        }));
        self.settings.set(settings);
        Ok(())
    }

    /// Takes over a change of `[tls]`, and provides the certificates that a starting node needs.
    pub async fn prepare_tls(&self) {
        let current = self.settings.get();
        let wanted = ClusterConfig::read(&self.cluster.directory.cluster_toml())
            .map_or(current, |it| it.tls);
        let is_safe = current.mode.towards(wanted.mode) == wanted.mode;
        if !is_safe {
            tracing::warn!(
                "ignoring `mode = \"{0}\"` in cluster.toml, because such a node could not talk to \
                 the running ones: use `cluster tls {0}`",
                wanted.mode
            );
        }
        let wanted = if is_safe { wanted } else { current };
        if wanted.mode != TlsMode::Off {
            self.provide_certificates().await;
        }
        if wanted != self.settings.get()
            && let Err(error) = self.change_tls(wanted)
        {
            tracing::error!("cannot change the TLS settings: {error}");
        }
    }

    fn change_tls(&self, settings: TlsSettings) -> Result<(), Box<dyn std::error::Error>> {
        let scheme = self.settings.get().mode.scheme();
        self.configure_tls(settings)?;
        tracing::info!("nodes now start in the TLS mode {}", settings.mode);
        // Clients choose between TLS and plain text by these files.
        let (config, state) = (self.current_config(), self.cluster.state().clone());
        for (id, _) in
            state.live().filter(|(id, _)| self.cluster.directory.node(*id).path().exists())
        {
            state.write_node_config(&config, &self.cluster.directory, id)?;
        }
        if scheme != settings.mode.scheme() {
            // A new version of its settings restarts Prometheus, which then uses the new scheme.
            self.cluster.state_mut().ops.iter_mut().for_each(|ops| ops.version += 1);
            self.cluster.mark_dirty();
        }
        Ok(())
    }

    /// Issues, renews and revokes the cluster's own certificates as needed. A failure is only
    /// logged: a node without a certificate reports that itself.
    pub async fn provide_certificates(&self) {
        if !self.cluster.has_directory() {
            return;
        }
        self.restore_directory();
        let (directory, config) =
            (self.cluster.directory.clone(), self.cluster.config().as_ref().clone());
        let state = self.cluster.state().clone();
        let provide = move || certificate_set::provide(&directory, &config, Some(&state));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(provide).await {
            tracing::error!("cannot issue certificates: {error}");
        }
        self.copy.replace(CertificateCopy::of(&self.cluster.directory.tls()));
    }

    fn restore_directory(&self) {
        let path = self.cluster.directory.tls();
        match self.copy.borrow().restore() {
            Ok(false) => {}
            Ok(true) => {
                let detail = format!("{} was deleted, and has been written again", path.display());
                self.cluster.record(None, EventKind::FileRestored, detail);
            }
            Err(error) => {
                tracing::error!(%error, "cannot restore {}", path.display());
            }
        }
    }

    /// Brings the copy of the certificates up to date. Returns false instead if some are gone.
    pub fn update_copy(&self) -> bool {
        let copy = match self.settings.get().mode {
            TlsMode::Off => CertificateCopy::default(),
            _ if self.copy.borrow().is_incomplete() => return false,
            _ => CertificateCopy::of(&self.cluster.directory.tls()),
        };
        self.copy.replace(copy);
        true
    }

    /// Renews the cluster's own certificates before they expire. Runs forever.
    pub async fn renew_certificates(self: Rc<Self>) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            if self.settings.get().mode != TlsMode::Off {
                self.provide_certificates().await;
            }
        }
    }
}
