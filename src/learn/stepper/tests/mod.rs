pub mod decision;
mod kvctl_words;
pub mod replay;

use kvraft_types::Random;

use crate::stepper::{COMMANDS, Frame, Interpreter, Part, Replayer, Run, Script};

fn run(script: &str) -> Result<Run, String> {
    Script::parse(script).run("test").map_err(|error| error.to_string())
}

fn commands(frames: &[Frame]) -> Vec<String> {
    frames.iter().map(|frame| frame.command.clone()).collect()
}

#[test]
fn an_error_names_its_line_and_what_is_possible() {
    for (line, expected) in [
        ("delver 1 2", "`delver` is not a command; choose one of cluster, propose"),
        ("The leader crashes.", "`The` is not a command"),
        ("It's time.", "not closed in `It's time.`; a comment begins with #"),
        ("---", "`---` is not a command"),
        ("propose 1 x = 1", "`=` is not a write"),
        ("propose 1 x +=1", "`+=1` is not a write"),
        ("propose 1 x= 1", "`x=` is not a write"),
        ("deliver 1", "`deliver [FROM TO [nth=N]]`"),
        ("deliver 1 4", "there is no node 4; the cluster has nodes 1, 2 and 3"),
        ("read 1 2", "`read NODE`"),
        ("crash one", "a node from 1 to 9, found `one`"),
        ("join 2", "node 2 exists already"),
        ("propose 1 'x", "a quote is not closed"),
        ("partition 1,2|2,3", "node 2 is named twice"),
        ("member 1 add", "add|promote|demote|remove"),
        ("run 99999999999999999999", "from 10 to 10000"),
        ("forge 1 2 vote", "vote TERM"),
        ("cluster 10", "a number of nodes from 1 to 9"),
        ("cluster 3 disk=slow", "disks=by-hand"),
        ("cluster 3 logs=3,2", "never decrease"),
        ("cluster 3 bug=sync-retried", "choose one of figure-8"),
        ("challenge fresh-reads", "needs a cluster with `bug=NAME`"),
        ("propose 1 x=1; deliver", "begin it with `quietly`"),
        ("crash leader", "there is no leader now"),
        ("retry 1", "no client has sent a write"),
        ("run 5x", "5x"),
        ("hide log", "`log` is not a part of the page; choose `all` or some of logs"),
        ("reveal", "name some parts"),
        ("expect-break heal", "no property broke"),
    ] {
        let error = run(&format!("# A note.\r\ncluster 3\r\n\r\n{line}\r\n")).unwrap_err();
        assert!(error.starts_with("line 4: ") && error.contains(expected), "{line}: {error}");
    }
    assert!(run("clustr 3").unwrap_err().ends_with("like `cluster 3`, and not with `clustr`"));
    assert!(run("# Only a note.").unwrap_err().contains("no commands"));
}

