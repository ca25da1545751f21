//! Each exercise, performed as it is worded with the moves that the page's buttons send.
//!
//! When you reword an exercise, change its moves here to match, and then its text.

use kvraft_types::Random;

use super::runs;
use super::student::Student;

const DELIVER_ALL: &str = "quietly deliver";

struct Exercise {
    lesson: &'static str,
    text: &'static str,
    perform: fn(&mut Student),
}

const EXERCISES: &[Exercise] = &[
    Exercise {
        lesson: "first-steps",
        text: "click node 1 and crash it too. Then click the leader, write to it, and press \
               Play. Does the client get an answer?",
        perform: without_a_majority_no_write_is_answered,
    },
    Exercise {
        lesson: "election",
        text: "crash the leader and one follower, and press Play. Can the third node become the \
               leader?",
        perform: one_node_of_three_never_leads,
    },
    Exercise {
        lesson: "split-vote",
        text: "go back to step 2. Which messages must you deliver first so that node 4 wins \
               term 2?",
        perform: the_order_of_messages_decides_a_split_vote,
    },
    Exercise {
        lesson: "replication",
        text: "go back to step 2, duplicate a message, and press Deliver all. Does x=1 appear \
               twice in a log?",
        perform: a_duplicate_adds_no_entry,
    },
    Exercise {
        lesson: "log-repair",
        text: "go back to step 0. Node 3 has the longest log. Make it a candidate, and press \
               Deliver all. Does it win?",
        perform: the_longest_log_loses_to_later_terms,
    },
    Exercise {
        lesson: "election-restriction",
        text: "go back to step 6, and make node 1 a candidate as often as you like. Can any \
               order of the messages make it win without x=1?",
        perform: no_order_elects_a_node_without_the_committed_write,
    },
    Exercise {
        lesson: "figure-8",
        text: "for case (e), go back to step 22, and deliver the message from node 1 to node 2. \
               Crash node 1, and restart node 5. Make it a candidate, press Deliver all, and \
               repeat both. Can it still win?",
        perform: an_entry_of_the_leaders_term_on_a_majority_stops_node_5,
    },
    Exercise {
        lesson: "stale-reads",
        text: "go back to step 10, and heal the network. Let node 1 send heartbeats, and press \
               Deliver all. What does it learn, and what happens to the read?",
        perform: a_deposed_leader_learns_the_term_and_fails_the_read,
    },
    Exercise {
        lesson: "retries",
        text: "go back to step 11, and write x+=1 to node 1. Drop all messages, and crash node \
               1. Press Play until another node leads, retry the write there, and press Deliver \
               all. Is the retry skipped?",
        perform: the_retry_of_a_lost_write_is_not_skipped,
    },
    Exercise {
        lesson: "pre-vote",
        text: "crash the leader, time out node 3, and deliver its message to node 2. Why does \
               node 2 agree now?",
        perform: a_node_that_hears_no_leader_grants_its_pre_vote,
    },
    Exercise {
        lesson: "membership",
        text: "restart nodes 1 and 2. Click the leader, remove node 3 from the members, and \
               press Play. Who leads afterwards?",
        perform: another_node_leads_after_the_leader_is_removed,
    },
    Exercise {
        lesson: "snapshots",
        text: "go back to step 13, drop the next part of the snapshot, and press Play. Does the \
               transfer start over?",
        perform: a_transfer_continues_at_the_lost_part,
    },
    Exercise {
        lesson: "liar",
        text: "go back to step 17. Click the proposal for node 1, and replace its write with \
               y=2. Do the same for node 2, and press Play. Which write is applied first, and \
               is the other lost?",
        perform: a_liar_chooses_the_order_but_loses_no_write,
    },
];

#[test]
fn every_exercise_works_as_it_is_worded() {
    let mut performed = 0;
    for (name, run) in runs(&["lesson", "challenge"]) {
        let exercise = EXERCISES.iter().find(|it| it.lesson == name);
        let expected = Vec::from_iter(exercise.map(|it| format!("Try it: {}", it.text)));
        let notes = run.frames.iter().flat_map(|frame| &frame.note).chain(&run.conclusion);
        let tasks = Vec::from_iter(notes.filter(|it| it.contains("Try ")).cloned());
        assert_eq!(tasks, expected, "{name}: perform each exercise here");
        assert_eq!(run.exercise.as_ref(), expected.first(), "{name}");
        if let Some(exercise) = exercise {
            (exercise.perform)(&mut Student::at_the_end_of(run));
            performed += 1;
        }
    }
    assert_eq!(performed, EXERCISES.len());
}

fn without_a_majority_no_write_is_answered(student: &mut Student) {
    student.make("crash 1");
    student.make("propose leader x=3");
    student.play(1000);
    assert_eq!(student.last_client().state, "waiting");
}

