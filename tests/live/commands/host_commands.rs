//! Commands that reach the hosts of a standalone cluster, and the refusals of those that cannot.
//!
//! Scripts stand in for ssh, journalctl and kubectl. `tests/hosts` uses the real journal.

use std::cell::RefCell;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::standalone_node::{CLIENT_PORT, PEER_PORT, StandaloneNode, new_host};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

/// Passes its arguments through a shell, as ssh does.
const SSH: &str = r#"while [ "${1#-}" != "$1" ]; do [ "$1" = -o ] && shift; shift; done
export HOST=$1 KVRAFT_DATA=$KVRAFT_HOME/$1; shift
[ ! -e "$KVRAFT_DATA.dead" ] || { echo "no route to $HOST" >&2; exit 255; }
exec sh -c "exec $(echo "$*" | sed "s|/var/lib/kvraft/data|$KVRAFT_DATA|")""#;

const JOURNALCTL: &str = r#"for word; do case $word in
    --lines=*) lines=$word ;; --follow) follow=-f ;; esac; done
exec tail "$lines" $follow "$KVRAFT_HOME/$HOST.journal""#;

const KUBECTL: &str = r#"echo "$*" >> "$KVRAFT_HOME/kubectl.calls"
echo '2026-11-23T10:00:01.000000999Z 2026-11-23T10:00:01.000000Z  WARN a: b'
echo '2026-11-23T10:00:02.000000999Z error: it cannot start'"#;

struct Hosts {
    nodes: Vec<StandaloneNode>,
    home: Home,
    /// Names in the order of the nodes' IDs.
    names: Vec<String>,
}

impl Hosts {
    /// Creates the hosts and their tools, without nodes.
    fn stopped(count: usize) -> Hosts {
        let home = Home::new();
        let tools = home.path().join(".tools");
        fs::create_dir(&tools).unwrap();
        for (name, text) in [("ssh", SSH), ("journalctl", JOURNALCTL), ("kubectl", KUBECTL)] {
            fs::write(tools.join(name), format!("#!/bin/sh\n{text}\n")).unwrap();
            fs::set_permissions(tools.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        let mut names: Vec<_> = (0..count).map(|_| new_host()).collect();
        names.sort();
        Hosts { nodes: Vec::new(), home, names }
    }

    fn start(count: usize, settings: &str) -> Hosts {
        let mut hosts = Hosts::stopped(count);
        let file = hosts.home.path().join(".tools/settings.toml");
        fs::write(&file, settings).unwrap();
        let peers = hosts.list(PEER_PORT);
        let arguments = ["--peers", &peers, "--settings", file.to_str().unwrap()];
        let start = |name: &String| StandaloneNode::start(&hosts.home, name, &arguments);
        hosts.nodes = hosts.names.iter().map(start).collect();
        hosts.ok("cluster wait --timeout 60s");
        hosts
    }

    fn list(&self, port: u16) -> String {
        self.names.iter().map(|name| format!("{name}:{port}")).collect::<Vec<_>>().join(",")
    }

    fn file(&self, at: usize, suffix: &str) -> PathBuf {
        self.home.path().join(format!("{}{suffix}", self.names[at]))
    }

    /// Returns a command with the endpoints in its environment. `SSH` stands for that option.
    fn command(&self, line: &str) -> Command {
        let endpoints = self.list(CLIENT_PORT);
        let line = line.replace("SSH", &format!("--ssh {endpoints}"));
        let mut command = self.home.command(&line.split(' ').collect::<Vec<_>>());
        let programs = Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap().display();
        let tools = self.home.path().join(".tools");
        let path = format!("{}:{programs}:{}", tools.display(), std::env::var("PATH").unwrap());
        command.env("PATH", path).env("KVRAFT_ENDPOINTS", endpoints);
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        decode_output(self.command(line).output().unwrap())
    }

    fn run_through(&self, exec: &str, line: &str) -> CommandOutput {
        decode_output(self.command(line).args(["--exec", exec]).output().unwrap())
    }

    fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, 0, "{line}: {}{}", ended.out, ended.err);
        ended.out
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json")).out).unwrap()
    }

