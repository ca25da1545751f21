//! Runs the `console` blocks of the README and the tour as they are written.
//!
//! A page differs from a script in what a reader needs. It shows both outputs together, and an
//! error implies a failure. It also shows real numbers instead of `[n]`. So times, sizes and ports
//! match any others, and so do all numbers of a block that is marked `console numbers-vary`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::LazyLock;

use libtest_mimic::Trial;
use regex::Regex;

use crate::script::Step;
use crate::shell::Shell;
use crate::support::programs::KVCTL;
use crate::support::{Home, node_limit};
use crate::{ROOT, run, trial};

static STYLE: LazyLock<Regex> = LazyLock::new(|| Regex::new("\x1b\\[[0-9;]*m").unwrap());
static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\d+([.,]\d+)*").unwrap());
static MEASUREMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\d+([.,]\d+)* ?(µs|ms|s|B|KiB|MiB)\b|127\.0\.0\.1:\d+").unwrap());

struct Example {
    step: Step,
    do_numbers_vary: bool,
}

/// The pages need make, Prometheus, etcd and etcdctl.
pub fn trials() -> Vec<Trial> {
    let readme = trial("manual::the_readme_is_true", || follow("README.md", 7));
    let tour = trial("manual::the_tour_is_true", || follow("docs/tour.md", 60));
    [readme, tour].map(|it| it.with_ignored_flag(true)).into()
}

fn normalize(text: &str, do_numbers_vary: bool) -> String {
    let text = STYLE.replace_all(text, "").replace('\t', " ");
    let text = MEASUREMENT.replace_all(&text, "0");
    if do_numbers_vary { NUMBER.replace_all(&text, "0").into_owned() } else { text.into_owned() }
}

fn examples(text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while let Some(mark) = lines.find_map(|(_, line)| line.strip_prefix("```console")) {
        let do_numbers_vary = mark == " numbers-vary";
        for (number, line) in lines.by_ref().take_while(|(_, line)| *line != "```") {
            if let Some(command) = line.strip_prefix("$ ") {
                examples.push(Example { step: step(command, number), do_numbers_vary });
            } else if !line.trim().is_empty() {
                let step = &mut examples.last_mut().unwrap().step;
                step.out.as_mut().unwrap().push(normalize(line, do_numbers_vary));
                if line.contains("error:") && step.exit_code == 0 {
                    step.command.insert_str(0, "! ");
                }
            }
        }
    }
    examples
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
    let examples = examples(&fs::read_to_string(&page).unwrap());
    assert!(examples.len() >= at_least, "the page has {} commands", examples.len());
    // The commands have their default timings, which assume an otherwise idle machine.
    node_limit::reserve_all();
    let home = Home::with_default_timings();
    let mut shell = shell_in_clone(&home);
    let mut mismatches = Vec::new();
    for Example { step, do_numbers_vary } in examples {
        let result = run::run_step(&mut shell, &step, |text| normalize(text, do_numbers_vary));
        mismatches.extend(result.err().map(|it| *it));
    }
    run::report(&page, &mismatches)
}
