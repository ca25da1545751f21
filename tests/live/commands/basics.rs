//! kvctl with real processes: exit codes, standard output and standard error.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::support::wait::wait_until;
use crate::support::{Home, Kind, TestCluster, decode_output};
use serde_json::Value;
use tempfile::TempDir;

#[test]
fn without_a_cluster_every_command_fails_with_a_hint() {
    let home = Home::new();
    for arguments in [
        &["get", "k"][..],
        &["put", "k", "v"],
        &["cluster", "status"],
        &["cluster", "down"],
        &["cluster", "logs"],
        &["cluster", "wait"],
        &["node", "kill", "leader"],
        &["export"],
    ] {
        let err = home.fails(1, arguments);
        assert!(err.contains("there is no cluster `default`"), "{err}");
        assert!(err.contains("next: start one: kvctl cluster up"), "{err}");
    }
    assert_eq!(home.json("cluster list")["clusters"], Value::Array(vec![]));
    home.ok("doctor");
}

#[test]
fn basic_key_value_commands_work() {
    let cluster = TestCluster::local(3);
    assert!(cluster.ok("put greeting hello").contains("created at revision 2"));
    assert!(cluster.ok("put greeting hello!").contains("replaced at revision 3"));
    assert_eq!(cluster.ok("get greeting"), "hello!\n");
    assert_eq!(cluster.ok("get greeting --raw"), "hello!");
    let got = cluster.json("get greeting");
    assert_eq!((&got["value"], &got["mod_revision"]), (&"hello!".into(), &3.into()));
    let err = cluster.fails(1, "get absent");
    assert!(err.contains("there is no key `absent`"), "{err}");

    let err = cluster.fails(4, "cas greeting x --expect y");
    assert!(err.contains("found `hello!`"), "{err}");
    let err = cluster.fails(4, "cas absent x --expect-revision 9");
    assert!(err.contains("it does not exist"), "{err}");
    cluster.ok("cas greeting x --expect-revision 3");
    cluster.ok("cas new x --expect-absent");

    cluster.ok("put --hex 00ff bytes");
    let put = cluster.run_with("put raw -", b"\xff\x00");
    assert_eq!(put.code, 0, "{}", put.err);
    assert_eq!(cluster.ok("scan"), "\\x00\\xff\tbytes\ngreeting\tx\nnew\tx\nraw\t\\xff\\x00\n");
    assert_eq!(cluster.ok("scan gr -o name"), "greeting\n");
    assert_eq!(cluster.ok("scan --start greeting --end raw --keys-only").len(), 13);
    assert_eq!(cluster.ok("scan --count-only"), "4\n");
    let scanned = cluster.json("scan --limit 1");
    assert_eq!((&scanned["items"][0]["key_b64"], &scanned["more"]), (&"AP8=".into(), &true.into()));

    assert!(cluster.ok("del new").starts_with("deleted new at revision"));
    cluster.fails(1, "del new");
    assert_eq!(cluster.json("del new raw")["deleted"], 1);

    for wrong in [&["put", "", "v"][..], &["get", "--hex", "xyz"], &["get", "k", "--node", "9"]] {
        cluster.fails(2, wrong);
    }
    let big = cluster.run_with("put big -", &vec![b'x'; 1600 << 10]);
    assert_eq!(big.code, 2, "{}", big.err);
    assert!(big.err.contains("too large"), "{}", big.err);
}

#[test]
fn cluster_up_is_idempotent_and_down_leaks_nothing() {
    let cluster = TestCluster::local(3);
    let again = cluster.run("cluster up");
    assert_eq!(again.code, 0, "{}", again.err);
    assert!(again.err.contains("is already running; nothing was changed"), "{}", again.err);
    let err = cluster.fails(2, "cluster up -n 5");
    assert!(err.contains("exists with -n 3"), "{err}");
    let status = cluster.json("cluster status");
    assert_eq!((&status["ready"], &status["nodes"][2]["node"]), (&true.into(), &3.into()));
    let other = cluster.run("--name other cluster up -n 2 --transport tcp");
    assert_eq!(other.code, 0, "{}", other.err);
    assert!(other.err.contains("2 nodes tolerate the loss of 0"), "{}", other.err);
    cluster.ok(&["--name", "other", "put", "k", "other's"]);
    assert_eq!(cluster.ok("cluster list -o name"), "default\nother\n");

    cluster.ok("put k v");
    let receipt = cluster.json("cluster down");
    for what in ["processes", "sockets", "ports", "locks"] {
        assert_eq!(receipt[what], Value::Array(vec![]), "{receipt}");
    }
    let err = cluster.fails(1, "get k");
    assert!(err.contains("is not running") && err.contains("kvctl cluster up"), "{err}");
    cluster.ok("cluster up");
    assert_eq!(cluster.ok("get k"), "v\n");
    cluster.ok("cluster down --purge");
    assert!(!cluster.path().join("default").exists());
    assert_eq!(cluster.ok("--name other get k"), "other's\n");
}

