//! The checker finds a reported fault of etcd, which kvraft does not have.

use super::real_etcd::words;
use crate::kvctl_home::Home;

const VERIFY: &str = "verify --duration 2s --workloads kubernetes --faults compact";

#[test]
#[ignore = "needs etcd"]
fn a_failed_transaction_takes_effect_on_etcd_and_is_repaired() {
    let (home, etcd) = (Home::new(), std::env::var("ETCD").unwrap_or("etcd".into()));
    home.ok(&words(&format!("cluster up -n 3 --engine etcd --binary {etcd}")));
    let history = home.path().join("history.jsonl").display().to_string();
    let verified = home.run(&words(&format!("{VERIFY} --history {history}")));
    assert!(verified.out.contains("equal replicas: BROKEN"), "{}", verified.out);
    for ended in [verified, home.run(&["check", &history])] {
        assert!(ended.out.contains("A failed transaction took effect"), "{}", ended.out);
        assert_eq!(ended.code, 4);
    }
    home.ok(&words("verify --duration 1s --workloads register --faults none"));
}

#[test]
fn a_failed_transaction_has_no_effect_on_kvraft() {
    let home = Home::with(3);
    let result = home.json(&words(VERIFY));
    assert_eq!(result["verdict"], "valid", "{result:#}");
    let history = std::fs::read_to_string(result["history"]["path"].as_str().unwrap()).unwrap();
    assert!(history.contains("read the compacted revision"));
}

#[test]
fn the_scenarios_are_valid_and_do_not_compact_a_protected_cluster() {
    let (home, directory) =
        (Home::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/etcd"));
    for file in std::fs::read_dir(directory).unwrap() {
        home.ok(&["chaos", "lint", file.unwrap().path().to_str().unwrap()]);
    }
    home.up_with(1, &["protected = true"]);
    let ended = home.run(&["chaos", "run", &format!("{directory}/compacted-delete.toml")]);
    assert!(ended.code != 0 && ended.err.contains("`compact` needs --yes"), "{}", ended.err);
}
