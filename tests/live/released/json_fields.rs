//! Fields that commands print with `-o json`. Programs read them, so none may be removed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::released::{LATEST_RELEASE, fixture, fixture_path};
use crate::support::TestCluster;
use crate::support::wait::wait_until;

/// Commands in an order in which all succeed, on a new cluster of three nodes.
const COMMANDS: &[&str] = &[
    "cluster status",
    "cluster list",
    "cluster wait",
    "member list",
    "put key value",
    "put key another --prev-kv",
    "get key",
    "get k --prefix",
    "get key --stale --node 2",
    "scan",
    "cas key third --expect another",
    "lease grant 60s --id 7",
    "put leased value --lease 7",
    "lease ttl 7 --keys",
    "lease keep-alive 7 --once",
    "lease list",
    "lease revoke 7",
    "del key",
    "compact 3",
    "snapshot now",
    "snapshot save HOME/saved.snap",
    "snapshot inspect HOME/saved.snap",
    "leader transfer",
    "member add",
    "member remove 4",
    "node pause 3",
    "node resume 3",
    "node restart 3",
    "chaos delay 1ms",
    "chaos pause 3",
    "chaos status",
    "chaos heal",
    "alarm list",
    "alarm disarm",
    "defrag",
    "env",
    "doctor",
    "ops status",
    "bench --duration 100ms --warm-up 0s --clients 2",
    "log inspect 3",
    "cluster events",
    "cluster restart",
    "cluster down",
];

#[test]
fn every_released_field_is_still_printed() {
    let cluster = TestCluster::local(3);
    let mut found = BTreeMap::new();
    for line in COMMANDS {
        // A paused node is not ready until the next command resumes it.
        if !line.starts_with("node resume") && !line.starts_with("chaos") {
            let ready = || cluster.json("cluster status")["ready"] == true;
            wait_until("the cluster is not ready", ready);
        }
        let json = cluster.json(&line.replace("HOME", cluster.path().to_str().unwrap()));
        let mut fields = BTreeSet::new();
        collect(&json, "", &mut fields);
        found.insert(line.to_string(), fields);
    }
    if let Ok(release) = std::env::var("RECORD_RELEASE") {
        let text = serde_json::to_string_pretty(&found).unwrap();
        return std::fs::write(fixture_path(&release, "json_fields.json"), text + "\n").unwrap();
    }
    let released: BTreeMap<String, BTreeSet<String>> =
        serde_json::from_str(&fixture(LATEST_RELEASE, "json_fields.json")).unwrap();
    for (line, fields) in released {
        let gone: Vec<_> = fields.difference(&found[&line]).collect();
        assert!(gone.is_empty(), "`kvctl {line} -o json` no longer prints {gone:?}");
    }
}

/// Collects the paths of all fields, such as `nodes[].report.term`.
fn collect(json: &Value, path: &str, fields: &mut BTreeSet<String>) {
    match json {
        Value::Object(object) => {
            for (name, value) in object {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                collect(value, &path, fields);
                fields.insert(path);
            }
        }
        Value::Array(values) => {
            values.iter().for_each(|value| collect(value, &format!("{path}[]"), fields));
        }
        _ => {}
    }
}