#[test]
fn every_limit_ends_a_run() {
    for (lines, expected) in [
        ("heal\n".repeat(3000), "line 3003: a run has at most 3000 steps"),
        ("crash 1\ncrash 2\n".to_owned() + &"elapse 10000\n".repeat(20), "at most 20000"),
        ("read 1\n".to_owned() + &"duplicate\n".repeat(10), "at most 500 messages"),
        ("propose 1".to_owned() + &" x".repeat(200), "at most 200 entries"),
        (format!("propose 1 {}", "x".repeat(41)), "1 to 40 characters"),
    ] {
        let error =
            run(&format!("cluster 2\n\n\nquietly campaign 1; deliver\n{lines}")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_lie_does_not_solve_a_challenge() {
    let script =
        "cluster 3 bug=figure-8\nchallenge election-safety\nquietly heal; forge 2 1 vote 2";
    assert!(run(script).unwrap_err().starts_with("line 3: a challenge allows no"));
}

#[test]
fn a_late_leader_of_an_old_term_may_lack_later_commits() {
    let script = "cluster 3\ncampaign 1\ndeliver 1 2\nhold 2 1\ndrop\npartition 1|2,3\ncampaign 2\n\
                  deliver\nrelease\ndeliver 2 1";
    let run = run(script).unwrap();
    assert_eq!(run.frames.last().unwrap().nodes[0].role, "leader");
    assert_eq!(run.unexpected_violation, None);
}

#[test]
fn a_run_continues_from_any_step_as_a_script_would() {
    let mut replayer = Replayer::default();
    for (leader, length) in [(1, 40), (1, 17), (1, 33), (2, 24), (1, 40), (1, 1)] {
        let frames = run(&format!("cluster 3\ncampaign {leader}\nrun 500")).unwrap().frames;
        let steps = commands(&frames[..length]);
        let continued = replayer.continue_after(&steps, "run 100").unwrap().frames;
        assert_eq!(continued, run(&(steps.join("\n") + "\nrun 100")).unwrap().frames[length..]);
    }
}

#[test]
fn hide_and_reveal_make_no_step_and_apply_to_the_next() {
    let script = "hide all\nreveal logs\ncluster 3\nheal\n# A note.\nreveal all\nhide terms, lies\n\
                  heal\nheal\nreveal lies";
    let frames = run(script).unwrap().frames;
    let all_but_logs = Part::all().filter(|part| *part != Part::Logs).collect();
    let expected = [
        Some(all_but_logs),
        None,
        Some([Part::Terms, Part::Lies].into()),
        Some([Part::Terms].into()),
    ];
    assert_eq!(Vec::from_iter(frames.iter().map(|frame| frame.hidden.clone())), expected);
    assert_eq!(frames[2].note, ["A note."]);
    let typed = Replayer::default().continue_after(&commands(&frames), "reveal all");
    assert!(typed.unwrap_err().contains("write them into the script"));
}

#[test]
fn a_partition_names_all_its_sides() {
    for (line, expected) in [
        ("partition 1|2", "The network splits into 3 sides: node 1; node 2; nodes 3, 4 and 5."),
        ("partition 2,4", "The network separates nodes 2 and 4 from nodes 1, 3 and 5."),
        ("partition all", "The partition separates nothing: all nodes are on one side."),
        ("campaign 1\npartition 1", "in flight already can still arrive."),
        (
            "partition 1,2\ncampaign 1",
            "is cut off from nodes 3, 4 and 5, so what it sends there is lost.",
        ),
    ] {
        let mut last = run(&format!("cluster 5\n{line}")).unwrap().frames.pop().unwrap();
        let text = last.sentences.pop().unwrap().text;
        assert!(text.ends_with(expected), "{line}: {text}");
    }
}

#[test]
fn a_typing_error_never_becomes_a_write() {
    let steps = ["cluster 1".to_owned()];
    for line in ["propose 1 x=1 deliver", "quietly propose 1 x = 1", "propose 1 x+=a"] {
        let error = Replayer::default().continue_after(&steps, line).unwrap_err();
        assert!(error.contains("is not a write"), "{line}: {error}");
    }
}

#[test]
fn a_read_is_stale_only_if_it_misses_a_value_that_a_client_has_seen() {
    let start = "cluster 3 bug=unconfirmed-reads\nquietly campaign 1; deliver; propose 1 x=1; \
                 deliver; partition 1; campaign 2; deliver";
    for (between, is_stale) in [
        ("deliver", false),
        ("propose 2 x=2; deliver", true),
        ("propose 2 x=1; deliver", false),
        // The next leader commits the write, but its client has had no answer.
        ("propose 2 x=2; deliver 2 3; restart 2; drop; campaign 3; run 50", false),
        ("propose 2 x=2; deliver 2 3; restart 2; drop; campaign 3; run 50; read 3", true),
    ] {
        let run = run(&format!("{start}; {between}\nread 1")).unwrap();
        assert_eq!(run.frames[2].clients[0].answer, "x=1", "{between}");
        assert_eq!(run.unexpected_violation.is_some(), is_stale, "{between}");
    }
}

#[test]
fn a_follower_answers_a_read_only_when_it_has_applied_the_read_index() {
    let script = "cluster 3\nquietly campaign 1; run 50; propose 1 x=1; drop 1 3; deliver\n\
                  quietly read 3; deliver 3 1; deliver 1 3\nquietly run 500";
    let frames = run(script).unwrap().frames;
    assert_eq!([&*frames[2].clients[0].answer, &*frames[3].clients[0].answer], ["waits", "x=1"]);
}

#[test]
fn a_session_survives_a_snapshot_and_a_restart() {
    let script = "cluster 3\nquietly campaign 1; run 50; propose 1 x+=1; deliver 1 2; restart 1\n\
                  quietly drop; campaign 2; run 50; snapshot 2; restart 2; campaign 2; run 50\n\
                  quietly retry 2; run 50";
    let last = run(script).unwrap().frames.pop().unwrap();
    assert_eq!(last.clients[0].state, "done");
    assert!(last.nodes.iter().all(|node| node.values == ["x=1"]), "{:?}", last.nodes);
}

/// A student must not see a broken property while all rules are on.
#[test]
fn random_moves_break_nothing_and_their_frames_repeat_them() {
    let names = COMMANDS.iter().filter_map(|(form, _)| form.split(' ').next());
    let names: Vec<_> =
        names.filter(|it| !["cluster", "lie", "expect-break"].contains(it)).collect();
    for (seed, option) in (0..24).zip(["", "disks=by-hand", "core=simplex"].iter().cycle()) {
        let (mut random, mut interpreter) = (Random::from_seed(seed), Interpreter::default());
        let mut frames = interpreter.execute(&format!("cluster 4 {option}")).unwrap().frames;
        while frames.len() < 400 {
            let [a, b] = [(); 2].map(|()| 1 + random.below(4));
            let name = names[random.below(names.len() as u64) as usize];
            let line = match random.below(10) {
                0 => name.to_owned(),
                1 | 2 => format!("{name} {a}"),
                3 | 4 => format!("{name} {a} {b}"),
                5 => format!("deliver {a} {b} nth=2"),
                _ => "next".to_owned(),
            };
            // Most commands refuse some of these arguments.
            let Ok(outcome) = interpreter.execute(&line) else { continue };
            assert!(!outcome.has_unexpected_violation, "seed {seed}: {}", outcome.trace);
            frames.extend(outcome.frames);
        }
        assert!(run(&commands(&frames).join("\n")).unwrap().frames == frames, "seed {seed}");
    }
}
