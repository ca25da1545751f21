//! Generates the code of `kvraft-schema` from the files under `schema/`.
//!
//! `src/schema` links to this file and to that directory, so that its package contains both.
//! Crates compile the protobuf files. The Cap'n Proto files also need the `capnp` tool.

use std::path::PathBuf;
use std::process::Command;

const SCHEMAS: [&str; 5] = ["log", "kv", "peer", "client", "control"];

fn main() {
    println!("cargo:rerun-if-changed=schema");
    if Command::new("capnp").arg("--version").output().is_err() {
        fail("the `capnp` tool is missing: apt-get install capnproto");
    }
    let mut command = capnpc::CompilerCommand::new();
    command.src_prefix("schema");
    for schema in SCHEMAS {
        command.file(format!("schema/{schema}.capnp"));
    }
    if let Err(error) = command.run() {
        fail(&format!("the schemas under schema/ do not compile: {error}"));
    }
    if let Err(error) = etcd() {
        fail(&format!("the schemas under schema/etcd do not compile: {error}"));
    }
}

/// Generates one module per protobuf package, and the descriptors for the gateway and reflection.
/// Byte fields are `Bytes`, so that keys and values share the buffer that they arrived in.
fn etcd() -> Result<(), Box<dyn std::error::Error>> {
    const FILES: [&str; 8] = [
        "kv.proto",
        "auth.proto",
        "rpc.proto",
        "lock.proto",
        "election.proto",
        "health.proto",
        "reflection_v1.proto",
        "reflection_v1alpha.proto",
    ];
    let files = protox::compile(FILES, ["schema/etcd", "schema/grpc"])?;
    let mut bare = files.clone();
    bare.file.iter_mut().for_each(|file| file.source_code_info = None);
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("etcd.descriptors"), prost::Message::encode_to_vec(&bare))?;
    prost_build::Config::new().bytes(["."]).include_file("etcd.rs").compile_fds(files)?;
    Ok(())
}

fn fail(message: &str) -> ! {
    eprintln!("error: {message}");
    std::process::exit(1);
}
