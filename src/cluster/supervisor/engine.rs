//! The part of [`kvraft_engine`] that every crate may use: what an engine supports.
//!
//! The rest tells the engines apart, so only the crates that depend on that one can name it.

pub use kvraft_engine::{Engine, EngineSettings, Feature, Unsupported, of, of_status};

pub(crate) use kvraft_engine::{Driver, RefusedChange, driver_of, node_processes};
