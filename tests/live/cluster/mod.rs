//! Drives real clusters through the library.

mod accidents;
mod byzantine;
mod durability;
mod failed_replacements;
mod file_accidents;
mod interrupted_test;
mod library;
mod lifecycle;
mod membership;
mod supervisor;
