//! Code generated from the files under `schema/` by `make schemas` and the top-level `build.rs`.

#![allow(clippy::all, clippy::pedantic, rustdoc::all, missing_docs, unused_qualifications)]
#![allow(clippy::unimplemented, reason = "the generator writes it")]

mod error;

pub use error::CodecError;

capnp::generated_code!(pub mod log_capnp);
capnp::generated_code!(pub mod kv_capnp);
capnp::generated_code!(pub mod peer_capnp);
capnp::generated_code!(pub mod client_capnp);
capnp::generated_code!(pub mod control_capnp);

/// Messages of etcd's API and of gRPC's health and reflection services.
pub mod pb {
    include!("schema/compiled/etcd.rs");
}

/// Encoded `FileDescriptorSet` of [`pb`], for the JSON gateway and for reflection.
pub static DESCRIPTORS: &[u8] = include_bytes!("schema/compiled/etcd.descriptors");
