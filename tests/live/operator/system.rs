//! The real cluster of one run: its directory, its commands and its addresses.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::client::{Certificates, Client};
use super::features::{Features, TlsMode};
use super::model::Model;
use super::step::{Node, Nodes, Setup};
use crate::support::programs::{KVCTL, etcd};
use crate::support::test_directory::TestDirectory;
use crate::support::{Caller, CommandOutput, decode_output};

/// Time after which a command counts as hanging. The longest limit of kvctl itself is a minute.
const COMMAND_TIMEOUT: &str = "90s";

/// Exit code of `timeout` for a command that it has ended.
pub const TIMED_OUT: i32 = 124;

/// Directories below the home.
pub const ROOT_CERTIFICATE: &str = "default/tls/root";
pub const GUEST_CERTIFICATE: &str = ".guest";

#[derive(Clone, Copy)]
pub struct Addresses {
    pub client: SocketAddr,
    pub metrics: SocketAddr,
}

/// Dropping it kills the cluster's processes.
pub struct System {
    home: TestDirectory,
    setup: Setup,
    pub addresses: BTreeMap<Node, Addresses>,
    /// The named client's address of each voter.
    pub relays: BTreeMap<Node, SocketAddr>,
    pub root: Client,
    pub alice: Client,
}

/// Returns the directory of the programs under test.
pub fn programs() -> PathBuf {
    let built = || Path::new(KVCTL).parent().unwrap().to_owned();
    env::var_os("OPERATOR_PROGRAMS").map_or_else(built, PathBuf::from)
}

impl System {
    pub fn new(setup: Setup) -> System {
        let system = System {
            home: TestDirectory::new(),
            setup,
            addresses: BTreeMap::new(),
            relays: BTreeMap::new(),
            root: Client::default(),
            alice: Client::default(),
        };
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
            .with_variable("ETCD", etcd())
            .with_variable("no_proxy", "*");
        let mut command = caller.prepare(Command::new("timeout"));
        command.args([COMMAND_TIMEOUT, "sh", "-c", &(self.setup.prelude() + line)]);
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

    pub fn update_relays(&mut self, model: &Model) -> Result<(), String> {
        let CommandOutput { out, err, .. } = self.shell("kvctl env --client app -o name");
        let voters = model.voters_in(&model.members());
        if out.lines().count() != voters.len() {
            return Err(format!("the voters {voters:?} have these endpoints: {out}{err}"));
        }
        let addresses = out.lines().map(|it| it.trim_start_matches("https://").parse().unwrap());
        self.relays = voters.into_iter().zip(addresses).collect();
        Ok(())
    }

    /// Returns a client with the certificate in a directory below the home.
    pub fn client_with_certificate(&self, holder: &str) -> Client {
        let authority = self.home().join(ROOT_CERTIFICATE).join("ca.crt");
        let holder = self.home().join(holder);
        Client { tls: Some(Certificates { authority, holder }), ..Client::default() }
    }

    /// Lets the clients connect and log in as the cluster now demands.
    pub fn update_clients(&mut self, features: Features) {
        let tls = self.client_with_certificate(ROOT_CERTIFICATE).tls;
        for (client, user) in [(&mut self.root, "root"), (&mut self.alice, "alice")] {
            client.tls = tls.clone().filter(|_| features.tls >= TlsMode::Prefer);
            client.user = features.needs_login.then_some(user);
            if !features.needs_login {
                client.token.lock().unwrap().clear();
            }
        }
    }

    pub fn client_addresses(&self, nodes: &Nodes) -> Vec<SocketAddr> {
        nodes.iter().filter_map(|node| Some(self.addresses.get(node)?.client)).collect()
    }
}
