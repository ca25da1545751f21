//! Sets `KVRAFT_PROFILE`, the kind of build that the programs report.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=bin/build.rs");
    // Cargo names the built-in profile that the chosen one inherits from, so `dist` is full too.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let profile = if is_release { "full" } else { "quick" };
    println!("cargo:rustc-env=KVRAFT_PROFILE={profile}");
}
