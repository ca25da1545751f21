//! Backward compatibility: the interfaces and stored data of a release must work in all later
//! versions. `tests/released/README.md` describes the fixtures, and how to add those of the next
//! release.

mod command_line;
mod converted;
mod fixed_to_raft;
mod json_fields;
mod restored_items;
mod schemas;
mod stored_data;

/// Programs written against the library of 030d7f8. Only their `main` functions became tests: what
/// they import and call must stay as it is.
#[allow(deprecated)]
#[path = "../../released/library"]
mod library {
    mod a_cluster_survives_its_leader;
    mod etcd_client;
    mod native_client;
    mod three_cores;
    mod tiny_history;
}

const RELEASES: [&str; 8] =
    ["030d7f8", "808c060", "5bed07a", "504835f", "271d8ce", "dcd5daf", "73e5af1", "794f372"];

/// Reads a fixture of a release.
fn fixture(release: &str, name: &str) -> String {
    String::from_utf8(fixture_bytes(release, name)).unwrap()
}

/// Unpacks a fixture whose name ends in `.xz`.
fn fixture_bytes(release: &str, name: &str) -> Vec<u8> {
    let path = fixture_path(release, name);
    if !name.ends_with(".xz") {
        return std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    }
    let unpacked = std::process::Command::new("xz").args(["-dc", &path]).output();
    let unpacked = unpacked.expect("xz must be installed");
    assert!(unpacked.status.success(), "cannot unpack {path}");
    unpacked.stdout
}

fn fixture_path(release: &str, name: &str) -> String {
    format!("{}/tests/released/{release}/{name}", env!("CARGO_MANIFEST_DIR"))
}