#[test]
fn a_lost_quorum_error_names_the_missing_nodes_and_the_remedy() {
    let cluster = TestCluster::local(3);
    cluster.ok("put k v");
    cluster.ok("node pause leader");
    cluster.ok("cluster wait --leader");
    cluster.ok("put k still --timeout 20s");
    let status = cluster.json("cluster status");
    let nodes = status["nodes"].as_array().unwrap();
    let node = |state: &str| {
        nodes.iter().find(|n| n["state"] == state).map(|n| n["node"].to_string()).unwrap()
    };
    let (paused, running) = (node("paused"), node("running"));
    cluster.ok(&["node", "stop", &running]);
    let began = Instant::now();
    let err = cluster.fails(3, "put k w --timeout 1s");
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    assert!(err.contains("outcome unknown") || err.contains("never proposed"), "{err}");
    assert!(err.contains(&format!("node {paused} is paused")), "{err}");
    assert!(err.contains(&format!("next: kvctl node start {running}")), "{err}");
    let last = (1..=3).map(|n| n.to_string()).find(|n| *n != paused && *n != running).unwrap();
    let stale = cluster.run(&["get", "k", "--stale", "--node", &last]);
    // A follower may not have heard yet that the last write is committed.
    assert!(stale.code == 0 && ["v\n", "still\n"].contains(&&stale.out[..]), "{}", stale.err);
    assert!(stale.err.contains(&format!(" by node {last}")), "{}", stale.err);
    cluster.fails(3, "cluster wait --ready --timeout 200ms");
    cluster.ok(&["node", "start", &running]);
    cluster.ok(&["node", "resume", &paused]);
    cluster.ok("cluster wait");
    cluster.ok("put k again");
    cluster.fails(2, "node kill 7");
}

