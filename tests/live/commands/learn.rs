//! `kvctl learn` without a browser.

use std::fs;

use crate::support::Home;

#[test]
fn a_script_from_windows_is_read_and_cannot_steer_the_terminal() {
    let home = Home::new();
    let text = "\u{feff}# Title: Größe\u{1b}[2J\r\ncluster 3\r\ncampaign\u{a0}1\r\ndeliver";
    for bytes in [text.into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()] {
        fs::write(home.file("mine.txt"), bytes).unwrap();
        let output = home.ok(&["learn", &home.file("mine.txt"), "--text"]);
        assert!(output.starts_with("Größe") && !output.contains('\u{1b}'), "{output}");
        assert!(output.contains("Node 1 leads term 2"), "{output}");
    }
}

#[test]
fn the_manual_has_every_command_and_part() {
    let manual = include_str!("../../../docs/learn.md").replace("\\|", "|");
    for (form, _) in kvraft_learn::stepper::COMMANDS {
        assert!(manual.contains(&format!("`{form}`")), "{form}");
    }
    for name in kvraft_learn::stepper::Part::all().map(kvraft_learn::stepper::Part::name) {
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}
