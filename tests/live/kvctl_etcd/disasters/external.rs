//! An etcd with TLS that somebody else runs.

use crate::support::cluster::hosts::{Host, free_address};
use crate::support::programs::etcd;
use crate::support::terminal::Terminal;
use crate::support::{Kind, TestCluster, wait_until};

#[test]
#[ignore = "needs etcd and tmux"]
fn an_etcd_with_tls_is_measured_and_gets_and_loses_a_member() {
    let mut cluster = TestCluster::builder(Kind::ExternalEtcd, 1).without_starting();
    let pki = cluster.file(".pki");
    cluster.ok(&format!("certs hosts 127.0.0.1 --dir {pki}"));
    let files = format!("{pki}/tls/127.0.0.1");
    let tls = format!(
        "--client-cert-auth --trusted-ca-file={files}/ca.crt --cert-file={files}/tls.crt \
         --key-file={files}/tls.key"
    );
    cluster.host(1).options = tls.clone();
    cluster.start_missing_nodes();
    let root = format!("{pki}/tls/root");
    let trust = format!("--endpoints {} --cacert {root}/ca.crt", cluster.endpoint(1));
    let reach = format!("{trust} --cert {root}/tls.crt --key {root}/tls.key");
    let run = |line: &str| cluster.run(&format!("{line} {reach}"));
    let json = |line: &str| cluster.json(&format!("{line} {reach}"));

    assert_eq!(json("cluster wait --timeout 60s")["engine"], "etcd");
    assert_ne!(cluster.run(&format!("put a 1 --timeout 1s {trust}")).code, 0);
    // On a busy machine, a short measurement may end before the first answer.
    wait_until("bench measures nothing", || {
        let bench = json("bench --clients 2 --keys 10 --duration 500ms --warm-up 0s --timeout 60s");
        assert_eq!(bench["errors"], 0, "{bench}");
        bench["operations"].as_u64() > Some(0)
    });

    let mut second = Host::etcd_member(&cluster, "two", &etcd(), "");
    let added = run(&format!("member add --learner --peer-url http://{}", second.peer));
    let (_, options) = added.err.split_once("options and: ").expect(&added.err);
    let refused = run(&format!("member add --learner --peer-url http://{}", free_address()));
    assert!(refused.code == 1 && refused.err.contains("member promote"), "{}", refused.err);
    // The fixture's own options must not hide one that the advice lacks.
    for option in ["--name", "--initial-advertise-peer-urls"] {
        assert!(options.contains(option), "{options}");
    }
    second.options = format!("{tls} {}", options.replace("NAME", "two"));
    second.start();
    let id: u64 = added.out.split(' ').nth(1).unwrap().parse().unwrap();
    assert_eq!(json(&format!("member promote {id:x}"))["node"], id);
    assert_eq!(json("cluster wait --timeout 60s")["nodes"][1]["name"], "two");

    for (answer, result) in [("y", "not confirmed"), ("two", "removed in")] {
        let terminal = Terminal::shell(&cluster);
        terminal.type_line(&format!("kvctl member remove two {reach}"));
        terminal.until("no question", |screen| screen.contains("Type its name"));
        terminal.type_line(answer);
        terminal.until(result, |screen| screen.contains(result));
    }
    assert_eq!(json("member list")["members"].as_array().unwrap().len(), 1);
}

#[test]
#[ignore = "needs etcd and tmux"]
fn a_person_is_asked_before_damage_and_a_script_on_the_same_terminal_is_not() {
    let cluster = TestCluster::builder(Kind::ExternalEtcd, 1).start();
    let reach = format!("--endpoints {} --timeout 60s", cluster.endpoint(1));
    let run = |line: &str| cluster.run(&format!("{line} {reach}"));
    for line in ["put a 1", "put b 1", "put c 1", "put d 1"] {
        assert_eq!(run(line).code, 0, "{line}");
    }
    let type_line = |line: String| {
        let terminal = Terminal::shell(&cluster);
        terminal.type_line(&format!("{line}; echo exit code $?"));
        terminal
    };
    let answer = |command: &str, answer: &str, result: &str| {
        let terminal = type_line(format!("kvctl {command} {reach}"));
        terminal.until(command, |screen| screen.contains("[y/N]"));
        terminal.type_line(answer);
        terminal.until(command, |screen| screen.contains(result));
    };

    for command in ["compact", "defrag", "del a --prefix", "bench", "auth enable", "auth disable"] {
        answer(command, "", "nothing was changed");
    }
    assert_eq!(run("get a").code, 0);
    assert_eq!(run("get a --rev 2").code, 0);
    answer("del a --prefix", "y", "deleted 1 key");

    let unasked = [
        type_line(format!("kvctl del b --prefix --yes {reach}")),
        type_line(format!("sh -c 'kvctl del c --prefix {reach}; exit $?'")),
        // kvctl is the terminal's only process, as under `ssh -t`.
        Terminal::start(&cluster, &format!("exec kvctl del d --prefix {reach}")),
    ];
    for key in ["b", "c", "d"] {
        wait_until(key, || run(&format!("get {key}")).code == 1);
    }
    drop(unasked);
}