#[test]
fn an_import_survives_its_leaders_and_every_node_exports_the_same() {
    let cluster = TestCluster::local(3);
    let records = 3_000;
    let mut text = String::new();
    for i in 0..records {
        text.push_str(&format!("{{\"key\":\"k{i:05}\",\"value\":\"v{i}\"}}\n"));
    }
    let file = cluster.path().join("records.jsonl");
    std::fs::write(&file, &text).unwrap();
    let import = cluster
        .command(&["import", file.to_str().unwrap(), "--rate", "1000", "-o", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    for loaded in [500, 1_500] {
        wait_until("the import continues", || {
            cluster.run("scan --count-only").out.trim().parse().unwrap_or(0) > loaded
        });
        cluster.ok("node kill leader");
    }
    let import = decode_output(import.wait_with_output().unwrap());
    assert_eq!(import.code, 0, "{}{}", import.out, import.err);
    let done: Value = serde_json::from_str(&import.out).unwrap();
    assert_eq!((&done["loaded"], &done["complete"]), (&records.into(), &true.into()));
    cluster.ok("cluster wait");
    let scanned = cluster.json("scan --limit 1");
    assert_eq!(scanned["count"], records);
    // Duplicated writes would have used more revisions.
    assert_eq!(scanned["revision"], 1 + records);
    for node in ["1", "2", "3"] {
        let export = || cluster.run(&["export", "--node", node, "--stale"]).out;
        wait_until("each node has it all", || export() == text);
    }
}

#[test]
fn a_bad_line_stops_an_import_or_is_skipped_as_asked() {
    let cluster = TestCluster::local(1);
    let lines =
        b"{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"b\"}\n{\"key\":\"c\",\"value\":\"3\"}\n";
    let stopped = cluster.run_with("import -", lines);
    assert_eq!(stopped.code, 1, "{}", stopped.err);
    assert!(
        stopped.err.contains("line 3 of standard input: missing field `value`"),
        "{}",
        stopped.err
    );
    assert!(stopped.err.contains("loaded so far: 1 records"), "{}", stopped.err);
    assert_eq!(cluster.ok("scan -o name"), "a\n");
    let skipped = cluster.run_with("import - --on-error skip --prefix p/", lines);
    assert_eq!(skipped.code, 0, "{}", skipped.err);
    assert!(skipped.err.contains("line 3") && skipped.out.contains("1 bad line skipped"));
    assert_eq!(cluster.ok("scan -o name"), "a\np/a\np/c\n");
    cluster.fails(2, "import /nonexistent");
    let twice = b"{\"key\":\"t\",\"value\":\"1\"}\n{\"key\":\"t\",\"value\":\"2\"}\n";
    assert_eq!(cluster.run_with("import -", twice).code, 0);
    assert_eq!(cluster.ok("get t"), "2\n", "the later line wins");
}

#[test]
fn a_closed_pipe_ends_a_command_quietly() {
    let cluster = TestCluster::local(1);
    let value = "x".repeat(100_000);
    for key in 0..20 {
        cluster.ok(&["put", &format!("k{key}"), &value]);
    }
    let mut child =
        cluster.command("scan").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!((ended.code, &ended.err[..]), (0, ""));
}

#[test]
fn cluster_run_returns_the_exit_code_and_cleans_up() {
    let home = Home::new();
    let temporary = TempDir::new().unwrap();
    let kvctl = env!("CARGO_BIN_EXE_kvctl");
    let script =
        format!("{kvctl} put a 1 >&2 && {kvctl} get a && echo $KVRAFT_ENDPOINTS && exit 7");
    let run = |script: &str| {
        let mut command = home.command(&["cluster", "run", "-n", "1", "--", "sh", "-c", script]);
        command.env("TMPDIR", temporary.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let ran = decode_output(run(&script).output().unwrap());
    assert_eq!(ran.code, 7, "{}", ran.err);
    assert!(ran.out.starts_with("1\nunix:"), "{}", ran.out);
    let left = || std::fs::read_dir(temporary.path()).unwrap().map(|e| e.unwrap().path());
    assert_eq!(left().collect::<Vec<PathBuf>>(), Vec::<PathBuf>::new());

    // If kvctl is killed, the supervisor cleans up.
    let mut child = run("echo up; cat").stdin(Stdio::piped()).spawn().unwrap();
    wait_until("it is up", || {
        left().next().is_some_and(|home| home.join("default/nodes").exists())
    });
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until("it is gone", || left().next().is_none());
    assert_eq!(home.run("cluster run -- /nonexistent").code, 2);
}

#[test]
fn a_new_supervisor_takes_over_and_records_events() {
    let cluster = TestCluster::local(3);
    let before = cluster.json("cluster status");
    let pid = before["supervisor_pid"].as_i64().unwrap() as i32;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL).unwrap();
    let after = cluster.json("cluster status");
    assert_ne!(after["supervisor_pid"], before["supervisor_pid"]);
    for node in 0..3 {
        assert_eq!(after["nodes"][node]["pid"], before["nodes"][node]["pid"]);
    }
    let leader = cluster.json("node kill leader")["nodes"][0].clone();
    cluster.ok("cluster wait");
    let events = cluster.json("cluster events");
    let events = events["events"].as_array().unwrap();
    let killed = |e: &&Value| e["kind"] == "node-killed" && e["node"] == leader;
    assert!(events.iter().any(|e| killed(&e)), "{events:?}");
    assert!(cluster.ok("cluster logs --node 1 -n 3").starts_with("1 │ "));
    assert_eq!(cluster.json("cluster restart")["restarted"].as_array().unwrap().len(), 3);
}

#[test]
fn a_bench_reports_its_results_and_configuration() {
    let cluster = TestCluster::local(1);
    let arguments =
        ["bench", "--op", "mixed", "--clients", "4", "--duration", "300ms", "--warm-up", "50ms"];
    let report = cluster.json(&[&arguments[..], &["--keys", "10"]].concat());
    assert!(report["operations"].as_u64().unwrap() > 0, "{report}");
    assert_eq!((&report["errors"], &report["cluster"]["nodes"]), (&0.into(), &1.into()));
    assert_eq!(report["cluster"]["durability"], "fsync");
    assert!(report["latency_seconds"]["p99"].as_f64().unwrap() > 0.0);
}

#[test]
fn leases_are_exported_and_granted_again_on_import() {
    let cluster = TestCluster::local(1);
    cluster.ok("put plain v");
    let old = cluster.ok("lease grant 600s -o name").trim().to_owned();
    for key in ["node/1", "node/2"] {
        cluster.ok(&["put", key, "up", "--lease", &old]);
    }
    let plain = cluster.run("export");
    assert_eq!(plain.out.lines().next(), Some(r#"{"key":"node/1","value":"up"}"#), "as ever");
    assert!(plain.err.contains("2 of the keys would not expire"), "{}", plain.err);
    let exported = cluster.ok("export --leases");
    assert_eq!(exported.lines().last(), Some(r#"{"key":"plain","value":"v"}"#));
    let first: Value = serde_json::from_str(exported.lines().next().unwrap()).unwrap();
    let left = first["ttl_seconds"].as_u64().unwrap();
    assert_eq!((&first["key"], &first["lease"]), (&"node/1".into(), &old.as_str().into()));
    assert!((1..=600).contains(&left), "{first}");

    cluster.ok(&["lease", "revoke", &old]);
    let imported = cluster.run_with("import - -o json", exported.as_bytes());
    let done: Value = serde_json::from_str(&imported.out).unwrap();
    assert_eq!((&done["loaded"], &done["leases"]), (&3.into(), &1.into()), "{done}");
    let lease_of = |key: &str| cluster.json(&["get", key])["lease"].clone();
    let new = lease_of("node/1");
    assert!(new.is_string() && new != old && new == lease_of("node/2"), "{new}");
    assert_eq!(lease_of("plain"), Value::Null);
    let status = cluster.json(&["lease", "ttl", new.as_str().unwrap()]);
    assert_eq!(status["granted_seconds"], left);
}

#[test]
fn an_unresponsive_node_is_distinguished_from_a_lost_quorum() {
    let cluster = TestCluster::local(3);
    cluster.ok("put k v");
    cluster.ok("node pause 3");
    wait_until("two serve", || cluster.json("cluster status")["health"] == "degraded");
    assert!(cluster.ok("cluster status").contains(", degraded: 2 of 3, "));
    let get = ["get", "k", "--node", "3", "--stale", "--timeout", "500ms"];
    let err = cluster.fails(3, &get);
    assert!(err.contains("node 3 is paused and did not answer; the cluster has a quorum"), "{err}");
    assert!(err.contains("next: kvctl node resume 3"), "{err}");

    cluster.ok("node pause leader");
    wait_until("nobody serves", || cluster.json("cluster status")["health"] == "not-ready");
    let err = cluster.fails(3, &get);
    assert!(err.contains("the cluster has no leader (2 of 3 nodes must be running)"), "{err}");
}

#[test]
fn an_election_is_distinguished_from_a_lost_quorum() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    let leader = cluster.leader().to_string();
    cluster.ok(&["node", "pause", &leader]);
    let err = cluster.fails(3, &["get", "k", "--node", &leader, "--stale", "--timeout", "100ms"]);
    assert!(err.contains("has no leader (2 of 3 are running, which is enough)"), "{err}");
}

/// The paused node is the first endpoint, and still accepts connections. A write sent to it would
/// have an unknown outcome.
#[test]
fn a_lock_is_acquired_while_the_first_node_is_paused() {
    let cluster = TestCluster::local(3);
    cluster.ok("node pause 1");
    cluster.ok("cluster wait --leader");
    cluster.ok("lock door -- true");
}

#[test]
fn the_version_and_a_benchmark_name_the_build() {
    let profile = env!("KVRAFT_PROFILE");
    let cluster = TestCluster::local(1);
    let version = cluster.ok("--version");
    assert!(version.contains(&format!("({profile} build, commit ")), "{version}");
    let report = cluster.json("bench --duration 100ms --warm-up 0s --clients 1");
    assert_eq!(report["profile"], profile);
}

#[test]
fn a_node_that_a_fault_keeps_down_is_not_reported_as_corrupted() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos kill 3");
    let refusal = cluster.run("chaos corrupt 3");
    assert!(refusal.code != 0 && refusal.err.contains("keeps node 3 down"), "{}", refusal.err);
}

#[test]
fn control_characters_in_a_history_do_not_reach_the_terminal() {
    let home = Home::new();
    let line = |rest| format!(r#"{{"process":0,"f":"read","key":"k\u001b[35m","type":{rest}}}"#);
    let history = home.path().join("history.jsonl");
    std::fs::write(&history, [r#""invoke""#, r#""ok","value":"v""#].map(line).join("\n")).unwrap();
    let mut check = home.command(&["check", history.to_str().unwrap()]);
    check.env("CLICOLOR_FORCE", "1").env_remove("NO_COLOR");
    let shown = decode_output(check.output().unwrap()).out;
    assert!(shown.contains(r"k\u{1b}[35m") && !shown.contains('\x1b'), "{shown:?}");
}

#[test]
fn a_variable_changes_the_defaults_of_a_new_cluster() {
    let home = Home::new();
    let up = |defaults| {
        let mut command = home.command("cluster up -n 1");
        decode_output(command.env("KVRAFT_DEFAULTS", defaults).output().unwrap())
    };
    for wrong in ["nodes=3", "timings.x=1", "timings.slow", "timings.heartbeat_millis=9000"] {
        let refused = up(wrong);
        assert!(refused.code == 2 && refused.err.contains("KVRAFT_DEFAULTS"), "{}", refused.err);
    }
    assert_eq!(up("timings.heartbeat_millis=21  supervisor.crash_loop_deaths=9").code, 0);
    let settings = std::fs::read_to_string(home.path().join("default/cluster.toml")).unwrap();
    for line in ["heartbeat_millis = 21\n", "crash_loop_deaths = 9\n"] {
        assert!(settings.contains(line), "{settings}");
    }
}
