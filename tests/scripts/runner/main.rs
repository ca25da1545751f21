//! Runs the scripts in `tests/scripts`, and the examples of the manual. Each pair of a script and a
//! kind of cluster is a test. `tests/scripts/README.md` describes the format.

#[allow(dead_code, unused_imports, reason = "the scripts use only a part of it")]
#[path = "../../support/mod.rs"]
mod support;

mod helpers;
mod manual;
mod pattern;
mod run;
mod script;
mod self_test;
mod shell;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use clap::{ArgAction, CommandFactory, FromArgMatches};
use libtest_mimic::{Arguments, Trial};

use script::Script;
use support::Kind;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn main() -> ExitCode {
    if let Some(code) = helpers::run_if_called() {
        return code;
    }
    let directory = Path::new(ROOT).join("tests/scripts");
    let mut trials = [self_test::trials(), manual::trials()].into_iter().flatten().collect();
    add_trials(&mut trials, &directory, "scripts");
    run_selected(trials)
}

/// Adds what Rust's own harness has and the library lacks: several filters, and a variable for the
/// number of threads.
fn run_selected(mut trials: Vec<Trial>) -> ExitCode {
    let matches = Arguments::command()
        .mut_arg("filter", |filter| filter.action(ArgAction::Append))
        .mut_arg("test_threads", |threads| threads.env("RUST_TEST_THREADS"))
        .get_matches();
    let arguments = Arguments { filter: None, ..Arguments::from_arg_matches(&matches).unwrap() };
    if let Some(filters) = matches.get_many::<String>("filter") {
        let selects = |filter: &str, name: &str| {
            if arguments.exact { name == filter } else { name.contains(filter) }
        };
        trials.retain(|trial| filters.clone().any(|filter| selects(filter, trial.name())));
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn add_trials(trials: &mut Vec<Trial>, directory: &Path, prefix: &str) {
    let mut paths = Vec::from_iter(fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()));
    paths.sort();
    for path in paths {
        let name = format!("{prefix}::{}", path.file_stem().unwrap().display());
        if path.is_dir() {
            add_trials(trials, &path, &name);
        } else if path.extension().is_some_and(|it| it == "txt") {
            trials.extend(trials_of_script(path, &name));
        }
    }
}

fn trials_of_script(path: PathBuf, name: &str) -> Vec<Trial> {
    let script = match Script::parse(&fs::read_to_string(&path).unwrap()) {
        Ok(script) => script,
        Err(error) => {
            return vec![trial(name, move || Err(format!("{}: {error}", path.display())))];
        }
    };
    let on_kind = |(position, kind): (usize, Option<Kind>)| {
        let name = kind.map_or(name.to_owned(), |kind| format!("{name}::{}", kind.name()));
        let is_first = position == 0;
        let is_ignored = script.setup.is_ignored || !is_first || kind.is_some_and(Kind::is_etcd);
        let script = script.clone();
        let path = path.clone();
        let test = move || {
            let mismatches = run::on_cluster(&script, kind);
            // The other kinds would overwrite the file with their own output.
            if is_first && std::env::var_os("UPDATE_GOLDENFILES").is_some() {
                return run::update(&path, mismatches);
            }
            run::report(&path, &mismatches)
        };
        trial(&name, test).with_ignored_flag(is_ignored)
    };
    script.setup.kinds.iter().copied().enumerate().map(on_kind).collect()
}

/// Gives a test a named thread, as Rust's own harness does. The fixture ties its resources to it.
fn trial(name: &str, test: impl FnOnce() -> Result<(), String> + Send + 'static) -> Trial {
    let builder = thread::Builder::new().name(name.to_owned());
    Trial::test(name, || Ok(builder.spawn(test)?.join().map_err(|_| "the test has panicked")??))
}
