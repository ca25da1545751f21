//! Writes one module per protobuf package to `schema/compiled`, and the descriptors for the gateway
//! and for reflection. `make schemas` runs it.

use std::error::Error;
use std::fs;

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

fn main() -> Result<(), Box<dyn Error>> {
    let files = protox::compile(FILES, ["schema/etcd", "schema/grpc"])?;
    let mut bare = files.clone();
    bare.file.iter_mut().for_each(|file| file.source_code_info = None);
    fs::write("schema/compiled/etcd.descriptors", prost::Message::encode_to_vec(&bare))?;
    prost_build::Config::new()
        // With `Bytes`, keys and values share the buffer that they arrived in.
        .bytes(["."])
        .out_dir("schema/compiled")
        .include_file("etcd.rs")
        .compile_fds(files)?;
    Ok(())
}
