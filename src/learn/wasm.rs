//! The calls of the lessons' page as a WebAssembly module. `core_worker.js` is its host.
//!
//! A call goes through one buffer. The host asks `reserve` for room, writes the name of the call,
//! a line feed and the body there, and runs `call`. The buffer then holds the answer.

#![allow(unsafe_code, reason = "exports functions to the page")]
#![cfg(target_family = "wasm")]

use std::cell::RefCell;

use crate::course::Calls;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::default();
    static CALLS: RefCell<Calls> = RefCell::default();
}

// SAFETY of each `no_mangle`: nothing else in the module has these names.

/// Returns the address of room for a request of `length` bytes.
#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        *buffer = vec![0; length];
        buffer.as_mut_ptr()
    })
}

/// Replaces the request with its answer, and returns true; or with the reason for a refusal.
#[unsafe(no_mangle)]
pub extern "C" fn call() -> bool {
    let request = BUFFER.take();
    let mut parts = request.splitn(2, |byte| *byte == b'\n');
    let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    let result = CALLS.with_borrow_mut(|calls| calls.call(&name, body));
    let result = result.unwrap_or_else(|| Err(format!("there is no call `{name}`")));
    let is_answered = result.is_ok();
    let (Ok(text) | Err(text)) = result;
    BUFFER.set(text.into_bytes());
    is_answered
}

#[unsafe(no_mangle)]
pub extern "C" fn answer_address() -> *const u8 {
    BUFFER.with_borrow(Vec::as_ptr)
}

#[unsafe(no_mangle)]
pub extern "C" fn answer_length() -> usize {
    BUFFER.with_borrow(Vec::len)
}
