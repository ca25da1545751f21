//! Inputs that are endless, too large, or slow to read.

use std::fs;
use std::io::Write;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::support::terminal::Terminal;
use crate::support::{CommandOutput, Home, decode_output};

/// Runs a line of the shell with 2 GiB of address space, so that a program which reads without a
/// limit fails before the machine does.
fn run_with_little_memory(home: &Home, line: &str) -> CommandOutput {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit -v 2097152; {line}")]).current_dir(home.path());
    shell.env("KVRAFT_HOME", home.path());
    shell.env("kvctl", env!("CARGO_BIN_EXE_kvctl")).env("kvnode", env!("CARGO_BIN_EXE_kvnode"));
    decode_output(shell.output().unwrap())
}

#[test]
fn an_endless_or_oversized_file_is_refused_at_a_stated_limit() {
    let home = Home::new();
    fs::write(home.path().join("large.toml"), "#".repeat((1 << 20) + 1)).unwrap();
    for (line, limit) in [
        ("$kvctl chaos lint /dev/zero", "1.0 MiB"),
        ("$kvctl chaos lint large.toml", "1.0 MiB"),
        ("yes '# comment' | $kvctl chaos lint /dev/stdin", "1.0 MiB"),
        ("$kvctl chaos run /dev/zero", "1.0 MiB"),
        ("$kvctl sim --scenario /dev/zero", "1.0 MiB"),
        ("$kvctl sim --life /dev/zero", "16.0 MiB"),
        ("$kvctl learn --embed-core /dev/zero", "64.0 MiB"),
        ("$kvnode run --config /dev/zero", "4.0 MiB"),
    ] {
        let ended = run_with_little_memory(&home, line);
        let states_limit = ended.err.contains(&format!("larger than the limit of {limit}"));
        assert!(ended.code > 0 && states_limit, "{line}: {}: {}", ended.code, ended.err);
    }
}

#[test]
#[ignore = "needs tmux"]
fn reading_an_archive_shows_progress() {
    let home = Home::new();
    let mut packed = GzEncoder::new(Vec::new(), Compression::none());
    packed.write_all(include_bytes!("../../data/etcd-3.5.30.db")).unwrap();
    let file = home.path().join("etcd.db.gz");
    fs::write(&file, packed.finish().unwrap()).unwrap();
    let converted = home.path().join("new.db");
    for command in ["inspect -", "restore -", &format!("convert - {}", converted.display())] {
        // The pipe stays open after 8 KiB, as if the rest were slow to arrive.
        let line = format!("(head -c 8192 {}; cat) | kvctl snapshot {command}", file.display());
        let terminal = Terminal::start(&home, &line);
        terminal.until("no progress", |screen| screen.contains("reading the backup 8.00 KiB"));
    }
}
