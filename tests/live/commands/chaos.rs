//! `kvctl chaos`: the positions of errors, and every fault of a node.

use crate::support::TestCluster;

/// A script cannot check this, because it ignores repeated spaces.
#[test]
fn a_caret_marks_the_mistake() {
    let cluster = TestCluster::local(3);
    for (fault, message) in [
        ("partition 1,2|2,3", "2 is listed twice\n  1,2|2,3\n      ^"),
        ("partition 1|7", "there is no node 7; there are 1, 2, 3\n  1|7\n    ^"),
        ("partition 1,,2", "expected a node's number or a role\n  1,,2\n    ^"),
        ("cut 1-9", "there is no node 9; there are 1, 2, 3\n  1-9\n    ^"),
        ("cut 1", "`:` (one way) or `-` (both ways) is missing here\n  1\n   ^"),
        ("kill follower,boss", "follower,boss\n           ^"),
    ] {
        cluster.fails(2, &format!("chaos {fault}"), message);
    }
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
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
        let message = cluster.ok(&format!("chaos {ask}"));
        assert!(message.contains(expected), "{ask}: {message}");
        let id = message.split([' ', ':']).nth(1).unwrap().to_owned();
        assert!(cluster.ok("chaos status").contains(expected));
        let healed = cluster.ok(&["chaos", "heal", &id]);
        assert!(healed.contains("meanwhile: ") && healed.contains("committed"), "{ask}: {healed}");
        cluster.ok("cluster wait");
    }
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}
