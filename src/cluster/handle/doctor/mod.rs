//! The checks of `kvctl doctor`. Each returns a [`DoctorCheck`], and none changes what it examines.
//!
//! | function | examines |
//! |---|---|
//! | [`check_machine`] | this machine, and the standalone node on it |
//! | [`check_local_store`] | the members of a cluster that runs on this machine |
//! | [`check_standalone`] | a running kvraft on other machines |
//! | [`check_etcd`] | a running etcd |

mod cluster;
mod disk;
mod endpoints;
mod finding;
mod host;
mod machine;
mod standalone;

use std::time::Duration;

pub use endpoints::{Endpoints, check_etcd, check_local_store};
pub use finding::{CheckStatus, DoctorCheck};
pub use host::{DATA_VARIABLE, data_directory};
pub use machine::check_machine;
pub use standalone::check_standalone;

/// Remaining validity below which a certificate is reported, as in the alert.
const EXPIRY_WARN: Duration = Duration::from_hours(14 * 24);
