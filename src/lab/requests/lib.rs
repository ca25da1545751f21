//! The clients' side of the checker's model, for `kvctl verify` and the simulator alike.
//!
//! ```text
//!   Generator ──► Call ──► a real or simulated node
//!       ▲           │              │
//!       │           ▼              ▼
//!       └────────── CallRecorder ◄─┘ ──► messages of the history ──► the model
//! ```
//!
//! This crate sends nothing itself, and uses no clock.

mod call;
mod call_recorder;
mod generator;
pub mod messages;
mod watch_recorder;

pub use call::{Call, CallKind, WATCH, progress_request};
pub use call_recorder::CallRecorder;
pub use generator::{Generator, GeneratorOptions, StreamPlan, weights};
pub use messages::Sink;
