//! The analysis of nodes' recordings.
