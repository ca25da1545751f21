//! Runs the `console` blocks of the README and the tour as they are written.
//!
//! A page differs from a script in what a reader needs. It shows both outputs together, and an
//! error implies a failure. It also shows the numbers of one run, with its leaders, ports and
//! times. So every number except 0 counts as `[n]`, and the units of times and sizes may differ.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::LazyLock;

use libtest_mimic::Trial;
use regex::{Captures, Regex};

use crate::script::Step;
use crate::shell::Shell;
use crate::support::programs::KVCTL;
use crate::support::{Home, node_limit};
use crate::{ROOT, run, trial};

static STYLE: LazyLock<Regex> = LazyLock::new(|| Regex::new("\x1b\\[[0-9;]*m").unwrap());
static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\d+([.,]\d+)*").unwrap());
static MEASUREMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\d+([.,]\d+)* ?(µs|ms|s|B|KiB|MiB)\b").unwrap());

/// The pages need make, Prometheus, etcd and etcdctl.
pub fn trials() -> Vec<Trial> {
    let readme = trial("manual::the_readme_is_true", || follow("README.md", 7));
    let tour = trial("manual::the_tour_is_true", || follow("docs/tour.md", 60));
    [readme, tour].map(|it| it.with_ignored_flag(true)).into()
}

fn normalize(text: &str) -> String {
    MEASUREMENT.replace_all(&STYLE.replace_all(text, ""), "1").replace('\t', " ")
}

fn as_pattern(line: &str) -> String {
    let generalize = |number: &Captures| if &number[0] == "0" { "0" } else { "[n]" };
    NUMBER.replace_all(&normalize(line), generalize).into_owned()
}

fn steps(text: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while lines.any(|(_, line)| line == "```console") {
        for (number, line) in lines.by_ref().take_while(|(_, line)| *line != "```") {
            if let Some(command) = line.strip_prefix("$ ") {
                steps.push(step(command, number));
            } else if !line.trim().is_empty() {
                let step = steps.last_mut().unwrap();
                step.out.get_or_insert_default().push(as_pattern(line));
                if line.contains("error:") && step.exit_code == 0 {
                    step.command.insert_str(0, "! ");
                }
            }
        }
    }
    steps
}

fn step(command: &str, line: usize) -> Step {
    Step {
        command: format!("{{ {command}\n}} 2>&1"),
        out: Some(Vec::new()),
        shown_lines: line..line,
        exit_code: command.split_once("# exit code ").map_or(0, |(_, code)| code.parse().unwrap()),
        is_interrupted: command.contains("Ctrl-C"),
        ..Step::default()
    }
}

/// Starts a user's shell in a fresh clone, where `make up` finds the programs of this test.
fn shell_in_clone(home: &Home) -> Shell {
    let clone = home.path().join(".clone");
    fs::create_dir_all(clone.join("target/debug")).unwrap();
    for name in ["Cargo.toml", "Makefile", "ops", "src", "tests"] {
        symlink(Path::new(ROOT).join(name), clone.join(name)).unwrap();
    }
    for name in ["kvctl", "kvnode", "kvsupd"] {
        let program = Path::new(KVCTL).with_file_name(name);
        symlink(program, clone.join("target/debug").join(name)).unwrap();
    }
    home.add_tool("cargo", concat!("echo cargo ", env!("CARGO_PKG_RUST_VERSION")));
    // The page itself must put kvctl on the path.
    let path = format!("{}:{}", home.file(".tools"), std::env::var("PATH").unwrap());
    let user = home.in_directory(clone).with_variable("HOME", home.path());
    let mut shell = Shell::start(home, &user.with_variable("PATH", path));
    shell.send("set +o allexport +o pipefail");
    shell.send("unset $(compgen -e | grep -vxE 'PATH|PWD|HOME|KVRAFT_HOME')");
    shell
}

fn follow(page: &str, at_least: usize) -> Result<(), String> {
    let page = Path::new(ROOT).join(page);
    let steps = steps(&fs::read_to_string(&page).unwrap());
    assert!(steps.len() >= at_least, "the page has {} commands", steps.len());
    // The commands have their default timings, which assume an otherwise idle machine.
    node_limit::reserve(usize::MAX);
    let home = Home::new();
    let mut shell = shell_in_clone(&home);
    let result = steps.iter().try_for_each(|step| run::run_step(&mut shell, step, normalize));
    result.or_else(|mismatch| run::report(&page, &[*mismatch]))
}
