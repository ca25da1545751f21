//! TLS of a running cluster: its mode, the supervisor's own port, and the renewal of certificates.
//!
//! Unlike the other settings, `[tls]` is read again before each start of a node. A rolling restart
//! therefore moves the cluster to the next mode.

use std::rc::Rc;
use std::time::Duration;

use super::certificates::{self, SUPERVISOR};
use super::daemon::Supervisor;
use kvraft_api::tls::{ClientAuth, Credentials, ServerTls, TlsError, TlsFiles};
use kvraft_engine::config::{ClusterConfig, TlsMode, TlsSettings};

const LOG_TARGET: &str = "kvraft::supervisor::tls";

/// Interval between checks for certificates that are due for renewal.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

impl Supervisor {
    /// Returns the cluster's settings with the current `[tls]`.
    pub(super) fn current_config(&self) -> ClusterConfig {
        ClusterConfig { tls: self.tls.get(), ..self.config.clone() }
    }

    /// Applies `settings` to the supervisor's own port.
    pub(super) fn configure_tls(&self, settings: TlsSettings) -> Result<(), TlsError> {
        let files = TlsFiles::in_directory(&self.directory.tls().join(SUPERVISOR));
        let credentials = (settings.mode != TlsMode::Off).then(|| Credentials::load(files));
        self.acceptor.configure(credentials.transpose()?.map(|credentials| ServerTls {
            credentials,
            // The console has its token, and metrics are open to anyone.
            client_auth: ClientAuth::Off,
            allows_plain: settings.mode != TlsMode::Require,
        }));
        self.tls.set(settings);
        Ok(())
    }

    /// Takes over a change of `[tls]`, and provides the certificates that a starting node needs.
    pub(super) async fn prepare_tls(&self) {
        let current = self.tls.get();
        let wanted =
            ClusterConfig::read(&self.directory.cluster_toml()).map_or(current, |it| it.tls);
        let is_safe = current.mode.towards(wanted.mode) == wanted.mode;
        if !is_safe {
            tracing::warn!(target: LOG_TARGET,
                "ignoring `mode = \"{0}\"` in cluster.toml, because such a node could not talk to \
                 the running ones: use `kvctl cluster tls {0}`",
                wanted.mode
            );
        }
        let wanted = if is_safe { wanted } else { current };
        if wanted.mode != TlsMode::Off {
            self.provide_certificates().await;
        }
        if wanted != self.tls.get()
            && let Err(error) = self.change_tls(wanted)
        {
            tracing::error!(target: LOG_TARGET, "cannot change the TLS settings: {error}");
        }
    }

    fn change_tls(&self, settings: TlsSettings) -> Result<(), Box<dyn std::error::Error>> {
        let scheme = self.tls.get().mode.scheme();
        self.configure_tls(settings)?;
        tracing::info!(target: LOG_TARGET, "nodes now start in the TLS mode {}", settings.mode);
        // Clients choose between TLS and plain text by these files.
        let (config, state) = (self.current_config(), self.inner.borrow().state.clone());
        for (id, _) in state.live().filter(|(id, _)| self.directory.node(*id).path().exists()) {
            state.write_node_config(&config, &self.directory, id)?;
        }
        if scheme != settings.mode.scheme() {
            // A new version of its settings restarts Prometheus, which then uses the new scheme.
            self.inner.borrow_mut().state.ops.iter_mut().for_each(|ops| ops.version += 1);
            self.mark_dirty();
        }
        Ok(())
    }

    /// Issues, renews and revokes the cluster's own certificates as needed. A failure is only
    /// logged: a node without a certificate reports that itself.
    pub(super) async fn provide_certificates(&self) {
        let (directory, config) = (self.directory.clone(), self.config.clone());
        let state = self.inner.borrow().state.clone();
        let provide = move || certificates::provide(&directory, &config, Some(&state));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(provide).await {
            tracing::error!(target: LOG_TARGET, "cannot issue certificates: {error}");
        }
    }

    /// Renews the cluster's own certificates before they expire. Runs forever.
    pub(super) async fn renew_certificates(self: Rc<Self>) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            if self.tls.get().mode != TlsMode::Off {
                self.provide_certificates().await;
            }
        }
    }
}
