//! Generates the Cap'n Proto code of `kvraft-schema`, and checks that `schema/compiled` is current.
//!
//! `src/base/schema` links to this file and to `schema/`, so that its package contains both. The
//! output of both schema compilers is committed in `schema/compiled`, so only `make schemas` needs
//! them.

use std::error::Error;
use std::fs;

use sha2::{Digest, Sha256};

fn main() {
    println!("cargo:rerun-if-changed=schema/compiled");
    if let Err(error) = check_sources().and_then(|()| generate_capnp()) {
        eprintln!("error: cannot use schema/compiled: {error}; run `make schemas`");
        std::process::exit(1);
    }
}

fn check_sources() -> Result<(), Box<dyn Error>> {
    for line in fs::read_to_string("schema/compiled/sources.sha256")?.lines() {
        let (checksum, name) = line.split_once("  ").ok_or("sources.sha256 is malformed")?;
        let path = format!("schema/{name}");
        // Watching all of `schema/` would rebuild every crate after a change to a README there.
        println!("cargo:rerun-if-changed={path}");
        let source = fs::read(&path).map_err(|error| format!("{path}: {error}"))?;
        if hex::encode(Sha256::digest(source)) != checksum {
            return Err(format!("{path} has changed").into());
        }
    }
    Ok(())
}

/// Generates one module per Cap'n Proto file.
fn generate_capnp() -> Result<(), Box<dyn Error>> {
    let request = fs::read("schema/compiled/request.bin")?;
    let mut generator = capnpc::codegen::CodeGenerationCommand::new();
    Ok(generator.output_directory(std::env::var("OUT_DIR")?).run(&request[..])?)
}
