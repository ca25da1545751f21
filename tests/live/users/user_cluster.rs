//! Cluster with authentication enabled, and the users root and alice.

use std::ops::Deref;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::support::etcd_client::{self, Client};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};
use crate::tls::tls_cluster::{Background, TlsCluster, words};

pub const DENIED: &str = "permission denied";
pub const NO_USER: &str = "user name is empty";
pub const INVALID_TOKEN: &str = "invalid auth token";

/// The user alice has the role app, which may read and write the prefix `app/`.
pub struct UserCluster(TlsCluster);

impl Deref for UserCluster {
    type Target = TlsCluster;

    fn deref(&self) -> &TlsCluster {
        &self.0
    }
}

pub fn password(user: &str) -> String {
    format!("{user}-Geheimnis")
}

impl UserCluster {
    pub fn of(nodes: u32) -> UserCluster {
        UserCluster::new(TlsCluster::with(&format!("-n {nodes}")))
    }

    /// Starts a cluster whose `cluster.toml` has each of the `edits`: a text and its replacement.
    pub fn with_settings(nodes: u32, edits: &[(&str, &str)]) -> UserCluster {
        let it = UserCluster::of(nodes);
        it.edit_settings(edits);
        it.ok("cluster up");
        it
    }

    pub fn new(cluster: TlsCluster) -> UserCluster {
        let it = UserCluster(cluster);
        it.add_user("root");
        it.add_user("alice");
        it.ok("role add app");
        it.ok("role grant-permission app readwrite app/ --prefix");
        it.ok("user grant-role alice app");
        it.ok("auth enable");
        it
    }

    /// Stops the cluster and changes its `cluster.toml`.
    pub fn edit_settings(&self, edits: &[(&str, &str)]) {
        self.ok("cluster down");
        let file = self.home.path().join("default/cluster.toml");
        let mut text = std::fs::read_to_string(&file).unwrap();
        for (old, new) in edits {
            assert!(text.contains(old), "{old}");
            text = text.replacen(old, new, 1);
        }
        std::fs::write(file, text).unwrap();
    }

    pub fn add_user(&self, name: &str) {
        self.set_password(&format!("user add {name}"), &password(name));
    }

    /// Runs a command as root, with a password on its standard input.
    pub fn set_password(&self, line: &str, new: &str) {
        let root = format!("--user=root:{}", password("root"));
        let ended = self.home.run_with(&[&words(line)[..], &[&root]].concat(), new.as_bytes());
        assert_eq!(ended.code, 0, "{line}: {}", ended.err);
    }

    pub fn kvctl_as(&self, user: &str, line: &str) -> Command {
        let mut command = self.kvctl(line);
        command.env("KVRAFT_USER", format!("{user}:{}", password(user)));
        command
    }

    pub fn run_as(&self, user: &str, line: &str) -> CommandOutput {
        decode_output(self.kvctl_as(user, line).output().unwrap())
    }

    pub fn ok_as(&self, user: &str, line: &str) -> String {
        let ended = self.run_as(user, line);
        assert_eq!(ended.code, 0, "{user}: {line}: {}{}", ended.out, ended.err);
        ended.out
    }

    pub fn fails_as(&self, user: &str, line: &str, text: &str) {
        let ended = self.run_as(user, line);
        assert!(ended.code == 1 && ended.err.contains(text), "{line}: {}{}", ended.out, ended.err);
    }

    pub fn token(&self, user: &str) -> String {
        self.ok_as(user, "auth token").trim().to_owned()
    }

    /// Reads a key through a node's JSON gateway, and returns the response.
    pub fn get_with(&self, node: usize, token: &str, key: &str) -> String {
        let (address, key) = (self.address(node, "grpc"), STANDARD.encode(key));
        self.curl(&format!(
            r#"-H authorization:{token} {address}/v3/kv/range -d {{"key":"{key}"}}"#
        ))
    }

    /// Starts alice's watch of `app/`, and returns when it delivers events.
    pub fn watch_as_alice(&self) -> Background {
        let watch = self.spawn(self.kvctl_as("alice", "watch app/ --prefix"));
        wait_until("the watch delivers nothing", || {
            self.ok_as("root", "put app/first seen");
            watch.output().contains("seen")
        });
        watch
    }

    /// Runs a test with a gRPC client of node 1.
    pub fn over_grpc(&self, test: impl AsyncFnOnce(Client)) {
        let address = self.address(1, "grpc");
        etcd_client::runtime().block_on(async { test(Client::connect(&address).await).await });
    }
}

/// Returns the files under the cluster's directory that contain `text`.
pub fn files_with(home: &Home, text: &str) -> String {
    let mut grep = Command::new("grep");
    let found = grep.args(["-rlaF", "-D", "skip", "-e", text]).arg(home.path()).output().unwrap();
    String::from_utf8_lossy(&found.stdout).into_owned()
}
