//! A user's test suite, as its runner reports it.
//!
//! An exit code says only that some test has failed. It names neither the test nor the reason, and
//! a search that repeats the whole suite for each fault takes hours. Nearly every runner writes
//! JUnit XML, and this module reads that and the output of Go's tests. A [`Suite`] makes the
//! command for all tests or for one, and says where their results will be.

mod failure;
mod first_failure;
mod go;
mod invocation;
mod junit;
mod results_file;
mod template;
mod test_id;

pub use failure::{TestFailure, go_line, go_summary};
pub use first_failure::{FailureSource, FirstFailure, Hook};
pub use go::{GoTests, REDIRECT_VARIABLE};
pub use invocation::{Invocation, ResultsSource, Selection, Suite, names_results};
pub use junit::{JunitError, parse};
pub use results_file::{ResultsError, ResultsFile};
pub use template::{Template, TemplateError};
pub use test_id::{TestId, TestResult, is_name_of, single_tests};
