//! Sets `KVRAFT_PROFILE`, the kind of build that the programs report.

use std::env;
use std::path::PathBuf;

fn main() {
    println!("cargo:rerun-if-changed=bin/build.rs");
    // Cargo tells a build script only which built-in profile the chosen one inherits from. The name
    // of the chosen one is in the path `PROFILE/build/PACKAGE/out`.
    let output = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let profile = if output.ancestors().nth(3).is_some_and(|it| it.ends_with("dist")) {
        "dist"
    } else if env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        "full"
    } else {
        "quick"
    };
    println!("cargo:rustc-env=KVRAFT_PROFILE={profile}");
}
