//! Error for an input that can be read in several ways.

use std::error::Error;
use std::{fmt, io};

/// Doubt that only the user can resolve. A reader reports it before its first record, so nothing
/// is written.
#[derive(Debug)]
pub struct Ambiguity {
    pub problem: String,
    /// Names the options that choose.
    pub remedy: &'static str,
}

impl fmt::Display for Ambiguity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problem)
    }
}

impl Error for Ambiguity {}

impl From<Ambiguity> for io::Error {
    fn from(ambiguity: Ambiguity) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidInput, ambiguity)
    }
}
