//! `kvctl chaos`: its grammar in a real shell, error positions, output and exit codes.

use std::process::Command;

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

/// Runs a line in a shell. Returns the exit code, standard output and standard error.
fn shell(home: &Home, line: &str) -> (i32, String, String) {
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_kvctl"));
    let path = format!("{}:/usr/bin:/bin", program.parent().unwrap().display());
    let mut command = Command::new("sh");
    command.args(["-c", line]).env("PATH", path).env("KVRAFT_HOME", home.path());
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

/// Returns the links of the newest fault as text.
fn links(home: &Home) -> String {
    home.json("chaos status")["faults"].as_array().unwrap().last().unwrap()["links"].to_string()
}

#[test]
fn a_fault_is_injected_listed_and_healed() {
    let cluster = TestCluster::local(5);
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
    assert_eq!(cluster.ok("chaos heal"), "no fault was active\n");

    // All spellings, quoted and unquoted, cut the same links.
    let ways =
        ["'1,2|3,4,5'", "1,2 3,4,5", "1,2/3,4,5", "'1, 2 | 3,4,5'", "1,2", "5,4,3", "'3,4,5|2,1'"];
    let mut cut = Vec::new();
    for way in ways {
        let (code, out, err) = shell(&cluster, &format!("kvctl chaos partition {way}"));
        assert_eq!(code, 0, "{way}: {err}");
        assert!(out.starts_with("fault ") && out.ends_with(", until healed\n"), "{out}");
        cut.push(links(&cluster));
        cluster.ok("chaos heal");
    }
    assert!(cut.iter().all(|it| *it == cut[0]), "{cut:?}");

    // Without quotes the shell treats `|` as a pipe. The command still does what was intended, and
    // reports it on standard error, which remains visible.
    let (code, _, err) = shell(&cluster, "kvctl chaos partition 1,2|3,4,5");
    assert_ne!(code, 0, "the shell's own: there is no command 3,4,5");
    assert!(err.contains("partition 1,2 | the rest, until healed"), "{err}");
    assert_eq!(links(&cluster), cut[0]);
    assert!(shell(&cluster, "kvctl cluster status").2.contains("an injected fault is active"));
    assert_eq!(shell(&cluster, "kvctl chaos heal | true").0, 0);
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");

    let id = cluster.ok("chaos delay 1ms --links 1-2,3:4 --for 1h --by me -o name");
    let table = cluster.ok("chaos status");
    assert!(table.contains("delay 1ms on 1-2,3:4") && table.contains("59m"), "{table}");
    assert!(table.trim_end().ends_with("me"), "{table}");
    let healed = cluster.ok(&["chaos", "heal", id.trim()]);
    assert!(healed.contains("delay 1ms on 1-2,3:4 (active for "), "{healed}");
    assert!(cluster.fails(1, &["chaos", "heal", id.trim()]).contains("is over"));
    assert!(cluster.fails(1, "chaos heal 99").contains("there is no fault 99"));
}

#[test]
fn invalid_arguments_are_marked_and_change_nothing() {
    let cluster = TestCluster::local(3);
    let pointed = [
        (&["partition", "1,2|2,3"][..], "2 is listed twice\n  1,2|2,3\n      ^"),
        (&["partition", "1|7"], "there is no node 7; there are 1, 2, 3\n  1|7\n    ^"),
        (&["partition", "1,,2"], "expected a node's number or a role\n  1,,2\n    ^"),
        (&["isolate", "boss"], "`boss` is not a node"),
        (&["cut", "1-9"], "there is no node 9; there are 1, 2, 3\n  1-9\n    ^"),
        (&["cut", "1"], "`:` (one way) or `-` (both ways) is missing here\n  1\n   ^"),
        (&["delay", "-5ms"], "`-5ms` is not a valid duration"),
        (&["loss", "7"], "`7` is not a valid fraction"),
        (&["loss", "101%"], "`101%` is not a valid fraction"),
        (&["delay", "1ms", "--flap", "1s"], "write two durations"),
        (&["delay", "1ms", "--for", "0s"], "must be greater than zero"),
    ];
    for (arguments, why) in pointed {
        let message = cluster.fails(2, &[&["chaos"], arguments].concat());
        assert!(message.contains(why), "{arguments:?}: {message}");
    }
    let refused = [
        (&["rings"][..], "rings need at least four nodes"),
        (&["delay", "2h"], "is too long"),
        (&["delay", "0s"], "this link policy contains no fault"),
        (&["rate", "0"], "lets nothing through"),
        (&["bridge", "followers"], "a bridge must be one node"),
        (&["partition", "leader|1,2,3"], "would be in two groups"),
        (&["cut", "leader:leader"], "would affect no link"),
    ];
    for (arguments, why) in refused {
        let message = cluster.fails(1, &[&["chaos"], arguments].concat());
        assert!(message.contains(why), "{arguments:?}: {message}");
    }
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

#[test]
fn a_protected_cluster_requires_confirmation() {
    let home = Home::new();
    home.up_with(3, &["protected = true"]);
    let message = home.fails(1, "chaos isolate 1,2");
    assert!(message.contains("no majority") && message.contains("pass --yes"), "{message}");
    home.ok("chaos isolate 1");
    let message = home.fails(1, "chaos isolate 2");
    assert!(message.contains("pass --yes"), "active faults count too: {message}");
    let (code, _, err) = shell(&home, "kvctl chaos isolate 2 --yes");
    assert!(code == 0 && err.contains("warning: this leaves no majority"), "{err}");
    home.ok("chaos heal");
    home.ok("node stop 1");
    for (noun, verb) in [("node", "kill"), ("node", "pause"), ("chaos", "kill")] {
        let message = home.fails(1, &[noun, verb, "2"]);
        assert!(message.contains("pass --yes"), "{noun} {verb}: {message}");
    }
    home.ok("node kill 2 --yes");
    home.ok("node start 1");
}

/// A user may paste two commands at once, so the second must wait for the election.
#[test]
fn a_fault_on_the_leader_waits_for_an_election() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos kill leader --for 30s");
    cluster.ok("chaos delay 1ms --links leader-all");
    cluster.ok("chaos heal");
    cluster.ok("cluster wait --ready");
    // A node that kept running could take over from a leader that stops. One that starts alone
    // cannot be elected.
    cluster.ok("node stop all");
    cluster.ok("node start 3");
    let message = cluster.fails(1, "chaos pause leader");
    assert!(message.contains("no leader is known"), "{message}");
}

/// Slow motion stretches the election timeout to 3 to 6 s, beyond the shortest wait for a leader.
#[test]
#[ignore = "slow"]
fn a_role_waits_for_a_slow_election() {
    let home = Home::with_default_timings();
    home.ok("cluster up -n 3 --slow 20x --timeout 60s");
    for command in [["node", "resume", "followers"], ["chaos", "isolate", "leader"]] {
        home.ok("node stop all");
        wait_until("no node leads", || home.json("cluster status")["leader"].is_null());
        home.ok("node start all");
        home.ok(&command);
    }
}

#[test]
fn node_faults_are_injected_listed_and_healed() {
    let cluster = TestCluster::local(3);
    for (ask, expected) in [
        ("kill 2", "kill 2"),
        ("terminate 3 --for 1h", "terminate 3"),
        ("crash-loop 3 --every 10m", "crash-loop 3: every 600000 ms"),
        ("slow-cpu 1,2 --to 50%", "slow-cpu 1,2: to 50 %"),
        ("memory all --limit 1GiB", "memory all: limited to 1073741824 bytes"),
        ("clock jump 2,3 -2s --for 1h", "clock 2,3: set back by 2000 ms"),
        ("clock jump 1 2s --for 1h", "clock 1: jump 2000 ms ahead"),
        ("clock drift 1 1.01", "clock 1: run at 1.01 times its rate"),
        ("clock stop 2", "clock 2: stop"),
        ("clock strobe 3 20ms --every 5ms", "clock 3: jump 20 ms ahead and back, every 5 ms"),
        ("disk slow 1 1ms --jitter 1ms", "disk 1: slow by 1 ms, ± 1 ms"),
        ("disk full 2 --flap 1s/1s", "disk 2: full, 1000 ms on and 1000 ms off"),
        ("disk read-errors 2 --share 1%", "disk 2: 1 % of reads fail"),
        ("disk write-errors 2 --share 0.5%", "disk 2: 0.5 % of writes fail"),
        ("disk sync-error 1", "disk 1: the next sync fails"),
        ("disk forget all", "disk all: loses unsynced writes"),
        ("disk tear 3", "disk 3: tears unsynced writes"),
        ("corrupt 2", "corrupt 2: a bit of its log"),
    ] {
        let words: Vec<_> = ["chaos"].into_iter().chain(ask.split(' ')).collect();
        let message = cluster.ok(&words);
        assert!(message.contains(expected), "{ask}: {message}");
        let id = message.split([' ', ':']).nth(1).unwrap().to_owned();
        assert!(cluster.ok("chaos status").contains(expected));
        let healed = cluster.ok(&["chaos", "heal", &id]);
        assert!(healed.contains("meanwhile: ") && healed.contains("committed"), "{ask}: {healed}");
        cluster.ok("cluster wait");
    }
    for (ask, code, why) in [
        ("kill 7", 2, "there is no node 7"),
        ("clock drift 1 0", 1, "a clock can run 0.01 to 100 times as fast"),
        ("clock jump 1 0s", 2, "TIME"),
        ("disk read-errors 1 --share 0%", 1, "no disk fault is specified"),
        ("disk write-errors 1 --share 200%", 2, "from 0 to 1"),
        ("disk slow 1 2h", 1, "too long"),
        ("disk slow 1 -otable 2h", 1, "too long"),
        ("clock strobe 7 -otable 1s", 2, "there is no node 7"),
        ("slow-cpu 1 --to 0%", 1, "1 % to 99 %"),
        ("crash-loop 1 --flap 1s/1s", 1, "cannot flap"),
        ("corrupt all", 1, "one node at a time"),
    ] {
        let words: Vec<_> = ["chaos"].into_iter().chain(ask.split(' ')).collect();
        let message = cluster.fails(code, &words);
        assert!(message.contains(why), "{ask}: {message}");
    }
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

/// kvctl accepts the durations that it prints, and prints a percentage as it is applied.
#[test]
fn durations_and_percentages_are_parsed_as_they_are_printed() {
    let cluster = TestCluster::local(3);
    let message = cluster.ok("chaos isolate 1 --for 90s");
    let time = message.trim().rsplit(' ').next().unwrap();
    assert_eq!(time, "1m30s");
    cluster.ok(&["chaos", "isolate", "1", "--for", time]);
    let message = cluster.ok(&["chaos", "rate", "12.5 KiB", "--for", "1m30s"]);
    assert!(message.contains("rate 12800 B/s"), "{message}");
    cluster.ok(&["chaos", "rate", "12800 B/s", "--for", "1m30s"]);
    let message = cluster.ok("chaos loss 1 --for 1m30s");
    assert!(message.contains("loss 100% on all links"), "{message}");
}

#[test]
fn nodes_are_named_by_lists_and_roles_in_every_command() {
    let cluster = TestCluster::local(3);
    assert_eq!(cluster.json("node stop 1,2")["nodes"], serde_json::json!([1, 2]));
    assert_eq!(cluster.json("node start 2,1")["nodes"], serde_json::json!([2, 1]));
    cluster.ok("cluster wait");
    assert_eq!(cluster.json("node kill all")["nodes"], serde_json::json!([1, 2, 3]));
    cluster.ok("cluster wait");
    assert_eq!(cluster.json("node restart followers")["nodes"].as_array().unwrap().len(), 2);
    // No node is stopped if one of them does not exist.
    let message = cluster.fails(2, "node stop 1,9");
    assert!(message.contains("there is no node 9"), "{message}");
    let status = cluster.json("cluster status");
    assert!(status["nodes"].as_array().unwrap().iter().all(|node| node["state"] != "stopped"));
}

#[test]
fn healing_everything_resumes_manually_paused_nodes() {
    let cluster = TestCluster::local(3);
    cluster.ok("node pause 3");
    let fault = cluster.json("chaos delay 1ms")["fault"]["id"].to_string();
    let healed = cluster.json(&["chaos", "heal", &fault]);
    assert_eq!(healed["resumed"], serde_json::json!([]), "only that fault was to end");
    assert_eq!(cluster.ok("chaos heal"), "resumed node 3, which had been paused\n");
    cluster.ok("cluster wait");
    assert_eq!(cluster.ok("chaos heal"), "no fault was active\n");
}
