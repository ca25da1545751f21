//! `snapshot restore --engine etcd`, compared with a restore by hand.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::external::Ports;
use super::{PlainEtcd, etcdctl, newest_etcd, oldest_etcd, words};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

const QUOTA: &str = "--quota-backend-bytes=2000000";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    TakesWrites,
    IsFull,
    NotRestored,
}

fn outcome_of_a_put(endpoint: &str) -> Outcome {
    let put = decode_output(etcdctl(endpoint).args(words("put b 1")).output().unwrap());
    match put.code {
        0 => Outcome::TakesWrites,
        _ if put.err.contains("database space exceeded") => Outcome::IsFull,
        _ => panic!("{}", put.err),
    }
}

fn restore_by_hand(home: &Home, file: &Path) -> Outcome {
    let data = file.with_extension("data");
    let mut restore = Command::new(Path::new(&newest_etcd()).with_file_name("etcdutl"));
    restore.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(&data);
    if !restore.output().unwrap().status.success() {
        return Outcome::NotRestored;
    }
    let ports = Ports::new();
    let mut etcd = Command::new(newest_etcd());
    etcd.arg("--data-dir").arg(data).arg(QUOTA).args(ports.flags("http"));
    let _etcd = PlainEtcd::start(&mut etcd, &home.path().join("etcd.log"));
    let reads = || etcdctl(&ports.client).args(["get", "a"]).output().unwrap().status.success();
    wait_until("etcd does not answer", reads);
    outcome_of_a_put(&ports.client)
}

fn restore_with_kvctl(home: &Home, file: &Path, more: &[&str]) -> (Outcome, CommandOutput) {
    let engine = format!("--engine etcd --binary {} --etcd-flag={QUOTA}", newest_etcd());
    let line = format!("snapshot restore {} -n 1 -o json {engine}", file.display());
    let restored = home.run(&[&words(&line), more].concat());
    if restored.code != 0 {
        assert!(!home.path().join("default").exists(), "{}", restored.err);
        return (Outcome::NotRestored, restored);
    }
    let outcome = outcome_of_a_put(home.ok("env -o name").trim());
    home.ok("cluster down --purge");
    (outcome, restored)
}

#[test]
#[ignore = "needs etcd"]
fn a_restore_has_the_same_outcome_as_etcdutl() {
    let home = Home::new();
    let path = |name: &str| home.path().join(format!("{name}.db"));
    let save = |name: &str| home.ok(&["snapshot", "save", path(name).to_str().unwrap()]);
    home.ok(&words(&format!("cluster up -n 1 --engine etcd --binary {}", newest_etcd())));
    home.ok("put a precious");
    save("healthy");
    for _ in 0..3 {
        assert_eq!(home.run_with("put big -", &[b'x'; 900_000]).code, 0);
    }
    // The space is free again, but the file keeps its size.
    let revision = home.json("put big small")["revision"].to_string();
    let mut compact = etcdctl(home.ok("env -o name").trim());
    assert!(compact.args(["compact", "--physical", &revision]).output().unwrap().status.success());
    save("oversized");
    home.ok("cluster down --purge");
    let mut bytes = fs::read(path("healthy")).unwrap();
    fs::write(path("cut"), &bytes[..3 * 4096]).unwrap();
    let value = bytes.windows(8).position(|window| window == b"precious").unwrap();
    bytes[value] = b'P';
    fs::write(path("flipped"), bytes).unwrap();

    for (name, expected, message) in [
        ("healthy", Outcome::TakesWrites, "/etcd --data-dir"),
        ("oversized", Outcome::IsFull, "the cluster refuses writes"),
        ("flipped", Outcome::NotRestored, "expected sha256"),
        ("cut", Outcome::NotRestored, "snapshot missing hash"),
    ] {
        let (outcome, output) = restore_with_kvctl(&home, &path(name), &[]);
        assert_eq!([outcome, restore_by_hand(&home, &path(name))], [expected; 2], "{}", output.err);
        let file = path(name).canonicalize().unwrap();
        let command = format!("/etcdutl snapshot restore {} --name=node1 ", file.display());
        assert!(output.err.contains(message) && output.err.contains(&command), "{}", output.err);
    }
    let options = words("--defrag --bump-revision 100 --mark-compacted");
    let (outcome, output) = restore_with_kvctl(&home, &path("oversized"), &options);
    assert_eq!(outcome, Outcome::TakesWrites, "{}", output.err);
    let commands = &serde_json::from_str::<Value>(&output.out).unwrap()["commands"];
    assert!(commands[0].as_str().unwrap().contains("--bump-revision=100"), "{commands}");
    assert!(commands[1].as_str().unwrap().contains("etcdutl defrag"), "{commands}");
    let (outcome, _) = restore_with_kvctl(&home, &path("flipped"), &["--skip-hash-check"]);
    assert_eq!(outcome, Outcome::TakesWrites);

    let older = format!("--no-start -n 1 --engine etcd --binary {}", oldest_etcd());
    let restored =
        home.run(&words(&format!("snapshot restore {} {older}", path("healthy").display())));
    assert!(restored.err.contains("etcd 3.5, which is newer than etcd 3.4"), "{}", restored.err);
}

#[test]
fn an_etcdctl_that_cannot_restore_is_named() {
    let home = Home::new();
    let install = |name: &str, output: &str| {
        let file = home.path().join(name);
        fs::write(&file, format!("#!/bin/sh\necho '{output}'\n")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o700)).unwrap();
    };
    let error = || {
        let mut restore = home.command("snapshot restore etcd.db --engine etcd");
        let ended = decode_output(restore.env("PATH", home.path()).output().unwrap());
        assert_eq!(ended.code, 1, "{}", ended.err);
        ended.err
    };
    install("etcd", "etcd Version: 3.6.0");
    assert!(error().contains("needs etcdutl (before 3.5: etcdctl)"), "{}", error());
    install("etcdctl", "snapshot save  Stores an etcd node backend snapshot to a given file");
    assert!(error().contains("etcdctl has no `snapshot restore`"), "{}", error());
}
