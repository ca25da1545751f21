//! The option `--kubernetes`: an API server on a temporary cluster.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use crate::common::variables::{endpoints, tls_files, urls};
use crate::failure::{Exit, Failure};
use kvraft_config::retention::Retention;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::{ClusterStatus, SupervisorClient, named_clients};
use kvraft_etcd_client::{Client, Options};
use kvraft_net::tls::cluster_credentials;
use kvraft_supervisor::kube_apiserver::{
    ApiServer, BootstrapObjects, CLIENT, Files, ServerError, ServerOptions, find_program,
};
use kvraft_supervisor::launch;

const HOW_TO_GET: [&str; 3] = [
    "install it with conda: conda install -c conda-forge kubernetes-server",
    "or use the one of envtest: export KUBEBUILDER_ASSETS=$(setup-envtest use -p path)",
    "or download it: https://kubernetes.io/releases/download/",
];

/// File through which a program in a pod reaches the pod's own cluster.
const POD_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Applies the settings of `ops/kube-apiserver.toml`, which gives their reasons.
pub fn adapt(config: &mut ClusterConfig) {
    config.storage.history = Retention::All;
    config.clients.watch_progress_millis = 5000;
}

/// Starter of API servers, one for each cluster.
pub struct Launcher {
    program: PathBuf,
    /// Objects of the first server, with which later ones start faster.
    bootstrap: OnceCell<BootstrapObjects>,
}

impl Launcher {
    pub fn new() -> Result<Launcher, Failure> {
        let program = find_program().map_err(|error| {
            HOW_TO_GET.into_iter().fold(Failure::failed(error.to_string()), Failure::next)
        })?;
        refuse_pod(Path::new(POD_TOKEN))?;
        Ok(Launcher { program, bootstrap: OnceCell::new() })
    }

    /// Starts a server as a named client of the cluster, and waits until it is ready. Each of
    /// the `clients` gets a kubeconfig.
    pub async fn start(
        &self,
        directory: &ClusterDirectory,
        status: &ClusterStatus,
        clients: &[String],
    ) -> Result<ApiServer, Failure> {
        let tls = tls_files(status)?;
        let credentials = cluster_credentials(directory)?;
        let store_urls = endpoints(status, tls.is_some());
        let store = Client::with_tls(store_urls, Options::default(), credentials.as_ref());
        let store = store.map_err(Failure::failed)?;
        if let Some(objects) = self.bootstrap.get() {
            objects.write(&store).await?;
        }

        let supervisor = launch::connect(directory).await?;
        let ports = named_clients::add(&supervisor, CLIENT).await?;
        let server = ApiServer::spawn(ServerOptions {
            program: &self.program,
            cluster: directory,
            store_urls: &urls(ports.iter(), tls.is_some()),
            store_tls: tls.as_ref(),
            users: clients,
        })
        .map_err(|error| {
            untested(ServerError {
                why: format!("cannot start the API server: {error}"),
                log: String::new(),
            })
        })?;
        named_clients::relay_api_server(&supervisor, server.address()).await?;
        for client in clients {
            add_client(&supervisor, directory, client).await?;
        }
        server.wait_until_ready().await.map_err(untested)?;

        if self.bootstrap.get().is_none() {
            let objects = BootstrapObjects::read(&store).await?;
            self.bootstrap.get_or_init(|| objects);
        }
        Ok(server)
    }
}

/// Some clients prefer a pod's token to any kubeconfig, and would change the real cluster.
fn refuse_pod(token: &Path) -> Result<(), Failure> {
    if !token.exists() {
        return Ok(());
    }
    let why =
        "this pod has a service account's token, so the command could act on the real cluster";
    Err(Failure::usage(why).next("run the pod with `automountServiceAccountToken: false`"))
}

/// Gives a named client a kubeconfig, and returns its path, if the cluster has an API server.
pub async fn add_client(
    supervisor: &SupervisorClient,
    directory: &ClusterDirectory,
    client: &str,
) -> Result<Option<PathBuf>, Failure> {
    let files = Files::of(directory);
    if !files.exist() {
        return Ok(None);
    }
    let Some(address) = named_clients::add_to_api_server(supervisor, client).await? else {
        return Ok(None);
    };
    let kubeconfig = files.kubeconfig(client);
    files.add_client(client, address).map_err(|error| {
        Failure::failed(format!("cannot write {}: {error}", kubeconfig.display()))
    })?;
    Ok(Some(kubeconfig))
}

/// Stops the server, if there is one. Fails if it has not lasted until now.
pub async fn stop(server: Option<ApiServer>) -> Result<(), Failure> {
    let Some(server) = server else { return Ok(()) };
    let lasted = server.check().await;
    server.stop().await;
    lasted.map_err(untested)
}

fn untested(ServerError { why, log }: ServerError) -> Failure {
    Failure { log, ..Failure::new(Exit::Undecided, format!("{why}, so nothing was tested")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_token_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let token = directory.path().join("token");
        assert!(refuse_pod(&token).is_ok());
        std::fs::write(&token, "").unwrap();
        assert!(refuse_pod(&token).is_err());
    }
}
