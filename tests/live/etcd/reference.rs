//! A real etcd cluster that runs for one test.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kvraft_process::port_reservation::choose_port;
use tempfile::TempDir;

use crate::support::test_directory::TestDirectory;
use crate::support::wait::wait_until;

/// etcd cluster, with its data in memory if possible: these tests are about its answers, and its
/// disk may be slow.
pub struct ReferenceEtcd {
    members: Vec<Child>,
    pub addresses: Vec<String>,
    directory: TestDirectory,
}

impl Drop for ReferenceEtcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
        // A request may have crashed it.
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("m0.log")).unwrap_or_default();
            let last = log.lines().filter(|line| line.contains("panic")).take(3);
            last.for_each(|line| eprintln!("etcd says: {line:.500}"));
        }
    }
}

impl ReferenceEtcd {
    pub fn start(members: usize, more: &[&str]) -> ReferenceEtcd {
        let directory = TestDirectory::from(in_memory("etcd-"));
        let ports: Vec<_> = (0..2 * members).map(|_| choose_port().unwrap().port()).collect();
        let (peers, clients) = ports.split_at(members);
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let everyone: Vec<String> =
            (0..members).map(|n| format!("m{n}={}", url(peers[n]))).collect();
        let running = (0..members).map(|n| {
            let name = format!("m{n}");
            let mut command = Command::new(program_from_env("ETCD", "etcd"));
            command
                .args(["--name", &name])
                .args(["--data-dir", directory.path().join(&name).to_str().unwrap()])
                .args(["--listen-peer-urls", &url(peers[n])])
                .args(["--initial-advertise-peer-urls", &url(peers[n])])
                .args(["--listen-client-urls", &url(clients[n])])
                .args(["--advertise-client-urls", &url(clients[n])])
                .args(["--initial-cluster", &everyone.join(",")])
                .args(["--initial-cluster-state", "new", "--logger", "zap"])
                .args(more);
            start(&mut command, &directory.path().join(format!("{name}.log")))
        });
        let members = running.collect();
        let addresses = clients.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let etcd = ReferenceEtcd { members, addresses, directory };
        etcd.wait();
        etcd
    }

    /// Waits until each member has answered a linearizable read.
    fn wait(&self) {
        for address in &self.addresses {
            wait_until(&format!("etcd at {address} does not answer"), || answers(address));
        }
    }
}

fn answers(address: &str) -> bool {
    let mut command = etcdctl(address);
    command.args(["get", "x"]);
    command.output().is_ok_and(|output| output.status.success())
}

/// Returns a command of etcd's own client, for version 3 of the API.
pub fn etcdctl(endpoints: &str) -> Command {
    let mut command = Command::new(program_from_env("ETCDCTL", "etcdctl"));
    command.env("ETCDCTL_API", "3").args(["--endpoints", endpoints]).stdin(Stdio::null());
    command
}

/// Returns the program that `variable` names, as `make test-system` sets it, or the default.
fn program_from_env(variable: &str, otherwise: &str) -> OsString {
    std::env::var_os(variable).unwrap_or_else(|| otherwise.into())
}

/// Creates a temporary directory, in memory if the system has a place for that.
pub fn in_memory(prefix: &str) -> TempDir {
    let shared_memory = Path::new("/dev/shm");
    let builder = &mut tempfile::Builder::new();
    let builder = builder.prefix(prefix);
    builder.tempdir_in(shared_memory).or_else(|_| builder.tempdir()).unwrap()
}

/// Starts a member.
fn start(command: &mut Command, log: &Path) -> Child {
    let log = File::create(log).unwrap();
    command
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        // Without this, older etcd versions refuse to run on CPUs other than x86.
        .env("ETCD_UNSUPPORTED_ARCH", "arm64")
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    command.spawn().expect("an etcd (`make test-system` fetches one, or name it: ETCD)")
}
