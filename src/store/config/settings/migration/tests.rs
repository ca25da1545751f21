//! Tests of the migration, with the files as kvraft 0.1.5 wrote them.

use std::fs;
use std::path::PathBuf;

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::gateway_errors::GatewayErrors;
use crate::node_flags::NodeFlags;
use crate::side_files::NAMES as SIDE_FILES;
use crate::{ClusterConfig, ClusterDirectory, NodeConfig, RequestSettings, TimeoutMode, applied};
use kvraft_types::NodeId;

const CLUSTER_TOML: &str = r#"# Written by kvraft 0.1.5.
name = "released"
id = 1381704551455224
nodes = 3

[storage]
quota = "1GiB" # agreed with Ann

[clients]
allowed_hosts = []

[clients.tokens]
ttl_seconds = 300
"#;

const OLD_FILES: [(&str, &str); 6] = [
    ("cluster.toml", CLUSTER_TOML),
    ("fixed-timeouts", "The nodes of this cluster keep the election timeouts of cluster.toml.\n"),
    (
        "gateway-errors-3.6",
        "While this file exists, nodes start with the JSON errors of etcd 3.6.\n",
    ),
    ("limits", "calls=256,watches=256"),
    ("client-threads", "3"),
    ("requests.toml", "max_txn_ops = 512\nmax_request_bytes = 4194304\n"),
];

const NODE_TOML: &str = r#"cluster_name = "released"
cluster = 1381704551455224
node = 1
directory = "/released/nodes/1"
peer = "unix:/released/nodes/1/peer.sock"
client = "unix:/released/nodes/1/client.sock"
control = "unix:/released/nodes/1/control.sock"
http = "127.0.0.1:41395"
"#;

/// Returns a directory with the old files, and the path of its `cluster.toml`.
fn old_cluster() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in OLD_FILES {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let path = directory.path().join("cluster.toml");
    (directory, path)
}

fn count_side_files(cluster_toml: &Path) -> usize {
    SIDE_FILES.iter().filter(|name| cluster_toml.with_file_name(name).exists()).count()
}

fn set(path: &Path, setting: &str) -> ClusterConfig {
    let mut file = EditedFile::open(path).unwrap();
    let config = file.change(&[setting.parse().unwrap()]).unwrap();
    file.save().unwrap();
    assert_eq!(ClusterConfig::read(path).unwrap(), config);
    config
}

#[test]
fn side_files_count_as_their_keys_and_a_read_changes_nothing() {
    let (_directory, path) = old_cluster();
    let config = ClusterConfig::read(&path).unwrap();
    assert_eq!(config.timeouts, TimeoutMode::Fixed);
    assert_eq!(config.lowered_limits.unwrap().0, "calls=256,watches=256".parse().unwrap());
    assert_eq!(config.clients.gateway_errors, GatewayErrors::Etcd36);
    assert_eq!(config.clients.threads, Some(3));
    assert_eq!(config.requests, RequestSettings { max_txn_ops: 512, max_request_bytes: 4 << 20 });
    assert_eq!(fs::read_to_string(&path).unwrap(), CLUSTER_TOML);
    assert_eq!(count_side_files(&path), SIDE_FILES.len());
}

#[test]
fn a_migration_keeps_every_value_wherever_it_is_interrupted() {
    let (directory, path) = old_cluster();
    let before = ClusterConfig::read(&path).unwrap();
    migrate(&path).unwrap();
    let migrated = fs::read_to_string(&path).unwrap();
    assert!(migrated.contains("# agreed with Ann"), "{migrated}");
    assert!(migrated.contains("\n\n[requests]\nmax_txn_ops = 512\n"), "{migrated}");
    for first_left in 1..=OLD_FILES.len() {
        for (name, text) in &OLD_FILES[first_left..] {
            fs::write(directory.path().join(name), text).unwrap();
        }
        assert_eq!(ClusterConfig::read(&path).unwrap(), before);
        migrate(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), migrated);
        assert_eq!(count_side_files(&path), 0);
    }
}

#[test]
fn a_migration_copes_with_any_layout_of_the_file() {
    for clients in [
        "",
        "clients = { max_connections = 7 }",
        "clients.max_connections = 7",
        "[clients.tokens]\nttl_seconds = 7",
    ] {
        let (_directory, path) = old_cluster();
        fs::write(&path, format!("name = 'a'\nid = 1\nnodes = 3\n{clients}")).unwrap();
        let before = ClusterConfig::read(&path).unwrap();
        assert_eq!((before.clients.threads, before.requests.max_txn_ops), (Some(3), 512));
        migrate(&path).unwrap();
        assert_eq!(ClusterConfig::read(&path).unwrap(), before);
    }
}

