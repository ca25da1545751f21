//! The server's process.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::kube_apiserver::files::Files;
use crate::kube_apiserver::probe::Probe;
use kvraft_config::ClusterDirectory;
use kvraft_host::process::port_reservation::choose_port;
use kvraft_host::process::{Exit, Process, Signal, reaper, spawn};
use kvraft_net::tls::{Credentials, TlsFiles};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Time for a server that no longer answers to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Number of the log's last lines in an error.
const SHOWN_LINES: usize = 3;

/// The last of the objects that the server creates for itself, after it has reported to be ready.
const LAST_OBJECT: &str = "/api/v1/namespaces/default/services/kubernetes";

const SERVICE_RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";

const FIXED_FLAGS: [&str; 8] = [
    "--anonymous-auth=false",
    "--authorization-mode=RBAC",
    // No controller creates the service account of a namespace, which each pod would need.
    "--disable-admission-plugins=ServiceAccount",
    // Kubernetes refuses a loopback address as the endpoint of a service.
    "--endpoint-reconciler-type=none",
    "--service-account-issuer=https://kubernetes.default.svc",
    "--service-cluster-ip-range=10.96.0.0/16",
    // kvctl compares the stored objects, and has no schemas for Kubernetes' protobuf.
    "--storage-media-type=application/json",
    "--allow-privileged=true",
];

pub struct ServerOptions<'a> {
    pub program: &'a Path,
    pub cluster: &'a ClusterDirectory,
    pub store_urls: &'a [String],
    pub store_tls: Option<&'a TlsFiles>,
    /// Names of the users, who all have every right.
    pub users: &'a [String],
}

/// Reason why a server does not serve.
#[derive(Debug)]
pub struct ServerError {
    pub why: String,
    /// Last lines that the server has written.
    pub log: String,
}

/// Running server. It ends when this value is dropped, or when this process exits.
pub struct ApiServer {
    reaper: Process,
    files: Files,
    probe: Probe,
}

impl ApiServer {
    pub fn spawn(options: ServerOptions<'_>) -> io::Result<ApiServer> {
        let address = choose_port()?;
        let files = Files::of(options.cluster);
        files.create(options.users)?;
        let authority = Credentials::load(files.client_tls()).map_err(io::Error::other)?;
        let probe = Probe { address, authority, token: files.server_token()? };

        let mut command = Command::new(spawn::program("kvsupd").map_err(io::Error::other)?);
        command.arg("--reap").arg(options.program).args(flags(&options, &files, address));
        // Collecting garbage less often saves a fifth of the start's CPU time.
        command.env("GOGC", "400");
        let reaper = Process::of_child(spawn::detached_with_stdout(command, &files.log())?)?;
        Ok(ApiServer { reaper, files, probe })
    }

    /// Waits until the server has finished its own writes. Must run on a `LocalSet`.
    pub async fn wait_until_ready(&self) -> Result<(), ServerError> {
        let ready = async {
            for path in ["/readyz", LAST_OBJECT] {
                while !self.probe.succeeds(path).await {
                    sleep(POLL_INTERVAL).await;
                }
            }
            // This fails before Kubernetes 1.33, which has only one range, and if the store has
            // got the object from an earlier server.
            self.probe.create(SERVICE_RANGES, &envtest_range()).await;
        };
        tokio::select! {
            ready = timeout(START_TIMEOUT, ready) => ready.map_err(|_| {
                self.error(&format!("was not ready after {} s", START_TIMEOUT.as_secs()))
            }),
            exited = self.exited() => Err(exited),
        }
    }

    /// Waits until the server exits.
    pub async fn exited(&self) -> ServerError {
        let exit = self.reaper.ended().await.unwrap_or(Exit::Unknown);
        self.error(&format!("ended with {exit}"))
    }

    /// Fails if the server has exited, or is about to.
    pub async fn check(&self) -> Result<(), ServerError> {
        // The other checks of `/readyz` depend on the store, which may have a fault.
        if self.probe.succeeds("/readyz/shutdown").await {
            return Ok(());
        }
        let exited = timeout(EXIT_TIMEOUT, self.exited()).await;
        Err(exited.unwrap_or_else(|_| self.error("stopped answering")))
    }

    /// Returns the server's own address, which no fault of a client affects.
    pub fn address(&self) -> SocketAddr {
        self.probe.address
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Returns when the server's process is gone.
    pub async fn stop(self) {
        self.kill();
        self.exited().await;
    }

    /// Skips the orderly shutdown, which takes seconds and saves nothing that is needed later.
    fn kill(&self) {
        // Both fail only if the processes have already ended.
        let _ = reaper::signal_command(&self.reaper, Signal::Kill);
        let _ = self.reaper.send(Signal::Terminate);
    }

    fn error(&self, what: &str) -> ServerError {
        let log = spawn::last_lines(&self.files.log(), SHOWN_LINES);
        ServerError { why: format!("the API server {what}"), log }
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the range from which envtest gives services their addresses. A test may name one.
fn envtest_range() -> Value {
    json!({ "metadata": { "name": "envtest" }, "spec": { "cidrs": ["10.0.0.0/24"] } })
}

fn flags(options: &ServerOptions<'_>, files: &Files, address: SocketAddr) -> Vec<OsString> {
    let mut flags = Vec::from(FIXED_FLAGS.map(OsString::from));
    let mut add = |name: &str, value: OsString| flags.extend([name.into(), value]);
    add("--bind-address", address.ip().to_string().into());
    add("--advertise-address", address.ip().to_string().into());
    add("--secure-port", address.port().to_string().into());
    add("--cert-dir", files.directory.clone().into());
    add("--tls-cert-file", files.path(TlsFiles::CERTIFICATE).into());
    add("--tls-private-key-file", files.path(TlsFiles::KEY).into());
    add("--service-account-key-file", files.path(TlsFiles::CERTIFICATE).into());
    add("--service-account-signing-key-file", files.path(TlsFiles::KEY).into());
    add("--token-auth-file", files.tokens().into());
    add("--etcd-servers", options.store_urls.join(",").into());
    if let Some(TlsFiles { ca, identity }) = options.store_tls {
        add("--etcd-cafile", ca.into());
        if let Some((certificate, key)) = identity {
            add("--etcd-certfile", certificate.into());
            add("--etcd-keyfile", key.into());
        }
    }
    flags
}
