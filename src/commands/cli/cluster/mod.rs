//! `kvctl cluster`, for the cluster as a whole, and the commands for its nodes, members and leader.

pub mod config;
mod disk;
pub mod down;
pub mod engine_options;
pub mod events;
pub mod fork;
pub mod host_data;
pub mod kubernetes;
pub mod leader;
pub mod list;
pub mod logs;
pub mod member;
pub mod node;
pub mod options;
pub mod pending;
mod ports;
pub mod recover;
pub mod restart;
pub mod run;
pub mod settings;
pub mod standalone;
pub mod status;
pub mod surveyed;
pub mod tls;
pub mod up;
pub mod wait;

pub use status::endpoint as short_address;
pub use up::warn_about_size;
