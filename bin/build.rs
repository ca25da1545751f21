//! Sets `KVRAFT_PROFILE`, the kind of build that the programs report.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=bin/build.rs");
    // Cargo tells a build script only which built-in profile the chosen one inherits from.
    let profile = if env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        "full"
    } else if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() {
        "debug"
    } else {
        "quick"
    };
    println!("cargo:rustc-env=KVRAFT_PROFILE={profile}");
}
