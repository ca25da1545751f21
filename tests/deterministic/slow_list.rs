//! `tests/slow.txt` stays in step with the tests.

use std::fs;
use std::process::Command;

/// A renamed test would otherwise return to `make test` unnoticed.
#[test]
fn every_slow_test_exists() {
    let mut grep = Command::new("grep");
    grep.args([
        "-rhE",
        "--include=*.rs",
        "--include=*.py",
        "^ *(async )?(fn|def) ",
        "src",
        "tests",
    ]);
    let functions = String::from_utf8(grep.output().unwrap().stdout).unwrap();
    let list = fs::read_to_string("tests/slow.txt").unwrap();
    for test in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let without_parameters = test.split('[').next().unwrap();
        let name = without_parameters.rsplit([':', '.']).next().unwrap();
        assert!(functions.contains(&format!(" {name}(")), "tests/slow.txt: {test} does not exist");
    }
}