fn one_node_of_three_never_leads(student: &mut Student) {
    student.make("crash leader");
    student.make("crash follower");
    student.play(1000);
    assert!(student.has_read("becomes a candidate") && !student.has_read("leads term"));
}

fn the_order_of_messages_decides_a_split_vote(student: &mut Student) {
    student.go_back(2);
    for link in ["4 2", "4 3", "2 4", "3 4"] {
        student.make(&format!("deliver {link} nth=1"));
    }
    assert!(student.has_read("Node 4 leads term 2"));
}

fn a_duplicate_adds_no_entry(student: &mut Student) {
    for follower in [2, 3] {
        student.go_back(2);
        student.make(&format!("duplicate 1 {follower} nth=1"));
        student.make(DELIVER_ALL);
        assert_eq!([1, 2, 3].map(|id| student.writes_in_log(id)), [["x=1"]; 3]);
    }
}

fn the_longest_log_loses_to_later_terms(student: &mut Student) {
    student.go_back(0);
    assert!([1, 2].iter().all(|id| student.node(*id).log.len() < student.node(3).log.len()));
    student.make("campaign 3");
    student.make(DELIVER_ALL);
    assert_eq!(student.node(3).role, "candidate");
}

fn no_order_elects_a_node_without_the_committed_write(student: &mut Student) {
    let mut random = Random::from_seed(1);
    for _ in 0..kvraft_sweep::size(5, 100) {
        student.go_back(6);
        assert_eq!(student.writes_in_log(1), ["a=1", "a=2", "a=3"]);
        for _ in 0..4 {
            student.make("campaign 1");
            for _ in 0..4 {
                let link = ["1 2", "1 3", "3 1"][random.below(3) as usize];
                student.make(&format!("deliver {link} nth={}", 1 + random.below(2)));
            }
        }
        student.make("deliver");
        assert!(student.has_read("last term, 2, is older") && !student.has_read("leads term"));
    }
}

fn an_entry_of_the_leaders_term_on_a_majority_stops_node_5(student: &mut Student) {
    student.go_back(22);
    student.make("deliver 1 2 nth=1");
    assert!(student.has_read("Node 2 appends entry 4"));
    student.make("crash 1");
    student.make("restart 5");
    for _ in 0..2 {
        student.make("campaign 5");
        student.make(DELIVER_ALL);
    }
    // In term 5 every node has its vote to give.
    assert_eq!((&*student.node(5).role, student.node(5).term.0), ("candidate", 5));
}

fn a_deposed_leader_learns_the_term_and_fails_the_read(student: &mut Student) {
    student.go_back(10);
    assert_eq!(student.last_client().state, "waiting");
    student.make("heal");
    student.make("timeout 1");
    student.make(DELIVER_ALL);
    assert!(student.has_read("Node 1 sees the newer term 3, and steps down"));
    assert_eq!(student.last_client().state, "failed");
}

fn the_retry_of_a_lost_write_is_not_skipped(student: &mut Student) {
    student.go_back(11);
    student.make("propose 1 x+=1");
    student.make("drop");
    student.make("crash 1");
    student.play_until("leads term");
    student.make("retry leader");
    student.make(DELIVER_ALL);
    assert!(!student.has_read("skips"));
    assert_eq!(student.last_client().state, "done");
    assert_eq!(student.node(student.last_client().node.0).values, ["x=1"]);
}

fn a_node_that_hears_no_leader_grants_its_pre_vote(student: &mut Student) {
    student.make("crash leader");
    student.make("timeout 3");
    student.make("deliver 3 2 nth=1");
    assert!(student.has_read("Node 2 would vote for node 3: it hears no leader"));
}

fn another_node_leads_after_the_leader_is_removed(student: &mut Student) {
    student.make("restart 1");
    student.make("restart 2");
    student.make("member leader remove 3");
    student.play_until("leads term");
    assert!(student.has_read("Node 3 steps down: the new members are committed"));
    assert!([1, 2, 4, 5].iter().any(|id| student.node(*id).role == "leader"));
}

fn a_transfer_continues_at_the_lost_part(student: &mut Student) {
    student.go_back(13);
    student.make("drop 1 3 nth=1");
    assert!(student.has_read("loses “snapshot”"));
    student.play_until("with the complete snapshot");
    assert!(student.has_read("stores the part of snapshot 5 from byte 10"));
    assert!(!student.has_read("from byte 0"));
}

fn a_liar_chooses_the_order_but_loses_no_write(student: &mut Student) {
    student.go_back(17);
    student.make("lie 3 1 nth=2 y=2");
    student.make("lie 3 2 nth=2 y=2");
    student.play(100);
    assert_eq!([1, 2, 3, 4].map(|id| student.writes_in_log(id)), [["y=2", "x=1"]; 4]);
    assert!((1..=4).all(|id| student.node(id).values == ["x=1", "y=2"]));
}
