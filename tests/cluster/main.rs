//! Drives real clusters through the library.

mod durability;
mod library;
mod lifecycle;
mod membership;
mod supervisor;
