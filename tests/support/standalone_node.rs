//! Standalone nodes on loopback addresses of their own.

use std::fs::File;
use std::process::{Child, Command};

use crate::support::kvctl_home::Home;

/// Ports of every node. An etcd on this machine may hold the default ones on all addresses.
pub const CLIENT_PORT: u16 = 23879;
pub const PEER_PORT: u16 = CLIENT_PORT + 1;
pub const HTTP_PORT: u16 = CLIENT_PORT + 2;

/// Returns an address that no other test uses.
pub fn new_host() -> String {
    let [a, b, c] = [(); 3].map(|()| rand::random_range(2..250));
    format!("127.{a}.{b}.{c}")
}

/// Node that runs until this value is dropped. Its directory is `home`/`host`.
pub struct StandaloneNode(Child);

impl StandaloneNode {
    pub fn start(home: &Home, host: &str, arguments: &[&str]) -> StandaloneNode {
        StandaloneNode::start_as(Command::new(env!("CARGO_BIN_EXE_kvnode")), home, host, arguments)
    }

    /// Like [`StandaloneNode::start`], with a `command` that runs kvnode.
    pub fn start_as(
        mut command: Command,
        home: &Home,
        host: &str,
        arguments: &[&str],
    ) -> StandaloneNode {
        command.args(["run", "--insecure", "--host", host]).args(arguments);
        let log = home.path().join(format!("{host}.stderr"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        command.arg("--data").arg(home.path().join(host)).stderr(log);
        StandaloneNode(command.spawn().unwrap())
    }
}

impl Drop for StandaloneNode {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
