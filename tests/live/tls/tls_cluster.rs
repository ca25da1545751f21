//! Cluster with TLS on every port, and third-party clients for it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

pub const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;

pub struct TlsCluster {
    pub home: Home,
}

/// Command that runs until this value is dropped.
pub struct Background {
    pub child: Child,
    output: PathBuf,
}

impl Background {
    pub fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

impl TlsCluster {
    pub fn of(nodes: u32) -> TlsCluster {
        TlsCluster::with(&format!("-n {nodes} --transport tcp --tls"))
    }

    pub fn with(options: &str) -> TlsCluster {
        let cluster = TlsCluster { home: Home::new() };
        cluster.ok(&format!("cluster up {options}"));
        fs::create_dir_all(cluster.tls()).unwrap();
        cluster
    }

    /// Directory in which all commands run, so that `root/tls.crt` names a certificate.
    pub fn tls(&self) -> PathBuf {
        self.home.path().join("default/tls")
    }

    pub fn kvctl(&self, line: &str) -> Command {
        let mut command = self.home.command(line);
        command.current_dir(Some(self.tls()).filter(|it| it.exists()).unwrap_or("/".into()));
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        decode_output(self.kvctl(line).output().unwrap())
    }

    pub fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, 0, "{line}: {}{}", ended.out, ended.err);
        ended.out
    }

    /// Runs a command that must fail and mention `text`. On a busy machine it may time out before
    /// it learns the reason, and is then repeated.
    pub fn fails(&self, line: &str, text: &str) {
        let mut attempts = (0..10).map(|_| self.run(line));
        let ended = attempts.find(|it| it.code != 3 || it.err.contains(text));
        let ended = ended.unwrap_or_else(|| self.run(line));
        assert!(ended.code != 0 && ended.err.contains(text), "{line}: {}{}", ended.out, ended.err);
    }

    pub fn json(&self, line: &str) -> Value {
        self.home.json(line)
    }

    /// Returns the address `peer`, `client`, `grpc` or `http` of a node, as `host:port`.
    pub fn address(&self, node: usize, port: &str) -> String {
        let status = self.json("cluster status");
        status["nodes"][node - 1][port].as_str().unwrap().trim_start_matches("tcp:").to_owned()
    }

    pub fn pids(&self) -> Vec<u64> {
        let status = self.json("cluster status");
        let nodes = status["nodes"].as_array().unwrap().iter().map(|it| &it["pid"]);
        nodes.chain([&status["supervisor_pid"]]).map(|it| it.as_u64().unwrap()).collect()
    }

    pub fn wait_for_log(&self, node: usize, texts: &[&str]) {
        let path = self.home.path().join(format!("default/nodes/{node}/node.log"));
        wait_until(&format!("node {node} does not log {texts:?}"), || {
            let log = fs::read_to_string(&path).unwrap_or_default();
            log.lines().any(|line| texts.iter().all(|text| line.contains(text)))
        });
    }

    pub fn command(&self, program: &str, line: &str) -> Command {
        let program = std::env::var_os(program.to_uppercase()).unwrap_or(program.into());
        let mut command = Command::new(program);
        command.args(words(line)).current_dir(self.tls()).stdin(Stdio::null());
        command.env("ETCDCTL_API", "3").env("no_proxy", "*");
        command
    }

    /// Runs etcdctl, curl or openssl. `out` contains both outputs.
    pub fn tool(&self, program: &str, line: &str) -> CommandOutput {
        let mut ended = decode_output(self.command(program, line).output().expect(program));
        ended.out.push_str(&ended.err);
        ended
    }

    pub fn openssl(&self, line: &str) -> String {
        let ended = self.tool("openssl", line);
        assert_eq!(ended.code, 0, "{line}: {}", ended.out);
        ended.out
    }

    /// Returns the response's body, or curl's error.
    pub fn curl(&self, line: &str) -> String {
        self.tool("curl", &format!("-sS --max-time 20 {line}")).out
    }

    pub fn spawn(&self, mut command: Command) -> Background {
        let output = self.home.path().join(format!("output-{}", rand::random::<u64>()));
        let file = File::create(&output).unwrap();
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Background { child, output }
    }

    /// Returns the serial number that a port presents.
    pub fn served_serial(&self, address: &str) -> String {
        let shown = self.tool("openssl", &format!("s_client -connect {address}")).out;
        let pem = &shown[shown.find("-----BEGIN").expect(&shown)..];
        fs::write(self.tls().join("served.pem"), pem).unwrap();
        serial_of(&self.tls().join("served.pem"))
    }

    /// Copies the certificate and key of one holder over those of another.
    pub fn copy_identity(&self, from: &Path, to: &str) {
        for file in ["tls.crt", "tls.key"] {
            fs::copy(self.tls().join(from).join(file), self.tls().join(to).join(file)).unwrap();
        }
    }
}

pub fn serial_of(path: &Path) -> String {
    kvraft::tls::read_certificates(path).unwrap().swap_remove(0).1.serial
}

/// Returns the options with which kvctl, etcdctl and curl connect as `holder`.
pub fn as_holder(holder: &str) -> String {
    format!("--cacert root/ca.crt --cert {holder}/tls.crt --key {holder}/tls.key")
}

/// The directory is removed afterwards, so a failed test must show its cluster now.
impl Drop for TlsCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for ended in ["cluster status", "cluster logs -n 60"].map(|line| self.run(line)) {
                eprintln!("{}{}", ended.out, ended.err);
            }
        }
    }
}
