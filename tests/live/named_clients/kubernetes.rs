//! `--kubernetes` without a working API server. `make controllers` tests it with a real one.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::support::{CommandOutput, Home, decode_output};

/// Runs kvctl where the only programs are in the home directory.
fn run(home: &Home, arguments: &str) -> CommandOutput {
    let mut command = home.command(&Vec::from_iter(arguments.split(' ')));
    command.env("PATH", home.path()).env_remove("KUBEBUILDER_ASSETS");
    decode_output(command.output().unwrap())
}

#[test]
fn a_missing_server_is_explained() {
    for command in ["chaos test", "cluster run"] {
        let output = run(&Home::new(), &format!("{command} --kubernetes -- /bin/true"));
        assert_eq!(output.code, 1);
        assert!(output.err.contains("conda-forge kubernetes-server"), "{}", output.err);
    }
}

#[test]
fn a_server_that_exits_has_tested_nothing() {
    let home = Home::new();
    let program = home.path().join("kube-apiserver");
    fs::write(&program, "#!/bin/sh\necho 'unknown flag' >&2\nexit 3\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let why = "the API server ended with exit code 3, so nothing was tested";

    let output = run(&home, "cluster run -n 1 --kubernetes -- /bin/true");
    assert_eq!(output.code, 5);
    assert!(output.err.contains(why) && output.err.contains("unknown flag"), "{}", output.err);

    let output = run(&home, "chaos test -n 1 --kubernetes -o json -- /bin/true");
    let result: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!((output.code, result["verdict"].as_str()), (5, Some("not-tested")));
    assert!(result["summary"].as_str().unwrap().contains(why), "{result}");
    let report = fs::read_to_string(result["report"].as_str().unwrap()).unwrap();
    assert!(report.contains("unknown flag"));
}
