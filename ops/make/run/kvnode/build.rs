//! Sets `KVRAFT_PROFILE`, the kind of build that the program reports.

fn main() {
    println!("cargo:rustc-env=KVRAFT_PROFILE=quick");
}
