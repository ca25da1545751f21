//! The search for faults that break a user's program.
