//! Limits of a script. `docs/learn.md` states them.

pub const SCRIPT_BYTES: usize = 256 << 10;
/// Highest number of a node.
pub const NODES: u64 = 9;
pub const STEPS: usize = 3000;
/// Deliveries, ticks of the clock and other moves, including those inside a quiet step.
pub const MOVES: usize = 20_000;
/// Highest index in a log.
pub const ENTRIES: u64 = 200;
/// Messages in flight.
pub const MESSAGES: usize = 500;
pub const WRITE_CHARS: usize = 40;
/// Time that one command lets pass.
pub const MILLIS: u64 = 10_000;