    /// Appends a line to the journal of a host. Without a `level`, systemd has written it.
    fn log(&self, at: usize, second: u32, level: Option<&str>, message: &str) {
        let time = format!("2026-11-23T10:00:{second:02}.000000");
        let text = match level {
            Some(level) => format!("kvnode[7]: {time}Z {level:>5} {message}"),
            None => format!("systemd[1]: {message}"),
        };
        let journal = fs::File::options().create(true).append(true).open(self.file(at, ".journal"));
        journal.unwrap().write_all(format!("{time}+0000 host {text}\n").as_bytes()).unwrap();
    }
}

#[track_caller]
fn assert_says(output: &CommandOutput, code: i32, text: &str) {
    let said = format!("{}{}", output.out, output.err);
    assert!(output.code == code && said.contains(text), "exit code {}: {said}", output.code);
}

fn terminate(child: &Child) {
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
}

fn last_words(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.rsplit(' ').next()).collect()
}

#[test]
fn the_journals_are_merged_even_if_no_node_runs() {
    let hosts = Hosts::stopped(3);
    hosts.log(0, 1, Some("WARN"), "one");
    hosts.log(1, 2, Some("INFO"), "two");
    hosts.log(0, 3, None, "kvraft.service: three");
    hosts.log(1, 4, Some("INFO"), "\u{1b}[2J four");
    fs::write(hosts.file(2, ".dead"), "").unwrap();
    let all = hosts.run("cluster logs SSH");
    assert_says(&all, 0, &format!("no route to {}", hosts.names[2]));
    assert_eq!(last_words(&all.out), ["one", "two", "three", "four"]);
    assert!(all.out.starts_with(&format!("{} │ 2026", hosts.names[0])), "{}", all.out);
    assert!(all.out.contains(r"\u{1b}[2J"), "{}", all.out);
    assert_eq!(last_words(&hosts.ok("cluster logs -n 2 SSH")), ["three", "four"]);
    assert_eq!(last_words(&hosts.ok("cluster logs -n 2 --level warn SSH")), ["one", "three"]);
    assert_eq!(hosts.json("cluster logs -n 1 SSH")["host"], hosts.names[1]);
    assert_says(&hosts.run("cluster logs --node 1 SSH"), 1, "omit --node");
    assert_says(&hosts.run_through("false kvnode control", "cluster logs"), 1, "no host gave");
}

#[test]
fn following_shows_each_line_once() {
    let hosts = Hosts::stopped(2);
    hosts.log(0, 1, Some("INFO"), "old");
    hosts.log(1, 2, Some("INFO"), "last");
    let mut command = hosts.command("cluster logs -f -n 1 SSH");
    let mut follower = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut seen = lines.next().unwrap();
    for (at, second) in [(0, 3), (1, 4)] {
        hosts.log(at, second, None, &format!("new-{at}"));
        seen += &format!("\n{}", lines.next().unwrap());
    }
    terminate(&follower);
    assert_eq!(follower.wait().unwrap().code(), Some(130));
    assert_eq!(last_words(&seen), ["last", "new-0", "new-1"]);
}

#[test]
fn kubectl_keeps_its_options_for_logs_and_in_hints() {
    let hosts = Hosts::stopped(1);
    let pod = &hosts.names[0];
    let exec = "kubectl -n shop exec -i {name} -c kvnode -- kvnode control";
    let logs = hosts.run_through(exec, "cluster logs -n 7");
    assert_says(&logs, 0, "10:00:01.000000Z  WARN a: b\n");
    assert_says(&logs, 0, "10:00:02.000000Z       error: it cannot start\n");
    let calls = fs::read_to_string(hosts.home.path().join("kubectl.calls")).unwrap();
    assert_eq!(calls, format!("-n shop logs {pod} -c kvnode --timestamps --tail=7\n"));
    let restart = hosts.run_through(exec, "node restart 1");
    assert_says(&restart, 1, &format!("with Kubernetes: kubectl -n shop delete pod {pod}\n"));
    assert!(!restart.err.contains("with systemd"), "{}", restart.err);
}

