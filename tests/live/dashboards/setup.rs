//! The way to the dashboards: stable addresses, and Grafana for a user who has not installed it.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::support::{Home, TestCluster, decode_output};

/// In a network of its own, no other test can take a port while the cluster is down.
#[test]
#[ignore = "needs Prometheus and network namespaces"]
fn the_addresses_outlast_restarts_of_the_monitoring_and_of_the_cluster() {
    let script = r#"
        kvctl cluster up -n 1 >&2
        kvctl ops up --no-grafana -o json
        kvctl ops down >&2
        kvctl cluster down >&2
        kvctl cluster up >&2
        kvctl ops up --no-grafana -o json
        kvctl cluster down >&2
        kvctl cluster up >&2
        kvctl ops up --no-grafana -o json
        kvctl cluster down --purge >&2
    "#;
    let home = Home::new();
    let ended = decode_output(home.in_namespace(script).output().unwrap());
    assert_eq!(ended.code, 0, "{}", ended.err);
    let statuses = serde_json::Deserializer::from_str(&ended.out).into_iter::<Value>();
    let seen: Vec<_> = statuses.map(|status| addresses(&status.unwrap())).collect();
    assert_eq!(seen, vec![seen[0].clone(); 3]);
}

#[test]
#[ignore = "needs Prometheus"]
fn a_port_that_another_program_has_taken_is_replaced() {
    let cluster = TestCluster::local(1);
    let before = addresses(&cluster.json("ops up --no-grafana"));
    cluster.ok("ops down");
    let _others = before.each_ref().map(|address| TcpListener::bind(address).unwrap());
    let status = cluster.json("ops up --no-grafana");
    let after = addresses(&status);
    assert!(after.iter().all(|address| !before.contains(address)), "{before:?} {after:?}");
    let compose_file = Path::new(status["grafana_container"]["compose_file"].as_str().unwrap());
    let source = compose_file.with_file_name("files/provisioning/datasources/kvraft.yaml");
    assert!(fs::read_to_string(source).unwrap().contains(&after[0]));
}

/// Returns the addresses of Prometheus and of Grafana's container.
fn addresses(status: &Value) -> [String; 2] {
    let programs = [&status["side_cars"][0], &status["grafana_container"]];
    programs.map(|it| it["address"].as_str().unwrap().to_owned())
}

/// Runs a printed `docker compose … up` with `config` in place of `up`, which needs no Docker.
fn read_with_compose(command: &str) -> Value {
    let program = std::env::var("COMPOSE").unwrap_or("docker-compose".into());
    let options = command.strip_prefix("docker compose ").unwrap().strip_suffix(" up").unwrap();
    let script = format!("\"$0\" {options} config --format json");
    let ended = decode_output(Command::new("sh").args(["-c", &script, &program]).output().unwrap());
    assert_eq!((ended.code, ended.err.as_str()), (0, ""), "{command}");
    serde_json::from_str(&ended.out).unwrap()
}

fn assert_every_user_can_read(path: &Path) {
    let needed = if path.is_dir() { 0o005 } else { 0o004 };
    let mode = fs::metadata(path).unwrap().permissions().mode();
    assert_eq!(mode & 0o007, needed, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_every_user_can_read(&entry.unwrap().path());
    }
}

#[test]
#[ignore = "needs Prometheus and Docker Compose"]
fn the_printed_command_describes_a_grafana_on_loopback_with_our_provisioning() {
    let directory = tempfile::Builder::new().prefix("it's $HOME: \"a\" #1;").tempdir().unwrap();
    let home = Home::within(directory);
    home.ok("cluster up -n 1 --name demo");
    let ended = home.run("ops up --no-grafana --windows short --name demo");
    assert_eq!(ended.code, 0, "{}", ended.err);
    let commands: Vec<_> = ended.err.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let [with_docker, after_installing] = commands[..] else { panic!("{}", ended.err) };
    assert!(after_installing.starts_with("kvctl --name demo ops up "), "{after_installing}");
    assert!(after_installing.ends_with(" --windows short"), "{after_installing}");
    let status = home.json("ops status --name demo");
    assert_eq!(status["grafana_container"]["command"], with_docker);
    let [prometheus, grafana] = addresses(&status);
    assert!(ended.err.contains(&format!("http://{grafana}")), "{}", ended.err);

    let service = &read_with_compose(with_docker)["services"]["grafana"];
    assert!(service["image"].as_str().unwrap().starts_with("docker.io/grafana/grafana:12."));
    // No other network reaches a Prometheus on 127.0.0.1.
    assert_eq!(service["network_mode"], "host");
    let volume = &service["volumes"][0];
    assert_eq!(volume["read_only"], true);
    // The output doubles each `$`, because it is itself a file for Compose.
    let source = PathBuf::from(volume["source"].as_str().unwrap().replace("$$", "$"));
    assert_every_user_can_read(&source);

    // Follow the paths as Grafana would, inside the container.
    let read = |path: &str| {
        let inside = Path::new(path).strip_prefix(volume["target"].as_str().unwrap()).unwrap();
        fs::read_to_string(source.join(inside)).unwrap()
    };
    let value = |text: &str, key: &str| {
        let value = text.lines().find_map(|line| line.trim().strip_prefix(key)).unwrap();
        value.trim_matches(['`', '"']).to_owned()
    };
    let ini = read(service["environment"]["GF_PATHS_CONFIG"].as_str().unwrap());
    assert_eq!(format!("127.0.0.1:{}", value(&ini, "http_port = ")), grafana);
    assert_eq!(value(&ini, "http_addr = "), "127.0.0.1");
    assert_eq!(value(&ini, "org_role = "), "Viewer");
    assert!(read(&value(&ini, "default_home_dashboard_path = ")).contains("kvraft-overview"));
    // The image has its own value of this variable, which overrides the file.
    let provisioning = service["environment"]["GF_PATHS_PROVISIONING"].as_str().unwrap();
    let data_source = read(&format!("{provisioning}/datasources/kvraft.yaml"));
    assert_eq!(value(&data_source, "url: "), format!("http://{prometheus}"));
    let dashboards = value(&read(&format!("{provisioning}/dashboards/kvraft.yaml")), "path: ");
    for name in super::grafana::DASHBOARDS {
        assert!(read(&format!("{dashboards}/{name}.json")).contains(&format!("kvraft-{name}")));
    }
}
