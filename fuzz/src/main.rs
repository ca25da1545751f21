//! libFuzzer program for all targets. `FUZZ_TARGET` selects one; see `ops/make/test/fuzz.sh`.

#![no_main]

#[path = "../../tests/consensus/spec/disk.rs"]
mod core_disk;
#[path = "../../tests/deterministic/fuzz/targets/mod.rs"]
mod targets;

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;

/// Returns the selected target. Panics without a valid name, and lists the valid ones.
fn target() -> &'static targets::Target {
    static TARGET: OnceLock<&targets::Target> = OnceLock::new();
    TARGET.get_or_init(|| {
        let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
        let names: Vec<_> = targets::ALL.iter().map(|target| target.name).collect();
        let found = targets::ALL.iter().find(|target| target.name == name);
        found.unwrap_or_else(|| panic!("FUZZ_TARGET must be one of {}", names.join(", ")))
    })
}

/// Writes the target's well-formed samples to files, from which the fuzzer begins.
fn write_samples(directory: &str) {
    for (number, sample) in (target().samples)().iter().enumerate() {
        let file = std::path::Path::new(directory).join(format!("sample-{number}"));
        std::fs::write(file, sample).unwrap_or_else(|error| panic!("{directory}: {error}"));
    }
}

fuzz_target!(
    init: {
        if let Ok(directory) = std::env::var("FUZZ_SAMPLES") {
            write_samples(&directory);
            std::process::exit(0);
        }
        if target().name == "lesson" {
            // libFuzzer's hook would abort at the failed assertions that a lesson catches.
            std::panic::set_hook(Box::new(|_| {}));
        }
    },
    |data: &[u8]| (target().run)(data)
);
