//! The relay against the node behind it. A client must see the same on either way, and an injected
//! error must be the one that a real etcd gives in the real situation.

mod client;
mod errors;
mod responses;
mod stop;
mod tokens;
