//! Versions of the outside crates that released signatures name.
//!
//! A user's program passes its own `tonic::Status` or `bytes::Bytes` to the library. After an
//! incompatible upgrade, these are other types than the library's. The test `released_api` cannot
//! notice that, because it is compiled with the workspace's versions.

use std::collections::BTreeSet;
use std::fs;

use regex::Regex;

/// Each crate with its released series: the versions that Cargo treats as compatible.
const RELEASED: &[(&str, &str)] = &[
    ("bytes", "1"),
    ("capnp", "0.27"),
    ("clap", "4"),
    ("futures", "0.3"),
    ("hdrhistogram", "7"),
    ("http", "1"),
    ("http-body-util", "0.1"),
    ("hyper", "1"),
    ("imbl", "7"),
    ("prometheus", "0.14"),
    ("prost", "0.14"),
    ("rcgen", "0.14"),
    ("rustls", "0.23"),
    ("serde", "1"),
    ("serde_json", "1"),
    ("tokio", "1"),
    ("toml", "1"),
    ("tonic", "0.14"),
    ("tracing", "0.1"),
    ("tracing-subscriber", "0.3"),
];

/// Returns the workspace's table of dependencies.
fn dependencies() -> toml::Table {
    let manifest: toml::Table = fs::read_to_string("Cargo.toml").unwrap().parse().unwrap();
    manifest["workspace"]["dependencies"].as_table().unwrap().clone()
}

/// Returns the crates whose required version is outside of the released series.
fn incompatible(dependencies: &toml::Table) -> Vec<&'static str> {
    let mut found = Vec::new();
    for &(name, series) in RELEASED {
        let entry = &dependencies[name];
        let version = entry.get("version").unwrap_or(entry).as_str().unwrap();
        if version != series && !version.starts_with(&format!("{series}.")) {
            found.push(name);
        }
    }
    found
}

#[test]
fn crates_in_released_signatures_keep_compatible_versions() {
    let upgraded = incompatible(&dependencies());
    assert!(upgraded.is_empty(), "this breaks programs that name the types of {upgraded:?}");
}

#[test]
fn only_an_incompatible_upgrade_is_refused() {
    for (name, version, is_refused) in [
        ("tonic", "0.14.99", false),
        ("tonic", "0.15", true),
        ("tracing", "0.10", true),
        ("bytes", "1.99", false),
        ("bytes", "2", true),
        ("bytes", ">=1", true),
    ] {
        let mut upgraded = dependencies();
        upgraded[name] = version.into();
        assert_eq!(incompatible(&upgraded).contains(&name), is_refused, "{name} {version}");
    }
}

#[test]
fn every_crate_in_a_released_signature_is_listed() {
    let path = Regex::new(r"(?-u)\w+(::\w+)+").unwrap();
    let mut named = BTreeSet::new();
    for release in fs::read_dir("tests/released").unwrap() {
        let Ok(api) = fs::read_to_string(release.unwrap().path().join("api.rs")) else { continue };
        let roots = path.find_iter(&api).filter_map(|found| found.as_str().split("::").next());
        named.extend(roots.map(str::to_owned));
    }
    // A path may also begin with a type parameter.
    named.retain(|name| name.starts_with(char::is_lowercase));
    named.retain(|name| name != "std" && !name.starts_with("kvraft"));
    assert_eq!(named, RELEASED.iter().map(|(name, _)| name.replace('-', "_")).collect());
}