#[test]
fn logs_are_verified_on_their_hosts() {
    let mut hosts = Hosts::start(3, "");
    hosts.ok("put k a-value-to-damage");
    assert!(hosts.ok("log verify 2 SSH").contains("the log of node 2 of"));
    let records = hosts.json("log inspect 3 --records --from 1 --to 1 SSH");
    assert_eq!(records["node"], 3);
    assert!(records["records"].as_array().unwrap().iter().all(|it| it["index"] == 1), "{records}");
    assert_says(&hosts.run("log verify 9 SSH"), 2, "the nodes are 1, 2, 3");
    let exec = format!("env kvnode control --data {}/{{host}}", hosts.home.path().display());
    assert_says(&hosts.run_through(&exec, "log verify 1"), 0, "the log of node 1 of");

    hosts.ok("snapshot now --node 1");
    hosts.nodes.clear();
    let name = &hosts.names[0];
    assert_says(&hosts.run("log verify 1 SSH"), 1, "log verify HOST\n");
    let snapshots = hosts.json(&format!("log inspect {name} SSH"))["snapshots"].take();
    let file = snapshots.as_array().unwrap().last().unwrap()["file"].as_str().unwrap();
    fs::write(hosts.file(0, "/log").join(file), "damage").unwrap();
    assert_says(&hosts.run(&format!("log verify {name} SSH")), 4, "is damaged");
}