#[test]
fn only_an_edit_of_a_new_key_migrates() {
    let (_directory, path) = old_cluster();
    let mut expected = set(&path, "quota=8GiB");
    assert_eq!(fs::read_to_string(&path).unwrap(), CLUSTER_TOML.replace("1GiB", "8GiB"));
    assert_eq!(count_side_files(&path), SIDE_FILES.len());

    expected.timeouts = TimeoutMode::Adaptive;
    assert_eq!(set(&path, "timeouts=adaptive"), expected);
    assert_eq!(count_side_files(&path), 0);
    // A crash has left the file.
    fs::write(path.with_file_name("fixed-timeouts"), "").unwrap();
    assert_eq!(ClusterConfig::read(&path).unwrap(), expected);
}

#[test]
fn a_damaged_side_file_is_named_and_kept() {
    let (_directory, path) = old_cluster();
    fs::write(path.with_file_name("requests.toml"), "max_txn_op = 512\n").unwrap();
    let error = migrate(&path).unwrap_err().to_string();
    assert!(error.contains("requests.toml:1: unknown field"), "{error}");
    assert_eq!(count_side_files(&path), SIDE_FILES.len());
}

#[test]
fn the_records_of_an_old_supervisor_show_only_real_edits_as_pending() {
    let (temporary, path) = old_cluster();
    let directory = ClusterDirectory::at(temporary.path()).unwrap();
    let config = ClusterConfig::read(&path).unwrap();
    let write = |name: &str, value: serde_json::Value| {
        fs::write(path.with_file_name(name), value.to_string()).unwrap();
    };
    let storage = json!({ "quota": "1GiB" });
    write(
        "applied.json",
        json!({ "name": "released", "id": config.id, "nodes": 3, "storage": storage }),
    );
    let mut started = crate::settings::current(&config);
    started.retain(|it| it.setting.change != crate::settings::Change::AtOnce);
    started.retain(|it| !it.setting.is_new() || it.setting.section() == "requests");
    let started = serde_json::Map::from_iter(started.into_iter().map(|it| (it.key, it.value)));
    write("applied-nodes.json", json!({ "1": started }));
    let pending = || {
        let all = applied::pending(&directory, &[NodeId(1)]).unwrap();
        Vec::from_iter(all.into_iter().map(|setting| setting.key))
    };
    assert!(!applied::supervisor_knows_new_keys(&directory));
    assert_eq!(pending(), [""; 0]);

    applied::record(&directory, &config).unwrap();
    assert!(applied::supervisor_knows_new_keys(&directory));
    assert_eq!(pending(), [""; 0]);
    applied::record(&directory, &set(&path, "gateway_errors=3.5")).unwrap();
    assert_eq!(pending(), ["clients.gateway_errors"]);
}

#[test]
fn a_node_file_has_a_new_key_only_for_a_changed_value() {
    let mut config: NodeConfig = toml::from_str(NODE_TOML).unwrap();
    let text = config.to_commented_toml().unwrap();
    assert!(NEW_KEYS.iter().all(|key| SETTINGS.iter().any(|setting| setting.key == *key)));
    for word in NEW_KEYS.iter().flat_map(|key| key.split('.')).filter(|word| *word != "clients") {
        assert!(!text.contains(&format!("\n{word} ")) && !text.contains(&format!("[{word}]")));
    }
    assert!(text.contains("\nheartbeat_millis = 50\n"), "{text}");

    // A supervisor of 0.1 passes these as variables.
    let flags = NodeFlags {
        timeouts: Some(TimeoutMode::Fixed),
        gateway_errors: Some(GatewayErrors::Etcd36),
        max_txn_ops: Some(512),
        max_request_bytes: None,
        limits: Some("calls=256".parse().unwrap()),
        client_threads: Some(0),
    };
    flags.apply_to(&mut config).unwrap();
    NodeFlags::default().apply_to(&mut config).unwrap();
    assert_eq!((config.limits().max_txn_ops, config.limits().calls), (512, 256));
    let text = config.to_commented_toml().unwrap();
    assert!(text.contains("timeouts = \"fixed\"") && text.contains("\"3.6\""), "{text}");
    assert_eq!(toml::from_str::<NodeConfig>(&text).unwrap(), config);
    assert!(NodeFlags { max_txn_ops: Some(0), ..flags }.apply_to(&mut config).is_err());
}
