//! Drives real clusters through the library.

mod byzantine;
mod durability;
mod library;
mod lifecycle;
mod membership;
mod supervisor;
