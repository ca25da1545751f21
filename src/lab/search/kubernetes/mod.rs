//! Controllers of Kubernetes as the program under test.
//!
//! A controller reads objects from a cache, which a watch fills. The API server in turn serves
//! that watch from its own watch of the store. So a fault of the server's watch of one [`resource`]
//! makes every cache of that resource stale, whatever language the controller is written in.
//!
//! The store sees only the API server. The server's audit log, which is part of the [`record`],
//! tells which program has watched a resource or made a write.

pub mod record;
pub mod resource;

#[cfg(test)]
mod tests;