#[test]
fn the_doctor_checks_the_cluster_and_each_host() {
    let mut hosts = Hosts::start(3, "");
    let verdicts = |hosts: &Hosts, line: &str, name: &str| {
        let checks = hosts.json(line)["checks"].take();
        let named = checks.as_array().unwrap().iter().filter(|check| check["name"] == name);
        named.map(|check| check["verdict"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    let through_api = format!("doctor --endpoints {}", hosts.list(CLIENT_PORT));
    assert_eq!(verdicts(&hosts, &through_api, "versions"), "ok");
    // The doctor fails during an election, which a busy machine can cause at any time.
    let passes_with = |line: &str, text: &str| {
        wait_until(&format!("`{line}` fails"), || {
            let ended = hosts.run(line);
            assert_says(&ended, ended.code, text);
            ended.code == 0
        });
    };
    passes_with(&through_api, " doctor --ssh ");
    wait_until("the checks through etcd's API have a finding", || {
        let checks = hosts.json(&through_api)["checks"].take();
        let is_ok = |name: &&str| {
            checks.as_array().unwrap().iter().any(|it| it["name"] == *name && it["verdict"] == "ok")
        };
        ["alarms", "quota", "fragmentation", "lag", "hashes"].iter().all(is_ok)
    });
    assert_eq!(verdicts(&hosts, "doctor SSH", "open-files"), "ok ok ok");
    passes_with("doctor SSH", &format!("free at {}", hosts.file(2, "").display()));
    assert_says(&hosts.run("doctor"), 0, "these checks are of this machine");

    hosts.nodes.pop();
    // That node may have been the leader.
    wait_until("the cluster is degraded", || verdicts(&hosts, "doctor SSH", "cluster") == "warn");
    assert_says(&hosts.run("doctor -o name SSH"), 1, &format!("{}/node\n", hosts.names[2]));
    hosts.nodes.clear();
    fs::write(hosts.file(0, ".dead"), "").unwrap();
    assert_eq!(verdicts(&hosts, "doctor SSH", "cluster"), "fail");
    assert_eq!(verdicts(&hosts, "doctor SSH", "host"), "fail");
    assert_eq!(verdicts(&hosts, "doctor SSH", "node"), "fail fail");
}

#[test]
fn the_audit_log_is_read_on_its_host() {
    let hosts = Hosts::start(1, "");
    hosts.ok("role add readers");
    wait_until("the record is shown", || {
        hosts.ok("audit --admin --since 1h SSH").contains("readers")
    });
    assert_eq!(hosts.json("audit --admin -n 1 --node 1 SSH")["node"], 1);
    let mut hostile = hosts.command("audit SSH --user");
    let hostile =
        decode_output(hostile.arg("a;echo b").env("KVRAFT_PASSWORD", "c").output().unwrap());
    assert_says(&hostile, 2, "'--user=a;echo b'");
    fs::write(hosts.file(0, ".dead"), "").unwrap();
    assert_says(&hosts.run("audit SSH"), 1, "are missing");
}

#[test]
fn each_refusal_names_the_command_that_works() {
    let hosts = Hosts::start(1, "");
    let name = &hosts.names[0];
    let on_host = "sudo -u kvraft kvctl";
    for (line, code, hint) in [
        ("cluster logs -f -n 9", 1, format!("cluster logs --lines=9 --follow --ssh {name}\n")),
        ("cluster logs", 1, "journalctl --unit=kvraft --lines=50\n".to_owned()),
        ("log verify 1", 1, format!("{on_host} log verify /var/lib/kvraft/data ")),
        ("audit --denied", 1, format!("kvctl audit --denied --lines=50 --ssh {name}\n")),
        ("node restart leader", 1, format!("ssh {name} systemctl restart kvraft\n")),
        ("node kill 1", 1, format!("kubectl delete pod {name} --now\n")),
        ("node kill follower", 1, "this cluster has no follower".to_owned()),
        ("node kill 2", 2, "there is no node 2".to_owned()),
        ("member add", 1, "--set replicas=3\n".to_owned()),
        ("cluster down", 1, format!("ssh {name} systemctl stop kvraft\n")),
        ("cluster up SSH", 2, format!("ssh {name} systemctl start kvraft\n")),
        ("cluster restart SSH", 2, format!("ssh {name} systemctl restart kvraft && kvctl")),
        ("cluster recover --from 1", 1, format!("{on_host} cluster recover --data ")),
        ("snapshot restore b.snap SSH", 2, format!("{on_host} snapshot restore b.snap --data ")),
        ("certs list", 1, "--dir pki".to_owned()),
        ("sim SSH", 2, "omit the endpoints".to_owned()),
    ] {
        assert_says(&hosts.run(line), code, &hint);
    }
    let hidden = hosts.run_through("ssh {host} 'kvnode control'", "log verify 1");
    assert_says(&hidden, 2, "ends with the words `kvnode control`");
}

#[test]
fn a_local_cluster_wins_over_endpoints_in_the_environment() {
    let hosts = Hosts::stopped(1);
    hosts.home.ok("cluster up -n 1");
    for line in ["log verify 1", "cluster logs", "cluster down"] {
        assert_says(&hosts.run(line), 0, "ignores KVRAFT_ENDPOINTS");
    }
}

#[test]
fn random_faults_outlast_the_election_timeout_of_the_hosts() {
    let hosts = Hosts::start(3, "election_timeout_max_millis = 3000");
    let line = "verify --duration 60s --faults delay --workloads register --rate 20 --yes SSH";
    let mut command = hosts.command(line);
    let mut verify = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let fault = RefCell::new(Value::Null);
    wait_until("a fault begins", || {
        fault.replace(hosts.json("chaos status")["faults"][0].clone());
        !fault.borrow().is_null()
    });
    let fault = fault.into_inner();
    terminate(&verify);
    verify.wait().unwrap();
    let lasts = fault["until_millis"].as_u64().unwrap() - fault["since_millis"].as_u64().unwrap();
    assert!(lasts >= 2_950, "{fault}");
}
