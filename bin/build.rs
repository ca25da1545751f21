//! Sets the kind of build and the commit that the programs report, and links the quick build.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo:rerun-if-changed=bin/build.rs");
    // Cargo names the built-in profile that the chosen one inherits from, so `dist` is full too.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let profile = if is_release { "full" } else { "quick" };
    println!("cargo:rustc-env=KVRAFT_PROFILE={profile}");
    if let Some(commit) = commit_of_installation() {
        println!("cargo:rustc-env=KVRAFT_COMMIT={commit}");
    }

    // Unoptimised code has so many relocations that they take 40 % of a short command, and the
    // tests run thousands. The servers and the full build keep their random addresses.
    let is_glibc = env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|library| library == "gnu");
    let is_static =
        env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|all| all.contains("crt-static"));
    if !is_release && is_glibc && !is_static {
        println!("cargo:rustc-link-arg-bin=kvctl=-no-pie");
        // Cargo refuses this instruction in the published crate, which has no tests.
        if Path::new("tests/live/main.rs").exists() {
            println!("cargo:rustc-link-arg-tests=-no-pie");
        }
    }
}

/// Returns the commit that `cargo install --git` has checked out. In a developer's clone, `make`
/// passes the commit instead, because running this script for each commit would rebuild all tests.
fn commit_of_installation() -> Option<String> {
    // Cargo marks its own checkouts, and never changes them.
    if !Path::new(".cargo-ok").exists() || !Path::new(".git").exists() {
        return None;
    }
    let output = Command::new("git").args(["rev-parse", "--short=12", "HEAD"]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
