//! What a program needs of the machine on which it runs. Nodes, the supervisor and kvctl share it.

pub mod ca;
pub mod discovery;
pub mod node_files;
pub mod observe;
pub mod process;
