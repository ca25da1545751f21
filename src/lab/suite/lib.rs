//! A user's test suite, as its runner reports it.
//!
//! An exit code says only that some test has failed. It names neither the test nor the reason, and
//! a search that repeats the whole suite for each fault takes hours. Nearly every runner writes
//! JUnit XML, so that is the only format that this crate reads. A [`Suite`] makes the command for
//! all tests or for one, and says where their results will be.

mod junit;
mod results_file;
mod suite;
mod template;

pub use junit::{JunitError, TestFailure, TestId, TestResult, parse};
pub use results_file::{ResultsError, ResultsFile};
pub use suite::{Invocation, Selection, Suite, names_results};
pub use template::{Template, TemplateError};
