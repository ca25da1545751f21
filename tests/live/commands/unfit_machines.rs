//! `make up` and `make test` on machines that cannot build kvraft.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use crate::support::kvctl_home::decode_output;

struct Machine {
    system: &'static str,
    rust: &'static str,
    has_symbolic_links: bool,
}

/// As text, this version of Rust sorts before the oldest one that works.
const FIT: Machine = Machine { system: "Linux", rust: "1.1000.0", has_symbolic_links: true };

/// Checks that both scripts fail with `message`. A cargo that is asked to build fails too.
fn assert_stops_with(machine: Machine, message: &str) {
    let directory = tempfile::tempdir().unwrap();
    let checkout = directory.path();
    for name in ["Cargo.toml", "ops"] {
        symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join(name), checkout.join(name)).unwrap();
    }
    let link = checkout.join("src/base/schema/schema");
    fs::create_dir_all(link.parent().unwrap()).unwrap();
    match machine.has_symbolic_links {
        true => symlink(checkout, link).unwrap(),
        false => fs::write(link, "../../../schema").unwrap(),
    }
    let Machine { system, rust, .. } = machine;
    let cargo = format!("[ $1 = --version ] && echo cargo {rust} || ! echo compiling >&2");
    for (name, script) in [("uname", format!("echo {system}")), ("cargo", cargo)] {
        fs::write(checkout.join(name), format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(checkout.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let path = format!("{}:{}", checkout.display(), std::env::var("PATH").unwrap());
    for script in ["ops/make/run/up.sh", "ops/make/test/test.sh"] {
        let mut bash = Command::new("bash");
        bash.arg(script).current_dir(checkout).env_clear().env("PATH", &path);
        let ended = decode_output(bash.output().unwrap());
        assert!(ended.code == 1 && ended.err.contains(message), "{script}: {}", ended.err);
    }
}

#[test]
fn a_fit_machine_begins_to_compile() {
    assert_stops_with(FIT, "compiling");
}

#[test]
fn a_mac_is_sent_to_a_virtual_machine() {
    assert_stops_with(Machine { system: "Darwin", ..FIT }, "next: use a Linux virtual machine");
}

#[test]
fn an_old_rust_is_sent_to_rustup() {
    assert_stops_with(Machine { rust: "1.63.0", ..FIT }, "Rust 1.63.0\nnext: run `rustup update");
}

#[test]
fn a_checkout_without_links_is_cloned_again() {
    assert_stops_with(Machine { has_symbolic_links: false, ..FIT }, "core.symlinks=true");
}
