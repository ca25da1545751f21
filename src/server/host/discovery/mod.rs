//! The way to other nodes: connections to a peer, and the questions that hosts ask each other.

pub mod contacts;
pub mod description;
pub mod peer_connector;
pub mod peer_list;
pub mod survey;

pub use contacts::ask_other_hosts;
pub use peer_list::PeerSource;
