//! Servers to test kvctl against: a real etcd, and a kvraft cluster.

use std::process::Command;

use serde_json::Value;

use crate::etcd::reference::{ReferenceEtcd, etcdctl};
use crate::kvctl_etcd::process::BackgroundCommand;
use crate::support::etcd_client;
use crate::support::{CommandOutput, Home};

/// Server of etcd's API, and a kvctl that connects to it.
pub struct TestServer {
    /// `None` for a kvraft cluster of `home`, which kvctl finds by itself.
    etcd: Option<ReferenceEtcd>,
    pub home: Home,
    pub addresses: Vec<String>,
}

/// Runs each test against both servers.
macro_rules! at_each {
    ($($test:ident),* $(,)?) => {
        mod at_an_etcd {
            use crate::kvctl_etcd::server::TestServer;
            $(#[test] #[ignore = "needs etcd"] fn $test() { super::$test(&TestServer::of_etcd()) })*
        }
        mod at_our_nodes {
            use crate::kvctl_etcd::server::TestServer;
            $(
                #[test]
                #[ignore = "needs etcdctl"]
                fn $test() { super::$test(&TestServer::of_kvraft()) }
            )*
        }
    };
}
pub(crate) use at_each;

impl TestServer {
    pub fn of_etcd() -> TestServer {
        TestServer::of(ReferenceEtcd::start(1, &[]))
    }

    pub fn of(etcd: ReferenceEtcd) -> TestServer {
        let addresses = etcd.addresses.clone();
        TestServer { etcd: Some(etcd), home: Home::new(), addresses }
    }

    pub fn of_kvraft() -> TestServer {
        let (home, addresses) = etcd_client::cluster(3);
        TestServer { etcd: None, home, addresses }
    }

    /// Returns the endpoint that kvctl tries first.
    pub fn address(&self) -> &str {
        &self.addresses[0]
    }

    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        let mut command = etcdctl(self.address());
        let output = command.args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn arguments<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        if self.etcd.is_none() {
            return arguments.to_vec();
        }
        let (kvctls, others) = match arguments.iter().position(|word| *word == "--") {
            Some(at) => arguments.split_at(at),
            None => (arguments, &[][..]),
        };
        [kvctls, &["--endpoints", self.address()], others].concat()
    }

    pub fn run_with(&self, arguments: &[&str], input: &str) -> CommandOutput {
        self.home.run_with(&self.arguments(arguments), input.as_bytes())
    }

    pub fn ok(&self, arguments: &[&str]) -> String {
        self.home.ok(&self.arguments(arguments))
    }

    pub fn fails(&self, code: i32, arguments: &[&str]) -> String {
        self.home.fails(code, &self.arguments(arguments))
    }

    pub fn json(&self, arguments: &[&str]) -> Value {
        self.home.json(&self.arguments(arguments))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        self.home.command(&self.arguments(arguments))
    }

    pub fn start(&self, arguments: &[&str]) -> BackgroundCommand {
        BackgroundCommand::start(self.command(arguments))
    }

    /// Returns the number of keys with a prefix. The node that answers has then applied all
    /// acknowledged writes.
    pub fn count(&self, prefix: &str) -> usize {
        self.etcdctl(&["get", prefix, "--prefix", "--keys-only"]).split_whitespace().count()
    }

    /// Returns kvctl's list of leases. A server lists them from its own state, so a linearizable
    /// read first brings that up to date.
    pub fn leases(&self) -> String {
        self.count("x");
        self.ok("lease list")
    }
}
