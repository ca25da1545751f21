//! Runs the `console` blocks of the README and of each page in `docs`, as they are written.
//!
//! A page differs from a script in what a reader needs. It shows both outputs together, and an
//! error implies a failure. It also shows the numbers of one run, with its leaders, ports and
//! times. So every number except 0 counts as `[n]`, and the units of times and sizes may differ.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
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

/// Ends the group around a command, and merges its two outputs.
const COMMAND_END: &str = "\n} 2>&1";

/// Pages for a user who has not installed kvraft yet. They must put kvctl on the path themselves.
const FIRST_PAGES: [&str; 2] = ["README", "tour"];

/// The blocks of the latest release's manual, with the upgrade steps of the changelog.
const RELEASED_PAGES: &str = "tests/released/794f372/manual";

/// Returns a test for each page with a transcript. They need make, Prometheus, etcd and etcdctl.
pub fn trials() -> Vec<Trial> {
    let mut current = pages_in("docs");
    current.push(Path::new(ROOT).join("README.md"));
    let current_blocks = Vec::from_iter(current.iter().map(|page| blocks(page)));
    // A page that has not changed since the release needs no second run.
    let mut released = pages_in(RELEASED_PAGES);
    released.retain(|page| !current_blocks.contains(&blocks(page)));
    let test_of = |page: PathBuf, claim: &str| {
        let steps = steps(&fs::read_to_string(&page).unwrap());
        let name = format!("manual::{}_{claim}", name_of(&page).to_lowercase().replace('-', "_"));
        (!steps.is_empty()).then(|| trial(&name, move || follow(&page, &steps)))
    };
    let current = current.into_iter().filter_map(|page| test_of(page, "is_true"));
    let released = released.into_iter().filter_map(|page| test_of(page, "of_the_release_is_true"));
    current.chain(released).map(|trial| trial.with_ignored_flag(true)).collect()
}

fn pages_in(directory: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(Path::new(ROOT).join(directory)).unwrap();
    let mut pages = Vec::from_iter(files.map(|file| file.unwrap().path()));
    pages.retain(|page| page.extension() == Some("md".as_ref()));
    pages.sort();
    pages
}

fn blocks(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap();
    let blocks = text.split("```console\n").skip(1);
    blocks.map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

fn name_of(page: &Path) -> &str {
    page.file_stem().unwrap().to_str().unwrap()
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
            } else if let Some(more) = line.strip_prefix("> ").or((line == ">").then_some("")) {
                let command = &mut steps.last_mut().unwrap().command;
                command.insert_str(command.len() - COMMAND_END.len(), &format!("\n{more}"));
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
        command: format!("{{ {command}{COMMAND_END}"),
        out: Some(Vec::new()),
        shown_lines: line..line,
        exit_code: command.split_once("# exit code ").map_or(0, |(_, code)| code.parse().unwrap()),
        is_interrupted: command.contains("Ctrl-C"),
        ..Step::default()
    }
}

/// Starts a user's shell in a fresh clone, where `make up` finds the programs of this test.
fn shell_in_clone(home: &Home, is_installed: bool) -> Shell {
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
    let mut path = format!("{}:{}", home.file(".tools"), std::env::var("PATH").unwrap());
    if is_installed {
        path = format!("{}:{path}", clone.join("target/debug").display());
    }
    let user = home.in_directory(clone).with_variable("HOME", home.path());
    let mut shell = Shell::start(home, &user.with_variable("PATH", path));
    shell.send("set +o allexport +o pipefail");
    shell.send("unset $(compgen -e | grep -vxE 'PATH|PWD|HOME|KVRAFT_HOME')");
    shell
}

fn follow(page: &Path, steps: &[Step]) -> Result<(), String> {
    // The commands have their default timings, which assume an otherwise idle machine.
    node_limit::reserve(usize::MAX);
    let home = Home::new();
    let mut shell = shell_in_clone(&home, !FIRST_PAGES.contains(&name_of(page)));
    let result = steps.iter().try_for_each(|step| run::run_step(&mut shell, step, normalize));
    result.or_else(|mismatch| run::report(page, &[*mismatch]))
}
