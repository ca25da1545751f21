//! Commands of `kvctl` as moves.

use super::run;

/// Node 2 leads five nodes.
const START: &str = "cluster 5\nquietly campaign 2; deliver\n";

fn recorded(lines: &str) -> Result<String, String> {
    Ok(run(&format!("{START}{lines}"))?.frames.pop().unwrap().command)
}

#[test]
fn every_spelling_of_a_partition_is_accepted() {
    for sides in ["1,2/3,4,5", "'1,2|3,4,5'", "\"1,2|3,4,5\"", "1,2 3,4,5", "1, 2 | 3, 4, 5"] {
        for prefix in ["", "chaos ", "kvctl chaos "] {
            let command = recorded(&format!("{prefix}partition {sides}")).unwrap();
            assert_eq!(command.replace(['\'', '"'], ""), "partition 1,2|3,4,5", "{prefix}{sides}");
        }
    }
}

#[test]
fn words_of_kvctl_are_accepted_and_recorded_as_numbers() {
    for (line, expected) in [
        ("kill leader", "crash 2"),
        ("kvctl chaos terminate 1,3", "quietly crash 1; crash 3"),
        ("kvctl node stop 1 3", "quietly crash 1; crash 3"),
        ("kvctl node kill leader", "restart 2"),
        ("kvctl node start minority", "quietly restart 4; restart 5"),
        ("kill leader --for 0.1s", "quietly crash 2; run 100; restart 2"),
        ("partition majority/4", "partition 1,2,3|4"),
        ("partition leader --for=50ms", "quietly partition 2; run 50; heal"),
        ("isolate follower,3", "partition 1,3"),
        ("kvctl chaos isolate 1,3", "partition 1|3"),
        ("isolate followers", "partition 1|3|4|5"),
        ("cut 1:2,3-4", "quietly cut 1 2; cut 3 4; cut 4 3"),
        ("one-way 3 1,leader", "quietly cut 3 1; cut 3 2"),
        ("kill 4\nkvctl heal", "quietly heal; restart 4"),
        ("kill 4\nheal", "heal"),
        ("kvctl leader transfer 3", "transfer 2 3"),
        ("kvctl member remove 5", "member 2 remove 5"),
        ("elapse 0.01s", "elapse 10"),
        ("kvctl put x 'a b'", "propose 2 'x=a b'"),
        ("propose leader leader 'a;b' # c;d", "propose 2 leader 'a;b'"),
        ("quietly crash leader;run 1s; get", "quietly crash 2; run 1000; read 1"),
    ] {
        assert_eq!(recorded(line).as_deref(), Ok(expected), "{line}");
    }
}

#[test]
fn what_a_lesson_lacks_is_refused_with_the_nearest_choice() {
    for (line, expected) in [
        ("kvctl chaos delay 100ms", "the nearest command is `hold`"),
        ("kvctl status", "from kvctl it takes partition"),
        // Otherwise the prefix would get a lie into a challenge.
        ("kvctl lie 2 1 x=9", "cannot run"),
        ("partition 1 --flap 1s/1s", "take only `--for`"),
        ("cut 1-2\npartition 1 --for 1s", "`heal` first"),
        ("cut 1", "`cut 1-2` for both"),
    ] {
        let error = recorded(line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
}
