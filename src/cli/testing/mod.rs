//! Commands that inject faults, run tests and judge their results.

pub mod bench;
pub mod chaos;
pub mod check;
pub mod experiment;
pub mod replay;
pub mod sim;
pub mod verify;
