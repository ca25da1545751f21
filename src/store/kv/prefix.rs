//! Key ranges of prefixes.

use bytes::Bytes;

/// Returns the first key after all keys that begin with `prefix`, or an empty one if there is none.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            break;
        }
        end.pop();
    }
    end.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_where_the_next_one_begins() {
        assert_eq!(prefix_end(b"a/"), "a0");
        assert_eq!(prefix_end(b"a\xff\xff")[..], b"b"[..]);
        assert!(prefix_end(b"\xff").is_empty() && prefix_end(b"").is_empty());
    }
}
