//! Diagnostics for invalid scenarios, and checks of the shipped ones.

use std::path::{Path, PathBuf};

use kvraft_chaos::scenario::{Source, read};

fn files(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = std::fs::read_dir(&folder).unwrap_or_else(|e| panic!("{folder:?}: {e}"));
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        paths.filter(|path| path.extension() == Some("toml".as_ref())).collect();
    files.sort();
    files
}

fn name(path: &Path) -> String {
    path.file_name().unwrap().to_string_lossy().into_owned()
}

/// Returns all diagnostics for a file.
fn lint(path: &Path) -> String {
    let name = name(path);
    let text = std::fs::read_to_string(path).unwrap();
    let source = Source { name: &name, text: &text };
    match read(source) {
        Ok(_) => String::new(),
        Err(diagnostics) => {
            diagnostics.iter().map(|it| source.show(it)).collect::<Vec<_>>().join("\n")
        }
    }
}

/// To update the expected output:
/// `UPDATE_GOLDENFILES=1 cargo test --test live commands::scenario_lint`.
#[test]
fn each_invalid_file_gets_the_expected_diagnostics() {
    let files = files("tests/golden/lint");
    assert!(files.len() > 10, "{files:?}");
    for path in files {
        let actual = lint(&path);
        let golden = path.with_extension("txt");
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            std::fs::write(&golden, &actual).unwrap();
        }
        assert!(!actual.is_empty(), "{}: nothing is wrong", name(&path));
        let expected = std::fs::read_to_string(&golden).unwrap_or_default();
        assert_eq!(actual, expected, "{}", name(&path));
    }
}

#[test]
fn a_step_takes_the_forms_of_netem() {
    let step = |action: &str| {
        let head = "name = 'a'\nteaches = 'Nothing.'\nnodes = 3\nlasts = '5s'";
        let text = format!("{head}\n[[step]]\ndo = '{action}'\nfor = '1s'\n");
        let scenario = read(Source { name: "a.toml", text: &text });
        scenario.map(|it| it.steps[0].action.clone()).unwrap()
    };
    assert_eq!(step("delay 9ms 2ms --links 1-2"), step("delay 9ms --jitter 2ms --links 1-2"));
    assert_eq!(step("duplicate 5% rate 1mbit"), step("rate 125kB dup 5%"));
    assert_ne!(step("duplicate 5% rate 1mbit"), step("dup 5%"));
}

#[test]
fn shipped_scenarios_are_valid_and_documented() {
    let files = files("ops/scenarios");
    assert!(files.len() >= 15, "{}", files.len());
    let table =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/README.md"));
    let table = table.unwrap();
    for path in files {
        assert_eq!(lint(&path), "");
        let name = name(&path);
        let text = std::fs::read_to_string(&path).unwrap();
        let scenario = read(Source { name: &name, text: &text }).unwrap();
        assert_eq!(format!("{}.toml", scenario.name), name, "it is named like its file");
        assert!(scenario.teaches.len() > 80 && scenario.teaches.ends_with('.'), "{name}");
        assert!(
            table.contains(&format!("[{0}]({0}.toml)", scenario.name)),
            "{name}: no line of it"
        );
    }
}
