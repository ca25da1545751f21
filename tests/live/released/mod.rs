//! Backward compatibility: the interfaces of the latest release and the stored data of every
//! release must work. `tests/released/README.md` describes the fixtures, and how to add a release.

mod command_line;
mod examples;
mod json_fields;
mod monitoring;
mod schemas;
mod stored_data;

/// The release whose interfaces are recorded.
const LATEST_RELEASE: &str = "794f372";

/// The releases whose stored data must open.
const RELEASES: [&str; 8] =
    ["030d7f8", "808c060", "5bed07a", "504835f", "271d8ce", "dcd5daf", "73e5af1", LATEST_RELEASE];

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
