//! The substitute for `catch_unwind` in WebAssembly, where a panic ends with a trap.
//!
//! Only the host can catch a trap, so the work takes a detour through it:
//!
//! 1. [`catch`] passes the address of the work to the host's `try_work`.
//! 2. The host calls [`run_work`] with that address, in a `try` block.
//! 3. A panic stores its message and traps. The host returns false, and [`catch`] continues.
//!
//! Unlike unwinding, a trap runs no destructors. The abandoned frames own only memory, which leaks,
//! so the group is left in the same state as in a native build.

#![allow(unsafe_code, reason = "calls the host of the module, and is called by it")]

use std::cell::Cell;
use std::ffi::c_void;
use std::panic;
use std::sync::Once;

type Work<'a> = &'a mut dyn FnMut();

thread_local! {
    static PANIC_MESSAGE: Cell<Option<String>> = const { Cell::new(None) };
}

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Calls `run_work(work)` once. Returns false if that traps.
    fn try_work(work: *mut c_void) -> bool;
}

// SAFETY: nothing else in the module has this name.
#[unsafe(no_mangle)]
unsafe extern "C" fn run_work(work: *mut c_void) {
    // SAFETY: the host passes on the address of a `Work` in the frame of `catch`, which waits.
    unsafe { (*work.cast::<Work>())() }
}

/// Runs `work`. If it panics, returns the message.
// A trap leaves the stack pointer too low, and only the return from this frame restores it.
#[inline(never)]
pub fn catch(work: impl FnOnce()) -> Result<(), String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        panic::set_hook(Box::new(|panic| {
            PANIC_MESSAGE.set(Some(panic.payload_as_str().unwrap_or_default().to_owned()));
        }));
    });
    let mut work = Some(work);
    let mut work: Work = &mut || work.take().expect("the host calls it once")();
    // SAFETY: `work` outlives the call. The skipped destructors are explained above.
    if unsafe { try_work((&raw mut work).cast()) } {
        return Ok(());
    }
    // Any other trap, such as a lack of memory, can strike anywhere. It must end the instance.
    Err(PANIC_MESSAGE.take().unwrap_or_else(|| core::arch::wasm32::unreachable()))
}
