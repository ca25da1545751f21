//! Computes `KVRAFT_CORE`, a digest of the source of a consensus core and of the crates below it.
//!
//! Only the core that made a recording can replay it. A version number cannot identify the core,
//! because every build of a branch has the same one.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use xxhash_rust::xxh3::xxh3_64;

fn main() -> io::Result<()> {
    let mut files = Vec::new();
    collect_sources(Path::new("."), &mut files)?;
    files.sort();
    let below = ["DEP_KVRAFT_TYPES_DIGEST", "DEP_KVRAFT_CORE_API_DIGEST"];
    let mut digests = below.map(|name| env::var(name).unwrap_or_default()).concat().into_bytes();
    for file in files {
        // A new module needs a `mod` line in one of these files, so it triggers a run too.
        println!("cargo:rerun-if-changed={}", file.display());
        digests.extend(xxh3_64(file.as_os_str().as_encoded_bytes()).to_le_bytes());
        digests.extend(xxh3_64(&fs::read(&file)?).to_le_bytes());
    }
    let digest = xxh3_64(&digests);
    println!("cargo:rustc-env=KVRAFT_CORE={digest:016x}");
    println!("cargo:digest={digest:016x}");
    Ok(())
}

fn collect_sources(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in directory.read_dir()? {
        let path = entry?.path();
        let is_source = !["examples", "target", "tests"].iter().any(|name| path.ends_with(name));
        if path.is_dir() && is_source {
            collect_sources(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(())
}
