//! Sets `KVRAFT_PROFILE`, the kind of build that the programs report, and links the quick build.

use std::env;
use std::path::Path;

fn main() {
    println!("cargo:rerun-if-changed=bin/build.rs");
    // Cargo names the built-in profile that the chosen one inherits from, so `dist` is full too.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let profile = if is_release { "full" } else { "quick" };
    println!("cargo:rustc-env=KVRAFT_PROFILE={profile}");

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
