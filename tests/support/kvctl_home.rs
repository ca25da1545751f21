//! Temporary `KVRAFT_HOME`, and helpers that run kvctl in it.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::test_directory::TestDirectory;
use crate::support::wait::{wait_for, wait_until};
use crate::support::{first_leader, node_limit, suggestions, timings};

/// Home directory for clusters. Dropping it stops them all.
pub struct Home {
    directory: TestDirectory,
    /// Value of `KVRAFT_DEFAULTS`.
    defaults: String,
}

/// Exit code and output of a command.
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Home {
    pub fn new() -> Home {
        Home { directory: TestDirectory::new(), defaults: timings::as_defaults() }
    }

    /// Creates a home whose clusters have the product's short timeouts. Their leader may change at
    /// any moment.
    pub fn with_default_timings() -> Home {
        Home { directory: TestDirectory::new(), defaults: String::new() }
    }

    /// Creates a home in the given directory.
    pub fn within(directory: TempDir) -> Home {
        Home { directory: directory.into(), defaults: timings::as_defaults() }
    }

    /// Creates a home with a running cluster of `nodes` nodes.
    pub fn with(nodes: u32) -> Home {
        node_limit::reserve(nodes as usize);
        let home = Home::new();
        home.ok(&["cluster", "up", "-n", &nodes.to_string()]);
        home
    }

    /// Like [`Home::with`], for a test whose leader must outlast slow links or a paused node. The
    /// first election takes five seconds.
    pub fn with_steady_leader(nodes: u32) -> Home {
        let home = Home::new();
        let timings = ["election_timeout_min_millis = 5000", "election_timeout_max_millis = 7000"];
        home.up_with(nodes, &timings);
        home
    }

    /// Creates a home with a running Byzantine cluster of four nodes.
    pub fn byzantine() -> Home {
        node_limit::reserve(4);
        let home = Home::new();
        home.ok(&["cluster", "up", "--consensus", "bft"]);
        home
    }

    /// Creates a home with a running cluster of `nodes` members of a real etcd.
    pub fn etcd(nodes: u32) -> Home {
        node_limit::reserve(nodes as usize);
        let home = Home::new();
        let etcd = std::env::var("ETCD").unwrap_or("etcd".into());
        home.ok(&[
            "cluster",
            "up",
            "-n",
            &nodes.to_string(),
            "--engine",
            "etcd",
            "--binary",
            &etcd,
        ]);
        home
    }

    /// Enables authentication. The user alice, with the password wonderland, may use `app/`.
    pub fn enable_users(&self) {
        self.ok(&["user", "add", "root", "--no-password"]);
        let added = self.run_with(&["user", "add", "alice"], b"wonderland\n");
        assert_eq!(added.code, 0, "{}", added.err);
        self.ok(&["role", "add", "app"]);
        self.ok(&["role", "grant-permission", "app", "readwrite", "app/", "--prefix"]);
        self.ok(&["user", "grant-role", "alice", "app"]);
        self.ok(&["auth", "enable"]);
    }

    /// Runs `inject`, and waits until every node enforces the new fault. The supervisor waits only
    /// a second for that, and the console shows a fault even earlier.
    pub fn enforce(&self, inject: impl FnOnce()) {
        let versions = || {
            let status = self.json(&["cluster", "status"]);
            let nodes = status["nodes"].as_array().unwrap().iter();
            Vec::from_iter(nodes.map(|node| node["report"]["faults_version"].as_u64()))
        };
        let before = versions().into_iter().max().flatten();
        inject();
        wait_until("a node lacks the fault", || versions().iter().all(|it| *it > before));
    }

    /// Makes `node` contradict its votes, and writes until the cluster has the evidence.
    pub fn convict(&self, node: u64) {
        self.ok(&["chaos", "liar", &node.to_string(), "--equivocate", "--forget-votes"]);
        wait_until("the liar is not convicted", || {
            self.ok(&["put", "convict", "it"]);
            self.json(&["cluster", "status"])["convicted"] == serde_json::json!([node])
        });
    }

    /// Starts a cluster of `nodes` nodes. Each of `lines` replaces the setting of the same name in
    /// its `cluster.toml`.
    pub fn up_with(&self, nodes: u32, lines: &[&str]) {
        self.ok(&["cluster", "up", "-n", &nodes.to_string()]);
        self.ok(&["cluster", "down"]);
        let file = self.path().join("default/cluster.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        let name = |line: &str| line.split(" = ").next().unwrap_or_default().to_owned();
        let text: Vec<_> = text
            .lines()
            .map(|old| lines.iter().find(|new| name(new) == name(old)).copied().unwrap_or(old))
            .collect();
        assert!(lines.iter().all(|line| text.contains(line)), "{lines:?}");
        std::fs::write(&file, text.join("\n")).unwrap();
        self.ok(&["cluster", "up"]);
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvctl"));
        command.args(arguments).env("KVRAFT_HOME", self.path());
        command.env("KVRAFT_DEFAULTS", &self.defaults);
        // The developer's own settings must not affect the tests.
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy();
            let is_ours = [
                "KVRAFT_NAME",
                "KVRAFT_ENDPOINTS",
                "KVRAFT_CLIENT",
                "KVRAFT_LOG",
                "KVRAFT_CACERT",
                "KVRAFT_CERT",
                "KVRAFT_KEY",
                "KVRAFT_SANDBOX",
                "KVRAFT_USER",
                "KVRAFT_PASSWORD",
                "TRACEPARENT",
            ];
            if is_ours.contains(&&*name) || name.starts_with("OTEL_") {
                command.env_remove(&*name);
            }
        }
        command.stdin(Stdio::null());
        command
    }

    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        decode_output(self.command(arguments).output().unwrap())
    }

    pub fn run_with(&self, arguments: &[&str], input: &[u8]) -> CommandOutput {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let input = input.to_vec();
        // Ignore a broken pipe: some tested commands stop reading early.
        let feed = std::thread::spawn(move || drop(stdin.write_all(&input)));
        let output = child.wait_with_output().unwrap();
        feed.join().unwrap();
        decode_output(output)
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn ok(&self, arguments: &[&str]) -> String {
        let creates_cluster = matches!(arguments, ["cluster", "up", "-n", ..])
            && !self.path().join("default").exists();
        let ended = self.run(arguments);
        assert_eq!(ended.code, 0, "{arguments:?}: {}{}", ended.out, ended.err);
        // A Byzantine cluster has no leader to choose, and short timeouts would not keep one.
        if creates_cluster && !arguments.contains(&"bft") && !self.defaults.is_empty() {
            self.choose_first_leader(arguments[3].parse().unwrap());
        }
        ended.out
    }

    fn choose_first_leader(&self, nodes: usize) {
        let Some(node) = first_leader::among(nodes) else { return };
        if self.path().join("default").exists() && self.leader() != node.0 {
            self.ok(&["leader", "transfer", &node.to_string()]);
            self.ok(&["cluster", "wait"]);
        }
    }

    pub fn json(&self, arguments: &[&str]) -> Value {
        let text = self.ok(&[arguments, &["-o", "json"]].concat());
        let json: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(json["schema_version"], 1, "{text}");
        json
    }

    /// Waits for a leader and returns its id. On a busy machine an election may be in progress.
    pub fn leader(&self) -> u64 {
        wait_for(|| self.json(&["cluster", "status"])["leader"].as_u64().ok_or("no node leads"))
    }

    /// Runs a command that must fail with `code`, and returns its standard error.
    pub fn fails(&self, code: i32, arguments: &[&str]) -> String {
        let ended = self.run(arguments);
        assert_eq!(ended.code, code, "{arguments:?}: {}{}", ended.out, ended.err);
        assert!(ended.err.starts_with("error: "), "{}", ended.err);
        ended.err
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        for name in self.run(&["cluster", "list", "-o", "name"]).out.lines() {
            self.run(&["--name", name, "cluster", "down", "--purge", "--grace", "10ms"]);
        }
    }
}

/// Returns a command that runs a shell script in a network of its own, with kvctl as `$1`. All its
/// processes end with it.
pub fn in_namespace(home: &Home, script: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-ec", &format!("ip link set lo up\n{script}"), "sh"]);
    command.arg(env!("CARGO_BIN_EXE_kvctl")).args(arguments).env("KVRAFT_HOME", home.path());
    command.env("KVRAFT_DEFAULTS", &home.defaults);
    command
}

pub fn decode_output(output: Output) -> CommandOutput {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let ended = CommandOutput {
        code: output.status.code().unwrap_or(-1),
        out: text(&output.stdout),
        err: text(&output.stderr),
    };
    suggestions::assert_all_parse(&ended.out);
    suggestions::assert_all_parse(&ended.err);
    ended
}
