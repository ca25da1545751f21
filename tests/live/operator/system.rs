//! The real cluster of one run: its directory, its commands and its addresses.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::step::{FUNCTIONS, Node, Nodes};
use crate::support::programs::{KVCTL, newest_etcd};
use crate::support::test_directory::TestDirectory;
use crate::support::{Caller, CommandOutput, decode_output};

/// Time after which a command counts as hanging. The longest limit of kvctl itself is a minute.
const COMMAND_TIMEOUT: &str = "90s";

/// Exit code of `timeout` for a command that it has ended.
pub const TIMED_OUT: i32 = 124;

#[derive(Clone, Copy)]
pub struct Addresses {
    pub client: SocketAddr,
    pub metrics: SocketAddr,
}

/// Dropping it kills the cluster's processes.
pub struct System {
    home: TestDirectory,
    pub addresses: BTreeMap<Node, Addresses>,
}

/// Returns the directory of the programs under test.
pub fn programs() -> PathBuf {
    let built = || Path::new(KVCTL).parent().unwrap().to_owned();
    env::var_os("OPERATOR_PROGRAMS").map_or_else(built, PathBuf::from)
}

impl System {
    pub fn new() -> System {
        let system = System { home: TestDirectory::new(), addresses: BTreeMap::new() };
        let installed = system.shell("install_programs");
        assert_eq!(installed.code, 0, "{}", installed.err);
        system
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }

    pub fn shell(&self, line: &str) -> CommandOutput {
        let path = format!("{}/bin:{}", self.home().display(), env::var("PATH").unwrap());
        let caller = Caller::default()
            .with_variable("KVRAFT_HOME", self.home())
            .with_variable("PATH", path)
            .with_variable("PROGRAMS", programs())
            .with_variable("ETCD", newest_etcd())
            .with_variable("no_proxy", "*");
        let mut command = caller.prepare(Command::new("timeout"));
        command.args([COMMAND_TIMEOUT, "sh", "-c", &format!("{FUNCTIONS}{line}")]);
        decode_output(command.output().unwrap())
    }

    /// Runs kvctl, and returns its JSON output.
    pub fn json(&self, arguments: &str) -> Result<Value, String> {
        let output = self.shell(&format!("kvctl {arguments} -o json"));
        serde_json::from_str(&output.out).map_err(|_| format!("kvctl {arguments}: {}", output.err))
    }

    pub fn update_addresses(&mut self) -> Result<(), String> {
        let status = self.json("status")?;
        let entry = |node: &Value| {
            let address = |field: &str| node[field].as_str().unwrap().parse().unwrap();
            let addresses = Addresses { client: address("grpc"), metrics: address("http") };
            (node["node"].as_u64().unwrap(), addresses)
        };
        self.addresses = status["nodes"].as_array().into_iter().flatten().map(entry).collect();
        Ok(())
    }

    pub fn client_addresses(&self, nodes: &Nodes) -> Vec<SocketAddr> {
        nodes.iter().filter_map(|node| Some(self.addresses.get(node)?.client)).collect()
    }
}
