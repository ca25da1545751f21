//! Drives real clusters through the library.

mod durability;
mod lifecycle;
mod membership;
mod supervisor;
