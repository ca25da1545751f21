pub use kvraft_config::quota::{DEFAULT_BYTES, Quota};
