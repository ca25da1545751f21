//! Catching of a failed assertion, which a core without one of its rules may reach.

#[cfg(target_family = "wasm")]
mod wasm;

#[cfg(target_family = "wasm")]
pub use wasm::catch;

/// Runs `work`. If it panics, returns the message.
#[cfg(not(target_family = "wasm"))]
pub fn catch(work: impl FnOnce()) -> Result<(), String> {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        kvraft_replica::record::panic_message(&*panic).unwrap_or_default().to_owned()
    })
}
