//! The build and its scripts on machines that differ from ours.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::support::programs::write_executable;
use crate::support::{CommandOutput, decode_output};

struct Machine {
    system: &'static str,
    rust: &'static str,
    has_symbolic_links: bool,
}

/// As text, this version of Rust sorts before the oldest one that works.
const FIT: Machine = Machine { system: "Linux", rust: "1.1000.0", has_symbolic_links: true };

/// Checks that both scripts fail with `message`. A cargo that is asked to build fails too.
fn assert_stops_with(machine: Machine, message: &str) {
    let directory = crate::support::plain_directory();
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
        write_executable(&checkout.join(name), &format!("#!/bin/sh\n{script}\n"));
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

/// Stand-ins for the tools of a system that is not Debian, and has no package lists yet. Each
/// package holds one program of its own name.
const PACKAGE_TOOLS: &str = r#"
    apt-cache() { :; }
    apt-get() {
        case $* in
        *indextargets*) ;;
        *Dir::State::Lists=*update) ;;
        *Dir::State::Lists=*download*) touch "${*: -1}.deb" ;;
        *) return 100 ;;
        esac
    }
    dpkg-deb() {
        install -D /bin/true "usr/bin/$(basename "$2" .deb)"
        mkdir usr/sbin
        echo 'DEF_MIRROR="file:///debian"' >usr/sbin/debootstrap
    }
    # Only these programs are installed.
    mkdir "$target/bin"
    ln -s $(type -P basename cat grep install mkdir mv rm sed touch) "$target/bin"
    PATH=$target/bin
"#;

fn run_with_stand_ins(script: &str) -> CommandOutput {
    let target = crate::support::plain_directory();
    let mut bash = Command::new("bash");
    bash.args(["-c", &format!(". ops/make/common.sh\n{PACKAGE_TOOLS}\n{script}")]).env_clear();
    bash.env("PATH", std::env::var_os("PATH").unwrap()).env("CARGO_TARGET_DIR", target.path());
    decode_output(bash.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap())
}

#[test]
fn promtool_may_be_a_package_of_its_own() {
    let ended = run_with_stand_ins("need_promtool; $PROMETHEUS; echo $PROMTOOL");
    assert!(ended.out.ends_with("/promtool/usr/bin/promtool\n"), "{}", ended.err);
}

#[test]
fn another_system_gets_debians_packages_from_a_mirror_of_debian() {
    let ended = run_with_stand_ins("need_from trixie A a usr/bin/a; cat $target/apt/trixie.list");
    assert!(ended.out.ends_with(" file:///debian trixie main\n"), "{}", ended.err);
    let failed = run_with_stand_ins("need_from trixie ETCD a usr/bin/etcd");
    assert!(failed.err.contains("next: set ETCD to"), "{}", failed.err);
}

#[test]
fn no_script_ends_without_a_message() {
    let ended = run_with_stand_ins("find_it() { path=$(command -v missing); }; find_it");
    assert!(ended.code == 1 && ended.err.contains("stopped at line"), "{}", ended.err);
}

#[test]
fn a_plain_cargo_test_covers_every_crate_of_the_product() {
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(["metadata", "--no-deps", "--format-version=1"]).output().unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let defaults = metadata["workspace_default_members"].as_array().unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let omitted = packages.filter(|it| !defaults.contains(&it["id"]));
    let mut omitted = Vec::from_iter(omitted.map(|it| it["name"].as_str().unwrap()));
    omitted.sort();
    assert_eq!(omitted, ["kvraft-bench", "kvraft-fuzz", "kvraft-kvnode", "kvraft-protogen"]);
}
