//! Files that are text, and files that are not.

use super::*;

const TEXT: &str = "{\"key\":\"grüße 🦀 \u{fffd}\"}\r\nlast";

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

/// Reader that returns a few bytes at a time, like a pipe.
struct Slow<'a>(&'a [u8], usize);

impl Read for Slow<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most = buffer.len().min(self.1);
        self.0.read(&mut buffer[..most])
    }
}

#[test]
fn a_byte_order_mark_decides_in_pieces_of_any_size() {
    let marked = format!("\u{feff}{TEXT}");
    let files =
        [marked.as_bytes(), &utf16(&marked, u16::to_le_bytes), &utf16(&marked, u16::to_be_bytes)];
    for file in files {
        assert_eq!(decode(file).unwrap(), TEXT);
        for pace in 1..9 {
            let reader = TextReader::with_encoding(Slow(file, pace), encoding_rs::WINDOWS_1250);
            assert_eq!(io::read_to_string(reader).unwrap(), TEXT, "{file:?}");
        }
    }
}

#[test]
fn short_and_long_files_are_text_too() {
    let long = "ü".repeat(BUFFER_BYTES);
    for (file, text) in [
        (&b""[..], ""),
        (b"a", "a"),
        (b"\xef\xbb\xbf", ""),
        (b"\xff\xfe", ""),
        (b"\xff\xfea\0", "a"),
        (long.as_bytes(), &long),
    ] {
        assert_eq!(decode(file).unwrap(), text);
    }
}

#[test]
fn errors_explain_why_a_file_is_not_text() {
    for (file, says) in [
        (&b"\x1f\x8b\x08\0\0\0\0"[..], "line 1 has a zero byte"),
        (b"PK\x03\x04\x14\0", "line 1 has a zero byte"),
        (b"a\0b\0", "UTF-16 without a byte-order mark"),
        (b"\xff\xfea\0b", "line 1 is not UTF-16LE text"),
        (b"\xff\xfe\x3d\xd8a\0", "line 1 is not UTF-16LE text"),
        (b"one\ntwo \xfcber\n", "line 2 is not UTF-8 text"),
        (b"\xef\xbb\xbfM\xc3ller", "line 1 is not UTF-8 text"),
        (b"cut \xc3", "line 1 is not UTF-8 text"),
    ] {
        let why = decode(file).unwrap_err().to_string();
        assert!(why.contains(says), "{why}");
    }
}

#[test]
fn a_byte_that_a_code_page_lacks_is_refused() {
    // `ü` in code page 850.
    let reader = TextReader::with_encoding(&b"a\nM\x81ller"[..], encoding_rs::WINDOWS_1252);
    let why = io::read_to_string(reader).unwrap_err().to_string();
    assert_eq!(why, "line 2 is not windows-1252 text: save the file as UTF-8");
}
