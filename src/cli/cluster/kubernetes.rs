//! The option `--kubernetes`: an API server on a temporary cluster.

use std::cell::OnceCell;
use std::path::PathBuf;

use crate::common::variables::{endpoints, tls_files, urls};
use crate::failure::{Exit, Failure};
use kvraft_config::retention::Retention;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::{ClusterStatus, named_clients};
use kvraft_etcd_client::{Client, Options};
use kvraft_kube_apiserver::{
    ApiServer, BootstrapObjects, CLIENT, ServerError, ServerOptions, find_program,
};
use kvraft_net::tls::cluster_credentials;
use kvraft_supervisor::launch;

const HOW_TO_GET: [&str; 3] = [
    "install it with conda: conda install -c conda-forge kubernetes-server",
    "or use the one of envtest: export KUBEBUILDER_ASSETS=$(setup-envtest use -p path)",
    "or download it: https://kubernetes.io/releases/download/",
];

/// Applies the settings of `ops/kube-apiserver.toml`, which gives their reasons.
pub fn adapt(config: &mut ClusterConfig) {
    config.storage.history = Retention::All;
    config.clients.watch_progress_millis = 5000;
}

/// Starter of API servers, one for each cluster.
pub struct Launcher {
    program: PathBuf,
    has_audit_log: bool,
    /// Objects of the first server, with which later ones start faster.
    bootstrap: OnceCell<BootstrapObjects>,
}

impl Launcher {
    pub fn without_audit() -> Result<Launcher, Failure> {
        let program = find_program().map_err(|error| {
            HOW_TO_GET.into_iter().fold(Failure::failed(error.to_string()), Failure::next)
        })?;
        Ok(Launcher { program, has_audit_log: false, bootstrap: OnceCell::new() })
    }

    pub fn with_audit() -> Result<Launcher, Failure> {
        Ok(Launcher { has_audit_log: true, ..Launcher::without_audit()? })
    }

    /// Starts a server as a named client of the cluster, and waits until it is ready.
    pub async fn start(
        &self,
        directory: &ClusterDirectory,
        status: &ClusterStatus,
        users: &[&str],
    ) -> Result<ApiServer, Failure> {
        let tls = tls_files(status)?;
        let credentials = cluster_credentials(directory)?;
        let store_urls = endpoints(status, tls.is_some());
        let store = Client::with_tls(store_urls, Options::default(), credentials.as_ref());
        let store = store.map_err(Failure::failed)?;
        if let Some(objects) = self.bootstrap.get() {
            objects.write(&store).await?;
        }

        let ports = named_clients::add(&launch::connect(directory).await?, CLIENT).await?;
        let server = ApiServer::spawn(ServerOptions {
            program: &self.program,
            directory: directory.path().join("kubernetes"),
            store_urls: &urls(ports.iter(), tls.is_some()),
            store_tls: tls.as_ref(),
            users,
            has_audit_log: self.has_audit_log,
        })?;
        server.wait_until_ready().await?;

        if self.bootstrap.get().is_none() {
            let objects = BootstrapObjects::read(&store).await?;
            self.bootstrap.get_or_init(|| objects);
        }
        Ok(server)
    }
}

/// Stops the server, if there is one. Fails if it has not lasted until now.
pub async fn stop(server: Option<ApiServer>) -> Result<(), Failure> {
    let Some(server) = server else { return Ok(()) };
    let lasted = server.check().await;
    server.stop().await;
    Ok(lasted?)
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Failure {
        let failure = Failure::new(Exit::Undecided, format!("{error}, so nothing was tested"));
        error.log().lines().fold(failure, Failure::next)
    }
}
