//! One replica as a deterministic value, shared by real nodes and the simulator.
//!
//! [`replica`] combines a consensus core with the log ([`storage`]) and the state machine ([`kv`]).
//! [`link`] models the network between replicas, [`chaos`] the faults that operators inject, and
//! [`record`] records a core's inputs for replay.
//!
//! Only [`config`] and the real disk ([`storage::FileDisk`]) use the operating system.

pub mod chaos;
pub mod codec;
pub mod config;
mod deprecated;
pub mod hosts;
pub mod kv;
pub mod link;
pub mod quota;
pub mod record;
pub mod replica;
pub mod retention;
pub mod storage;
pub mod transport;
