//! Reading of a whole input, up to a limit.
//!
//! A file that a user names may be a device or a pipe without an end, and its metadata then shows a
//! length of zero. So these functions count the bytes that they read, and trust no length. Code
//! that needs all of a user's file in memory reads it here.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::units::short_size;

/// Reads `input` to its end. More than `limit` bytes are an error of the kind
/// [`ErrorKind::FileTooLarge`], which states the limit.
pub fn read_to_end(input: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        let why = format!("it is larger than the limit of {}", short_size(limit));
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Reads a file of at most `limit` bytes.
pub fn read_file(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    read_to_end(File::open(path)?, limit)
}

/// Reads and [decodes](crate::decode) a text file of at most `limit` bytes.
pub fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    crate::decode(&read_file(path, limit)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_may_reach_the_limit_but_not_exceed_it() {
        assert_eq!(read_to_end(&b"abc"[..], 3).unwrap(), b"abc");
        assert_eq!(read_to_end(&b"abcd"[..], 3).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn an_endless_input_is_refused_with_the_limit() {
        let error = read_to_end(io::repeat(b'#'), 2048).unwrap_err();
        assert_eq!(error.to_string(), "it is larger than the limit of 2.0 KiB");
    }
}
