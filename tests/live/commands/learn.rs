//! `kvctl learn` without a browser.

use std::fs;

use crate::support::Home;

fn script(home: &Home, content: impl AsRef<[u8]>) -> String {
    let path = home.path().join("mine.txt");
    fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn lessons_are_listed_and_printed() {
    let home = Home::new();
    assert_eq!(home.json("learn --list")["lessons"][0]["name"], "first-steps");
    assert!(home.ok("learn --list -o name").contains("museum_figure_8\n"));
    let text = home.ok("learn election-restriction --text");
    assert!(text.contains("the candidate's last term, 2, is older than its own, 3"), "{text}");
    let first = &home.json("learn figure-8 --text")["steps"][0];
    assert!(first["command"].as_str().unwrap().starts_with("cluster 5"), "{first}");
    assert!(home.fails(2, "learn figure8").contains("figure-8"));
}

#[test]
fn a_script_from_windows_is_read_and_cannot_steer_the_terminal() {
    let home = Home::new();
    let text = "\u{feff}# Title: Größe\u{1b}[2J\r\ncluster 3\r\ncampaign\u{a0}1\r\ndeliver";
    for bytes in [text.into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()] {
        let output = home.ok(&["learn", &script(&home, bytes), "--text"]);
        assert!(output.starts_with("Größe") && !output.contains('\u{1b}'), "{output}");
        assert!(output.contains("Node 1 leads term 2"), "{output}");
    }
}

#[test]
fn errors_and_violations_have_their_exit_codes() {
    let home = Home::new();
    let path = script(&home, "cluster 3\ncrash 4");
    assert!(home.fails(2, &["learn", &path]).contains("mine.txt: line 2: there is no node 4"));
    assert!(home.fails(2, &["learn", &path, "--export", &path]).contains("replace the script"));
    assert!(home.fails(2, &["learn", &script(&home, "#".repeat(300_000))]).contains("256 KiB"));

    let broken = include_str!("../../deterministic/raft/scripts/museum_step_down_clears_vote");
    let output = home.run(&["learn", &script(&home, broken.replace("expect-break", "")), "--text"]);
    assert_eq!(output.code, 4);
    assert!(output.out.contains("BROKEN: Node Invariants") && !output.err.contains("panic"));
}

#[test]
fn the_manual_has_every_command_and_part() {
    let manual = include_str!("../../../docs/learn.md").replace("\\|", "|");
    for (form, _) in kvraft_stepper::COMMANDS {
        assert!(manual.contains(&format!("`{form}`")), "{form}");
    }
    for name in kvraft_stepper::Part::all().map(kvraft_stepper::Part::name) {
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}
