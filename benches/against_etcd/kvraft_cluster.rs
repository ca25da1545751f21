//! A kvraft cluster that is started and stopped with `kvctl`, and its native client.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kvraft_client::load_generator::Target;
use kvraft_client::{CasResponse as Swapped, Client, Options};
use kvraft_config::retention::Retention;
use kvraft_config::{Address, ClusterConfig};
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_kv::Expected;
use kvraft_kv::protocol::Consistency;
use kvraft_types::Revision;
use rustix::process::{Pid, Signal, kill_process};

use crate::system::{CompareAndSwap, System};
use crate::{network, users};

const NAME: &str = "bench";

/// Returns the kvctl beside this program. Set `KVCTL` to measure another build.
fn binary() -> PathBuf {
    let built = || std::env::current_exe().unwrap_or_default().with_file_name("kvctl");
    std::env::var_os("KVCTL").map_or_else(built, PathBuf::from)
}
/// Maximum time to wait for a cluster that should be working.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running kvraft cluster.
pub struct KvraftCluster {
    home: tempfile::TempDir,
    started_in: Duration,
    running: bool,
}

impl Drop for KvraftCluster {
    fn drop(&mut self) {
        if self.running
            && let Err(error) = kvctl(self.home.path(), &["cluster", "down", "--purge"])
        {
            eprintln!(
                "warning: the cluster under {} may still run: {error}",
                self.home().display()
            );
        }
    }
}

/// Runs kvctl on the cluster under `home`. An error includes its standard error.
fn kvctl(home: &Path, arguments: &[&str]) -> Result<String> {
    run_kvctl(Command::new(binary()), home, arguments)
}

fn run_kvctl(mut command: Command, home: &Path, arguments: &[&str]) -> Result<String> {
    let output = command
        .args(arguments)
        .current_dir(home)
        .env("KVRAFT_NAME", NAME)
        .env("KVRAFT_HOME", home)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("running {}", binary().display()))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "kvctl {} failed:\n{stderr}", arguments.join(" "));
    Ok(String::from_utf8(output.stdout)?)
}

impl System for KvraftCluster {
    const NAME: &'static str = "kvraft";
    type Connection = Connection;

    async fn start(members: usize, directory: &Path) -> Result<KvraftCluster> {
        let mut ours = KvraftCluster::create(directory)?;
        let options = network::prepare_kvraft(&ours.home.path().join(NAME))?;
        let (began, members) = (Instant::now(), members.to_string());
        kvctl(ours.home.path(), &[&["cluster", "up", "-n", &members], &options[..]].concat())?;
        let client = ours.client().await?;
        client.put("first", "write").await.context("the first write")?;
        ours.started_in = began.elapsed();
        if network::has_auth() {
            let address = ours.status().await?.nodes.iter().find_map(|node| node.grpc);
            users::enable(&address.context("no node serves etcd's API")?.to_string()).await?;
        }
        Ok(ours)
    }

    async fn start_with_retention(
        members: usize,
        directory: &Path,
        kept: Retention,
    ) -> Result<KvraftCluster> {
        let ours = KvraftCluster::start(members, directory).await?;
        kvctl(ours.home.path(), &["cluster", "down"])?;
        let file = ours.home.path().join(NAME).join("cluster.toml");
        let mut config = ClusterConfig::read(&file)?;
        config.storage.history = kept;
        fs::write(&file, config.to_commented_toml())?;
        kvctl(ours.home.path(), &["cluster", "up"])?;
        Ok(ours)
    }

    fn startup_time(&self) -> Duration {
        self.started_in
    }

    async fn connections(&self, clients: usize) -> Result<Vec<Connection>> {
        // Each client connects to every member, so members get as many connections as etcd's.
        let mut connections = Vec::new();
        for _ in 0..clients.min(4) {
            connections.push(Connection(self.client().await?));
        }
        Ok(connections)
    }

    async fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.status().await?.nodes.iter().filter_map(|node| node.pid).collect())
    }

    async fn fail_over(&mut self) -> Result<Duration> {
        let client = self.client().await?;
        client.put("probe", "before").await.context("before the leader is killed")?;
        let status = self.ready().await?;
        let leader = status.leader.context("the cluster has no leader")?;
        let pid = status.node(leader).and_then(|node| node.pid).context("the leader has no pid")?;
        let pid =
            i32::try_from(pid).ok().and_then(Pid::from_raw).context("the leader has no pid")?;
        kill_process(pid, Signal::KILL).context("killing the leader")?;
        let killed = Instant::now();
        client.put("probe", "after").await.context("after the leader was killed")?;
        let took = killed.elapsed();
        // A start by hand resets the count of crashes, so the supervisor sees no crash loop.
        for action in ["stop", "start"] {
            kvctl(self.home.path(), &["node", action, &leader.to_string()])?;
        }
        self.ready().await?;
        Ok(took)
    }

    async fn stop(mut self) -> Result<()> {
        self.running = false;
        kvctl(self.home.path(), &["cluster", "down", "--purge"]).map(drop)
    }
}

