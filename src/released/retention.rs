pub use kvraft_config::retention::{
    DEFAULT_REVISIONS, DEFAULT_TIME, MAX_HISTORY_BYTES as MAX_PAST_BYTES, MAX_HISTORY_BYTES,
    Retention, max_history_bytes,
};
