//! Writes that their clients have signed, as the clients of a Byzantine cluster do.
//!
//! A run needs no cryptography, because no command signs in another's name. The signature is the
//! number of the client, after a byte that no text contains. So a liar can copy a signed write, but
//! cannot make one up.

use bytes::Bytes;

/// Occurs in no UTF-8 text.
const SEPARATOR: u8 = 0xff;

pub fn sign(write: &str, client: usize) -> Bytes {
    [write.as_bytes(), &[SEPARATOR], client.to_string().as_bytes()].concat().into()
}

/// Returns the write in a command, and the client that has signed it.
pub fn open(command: &Bytes) -> (Bytes, Option<usize>) {
    let signed = command.iter().position(|byte| *byte == SEPARATOR).and_then(|at| {
        let client = str::from_utf8(&command[at + 1..]).ok()?.parse().ok()?;
        Some((command.slice(..at), Some(client)))
    });
    signed.unwrap_or_else(|| (command.clone(), None))
}