impl KvraftCluster {
    /// Creates the home of a cluster, which the caller starts with [`KvraftCluster::kvctl`].
    pub fn create(directory: &Path) -> Result<KvraftCluster> {
        let home = tempfile::Builder::new().prefix("kvraft-").tempdir_in(directory)?;
        Ok(KvraftCluster { home, started_in: Duration::ZERO, running: true })
    }

    /// Starts nodes with this many client threads, and with these options of `cluster up`.
    pub fn with_threads(count: usize, options: &[&str], directory: &Path) -> Result<KvraftCluster> {
        let cluster = KvraftCluster::create(directory)?;
        let mut command = Command::new(binary());
        command.env("KVRAFT_CLIENT_THREADS", count.to_string());
        let up = [&["cluster", "up", "--transport", "tcp"], options].concat();
        run_kvctl(command, cluster.home.path(), &up)?;
        Ok(cluster)
    }

    /// Runs kvctl on this cluster.
    pub fn kvctl(&self, arguments: &[&str]) -> Result<String> {
        kvctl(self.home.path(), arguments)
    }

    /// Returns the directory in which kvctl runs.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Returns the addresses of a named client.
    pub fn named_client(&self) -> Result<Vec<String>> {
        let urls = kvctl(self.home.path(), &["env", "--client", NAME, "-o", "name"])?;
        Ok(urls.lines().map(|url| url.replace("https://", "")).collect())
    }

    pub async fn status(&self) -> Result<ClusterStatus> {
        let socket = self.home.path().join(NAME).join("supervisor.sock");
        let supervisor = SupervisorClient::connect(&Address::Unix(socket)).await?;
        Ok(supervisor.status().await?)
    }

    /// Waits until every node runs and has caught up.
    pub async fn ready(&self) -> Result<ClusterStatus> {
        let began = Instant::now();
        loop {
            let status = self.status().await?;
            let all = status.nodes.iter().all(|node| {
                node.pid.is_some() && node.report.as_ref().is_some_and(|report| report.ready)
            });
            if status.ready && all {
                return Ok(status);
            }
            ensure!(
                began.elapsed() < TIMEOUT,
                "not every node was ready within {TIMEOUT:?}: {}",
                status.health.describe_problems()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Kills a follower, and measures the time until it is ready again.
    pub async fn restart_follower(&self) -> Result<Duration> {
        let status = self.ready().await?;
        let follower = status.nodes.iter().find(|node| Some(node.node) != status.leader);
        let follower = follower.context("the cluster has no follower")?;
        let (node, old) = (follower.node, follower.pid.context("the follower has no pid")?);
        let pid = i32::try_from(old).ok().and_then(Pid::from_raw).context("invalid pid")?;
        kill_process(pid, Signal::KILL).context("killing a follower")?;
        let killed = Instant::now();
        while killed.elapsed() < TIMEOUT {
            let status = self.status().await?;
            let again = status.node(node).is_some_and(|it| {
                it.pid.is_some_and(|pid| pid != old) && it.report.as_ref().is_some_and(|r| r.ready)
            });
            if again {
                return Ok(killed.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        bail!("the follower was not back within {TIMEOUT:?}");
    }

    /// Stops all nodes, and measures the time from their start until all are ready.
    pub async fn restart_all(&self) -> Result<Duration> {
        kvctl(self.home.path(), &["cluster", "down"])?;
        let began = Instant::now();
        kvctl(self.home.path(), &["cluster", "up", "--timeout", "60s"])?;
        Ok(began.elapsed())
    }

    async fn client(&self) -> Result<Client> {
        let status = self.status().await?;
        let endpoints: Vec<Address> = status.nodes.into_iter().map(|node| node.client).collect();
        let options = Options::default().with_timeout(Duration::from_secs(10));
        let client = Client::connect_with_tls(&endpoints, options, network::credentials()).await?;
        client.set_login(users::login());
        Ok(client)
    }
}

/// Client of the native API, which many tasks may use at once.
pub struct Connection(Client);

impl Target for Connection {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        self.0.put(key, value).await.map(drop).map_err(|error| error.to_string())
    }

    async fn get(&self, key: Bytes, stale: bool) -> Result<(), String> {
        let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
        let got = self.0.get(key, consistency).await.map_err(|error| error.to_string())?;
        // A store that answers without the value must not win.
        match got.item {
            Some(item) if !item.value.is_empty() => Ok(()),
            _ => Err("a key that was written is missing".to_owned()),
        }
    }
}

impl CompareAndSwap for Connection {
    async fn swap(&self, key: Bytes, since: u64, value: Bytes) -> Result<Result<u64, u64>, String> {
        let expected = match since {
            0 => Expected::Absent,
            since => Expected::ModRevision(Revision(since)),
        };
        let swapped = self.0.compare_and_swap(key, expected, value).await;
        Ok(match swapped.map_err(|error| error.to_string())? {
            Swapped::Swapped { revision } => Ok(revision.0),
            Swapped::Unchanged { found, .. } => Err(found.map_or(0, |it| it.mod_revision.0)),
        })
    }
}
