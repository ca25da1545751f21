pub use kvraft_engine::quota::{DEFAULT_BYTES, Quota};
