//! Runs the commands of the README and the tour as they are written, and compares their output.
//!
//! Each `$ ` line of a `console` block is a command, and the lines below it are what it prints.
//! Since leaders, ports and times vary, any number matches any other, and so does any amount of
//! space. `…` matches any text, or any lines if it stands alone. A command must succeed, unless its
//! output has an error or its comment an exit code. One with `Ctrl-C` in its comment is interrupted
//! when it has printed its output.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use regex::Regex;

use crate::support::kvctl_home::Home;
use crate::support::node_limit;
use crate::support::wait::wait_until;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Command of a page, and the output that the page shows.
struct Example {
    command: String,
    shown: Vec<String>,
}

impl Example {
    fn matches(&self, output: &str) -> bool {
        let mut pattern = String::from("^");
        for line in self.shown.iter().map(|line| normalize(line)) {
            match line.as_str() {
                "" => {}
                "…" => pattern.push_str("(?:.*\n)*"),
                line => pattern.push_str(&(regex::escape(line).replace('…', ".*") + "\n")),
            }
        }
        let lines = output.lines().map(normalize).filter(|line| !line.is_empty());
        let output: String = lines.map(|line| line + "\n").collect();
        Regex::new(&(pattern + "$")).unwrap().is_match(&output)
    }
}

fn normalize(line: &str) -> String {
    static STYLE: LazyLock<Regex> = LazyLock::new(|| Regex::new("\x1b\\[[0-9;]*m").unwrap());
    static NUMBER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\d+([.,]\d+)*( ?(µs|ms|s|B|KiB|MiB)\b)?").unwrap());
    let line = STYLE.replace_all(line, "");
    NUMBER.replace_all(&line, "0").split_whitespace().collect::<Vec<_>>().join(" ")
}

fn examples(page: &str) -> Vec<Example> {
    let text = fs::read_to_string(Path::new(ROOT).join(page)).unwrap();
    let mut examples: Vec<Example> = Vec::new();
    for block in text.split("```console\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            match line.strip_prefix("$ ") {
                Some(command) => examples.push(Example { command: command.into(), shown: vec![] }),
                None => examples.last_mut().unwrap().shown.push(line.to_owned()),
            }
        }
    }
    examples
}

/// A user's shell in a fresh clone. It keeps the variables that its commands export.
struct Shell {
    home: Home,
    directory: PathBuf,
    variables: BTreeMap<OsString, OsString>,
}

impl Shell {
    fn new() -> Shell {
        // The commands have their default timings, which assume an otherwise idle machine.
        node_limit::reserve_all();
        let home = Home::new();
        let directory = home.path().join(".clone");
        fs::create_dir_all(directory.join("target/debug")).unwrap();
        for name in ["Cargo.toml", "Makefile", "ops", "src", "tests"] {
            symlink(Path::new(ROOT).join(name), directory.join(name)).unwrap();
        }
        // `make up` finds the programs of this test, and a cargo that has nothing left to do.
        let programs = Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap();
        for name in ["kvctl", "kvnode", "kvsupd"] {
            symlink(programs.join(name), directory.join("target/debug").join(name)).unwrap();
        }
        let tools = home.path().join(".tools");
        fs::create_dir(&tools).unwrap();
        let version = env!("CARGO_PKG_RUST_VERSION");
        fs::write(tools.join("cargo"), format!("#!/bin/sh\necho cargo {version}\n")).unwrap();
        fs::set_permissions(tools.join("cargo"), fs::Permissions::from_mode(0o755)).unwrap();

        let mut path = tools.into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap());
        let variables = [
            ("PATH".into(), path),
            ("HOME".into(), home.path().into()),
            ("KVRAFT_HOME".into(), home.path().into()),
        ];
        Shell { home, directory, variables: variables.into() }
    }

    fn run(&mut self, example: &Example) {
        let Example { command, shown } = example;
        let output_file = self.home.path().join(".output");
        let variables_file = self.home.path().join(".variables");
        let output = fs::File::create(&output_file).unwrap();
        let script = format!("trap 'env -0 >\"$0\"' EXIT\n{command}");
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).arg(&variables_file).current_dir(&self.directory);
        bash.env_clear().envs(&self.variables).process_group(0);
        bash.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        let mut child = bash.spawn().unwrap();

        let printed = || String::from_utf8_lossy(&fs::read(&output_file).unwrap()).into_owned();
        let is_interrupted = command.contains("Ctrl-C");
        if is_interrupted {
            wait_until(&format!("`{command}` prints something else"), || {
                example.matches(&printed())
            });
            killpg(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
        }
        let status = child.wait().unwrap();
        if is_interrupted {
            return;
        }
        let printed = printed();
        let shown = shown.join("\n");
        assert!(example.matches(&printed), "$ {command}\n{printed}\nThe page shows:\n{shown}");
        let has_right_status = match command.split_once("# exit code ") {
            Some((_, code)) => status.code() == code.parse().ok(),
            None => status.success() != shown.contains("error:"),
        };
        assert!(has_right_status, "$ {command}\n{printed}\n{status}");
        self.variables = read_variables(&variables_file);
    }
}

fn read_variables(file: &Path) -> BTreeMap<OsString, OsString> {
    let text = |bytes: &[u8]| OsString::from_vec(bytes.to_vec());
    let split = |entry: &[u8]| {
        let equals = entry.iter().position(|byte| *byte == b'=')?;
        Some((text(&entry[..equals]), text(&entry[equals + 1..])))
    };
    fs::read(file).unwrap().split(|byte| *byte == 0).filter_map(split).collect()
}

fn follow(page: &str, at_least: usize) {
    let examples = examples(page);
    assert!(examples.len() >= at_least, "{page} has {} commands", examples.len());
    let mut shell = Shell::new();
    examples.iter().for_each(|example| shell.run(example));
}

#[test]
fn other_numbers_match_but_other_words_and_lines_do_not() {
    let shown = ["node 1  took 0.5 s", "…", "id …"].map(String::from).into();
    let example = Example { command: String::new(), shown };
    assert!(example.matches("node 12 took 40ms\nid f00\n"));
    assert!(example.matches("node 2 took 1 s\n\nmore\nid f00\n"));
    assert!(!example.matches("node 1 takes 0.5 s\nid f00\n"));
    assert!(!example.matches("node 1 took 0.5 s\nid f00\nmore\n"));
    assert!(!example.matches("node 1 took 0.5 s\n"));
}

#[test]
#[ignore = "needs make and Prometheus"]
fn the_readme_is_true() {
    follow("README.md", 7);
}

#[test]
#[ignore = "needs make, etcd and etcdctl"]
fn the_tour_is_true() {
    follow("docs/tour.md", 60);
}
