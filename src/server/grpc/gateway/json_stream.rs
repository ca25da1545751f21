//! Splits the body of a request into its JSON values as they arrive.
//!
//! Quotes and brackets are enough to find the end of a value without parsing it. So each byte is
//! examined once, wherever the network splits the text, and only whole values are parsed.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::admission::CallPermit;
use crate::request_body::max_message_bytes;
use kvraft_types::limits::Limits;

/// Returns the maximum size of a value. The largest message takes two thirds of it in base64.
pub const fn max_value_bytes(limits: &Limits) -> usize {
    2 * max_message_bytes(limits)
}

/// Refuses a larger value.
pub fn check_length(length: usize, limits: &Limits) -> Result<(), Status> {
    let limit = max_value_bytes(limits);
    let text = || format!("JSON larger than max (more than {limit} bytes)");
    if length > limit { Err(Status::new(Code::ResourceExhausted, text())) } else { Ok(()) }
}

/// JSON values of a body. See the [module](self).
pub struct JsonStream {
    body: Body,
    buffer: BytesMut,
    end: BoundaryScanner,
    pub permit: Arc<CallPermit>,
}

impl JsonStream {
    pub fn new(body: Body, permit: Arc<CallPermit>) -> JsonStream {
        JsonStream { body, buffer: BytesMut::new(), end: BoundaryScanner::default(), permit }
    }

    /// Returns the next value, or `None` at the end of the body. An incomplete value at the end is
    /// returned too: the parser reports what is missing.
    ///
    /// # Errors
    /// The value is too large, there is no room for it, or the client went away.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(end) = self.end.find(&self.buffer) {
                self.end = BoundaryScanner::default();
                return Ok(Some(self.buffer.split_to(end).freeze()));
            }
            check_length(self.buffer.len(), self.permit.limits())?;
            self.permit.hold(self.buffer.len())?;
            match self.permit.next_part(self.buffer.len(), self.body.frame()).await? {
                Some(frame) => {
                    if let Ok(data) = frame?.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                None => {
                    let rest = self.buffer.split().freeze();
                    self.end = BoundaryScanner::default();
                    return Ok((!rest.trim_ascii().is_empty()).then_some(rest));
                }
            }
        }
    }
}

/// Search for the end of the first value in a growing text.
#[derive(Default)]
pub struct BoundaryScanner {
    /// Number of bytes examined.
    position: usize,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    /// True within a number or a word, which ends only where something else begins.
    in_word: bool,
}

impl BoundaryScanner {
    /// Returns the end of the value. `text` must be the text of the previous call, with more
    /// appended.
    pub fn find(&mut self, text: &[u8]) -> Option<usize> {
        while let Some(&byte) = text.get(self.position) {
            if self.in_word && matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b'{' | b'[' | b'"') {
                return Some(self.position);
            }
            self.position += 1;
            if self.in_string {
                match byte {
                    _ if self.is_escaped => self.is_escaped = false,
                    b'\\' => self.is_escaped = true,
                    b'"' => self.in_string = false,
                    _ => {}
                }
                if self.in_string || self.depth > 0 {
                    continue;
                }
                return Some(self.position);
            }
            match byte {
                b'"' => self.in_string = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => {
                    self.depth = self.depth.saturating_sub(1);
                    if self.depth == 0 {
                        return Some(self.position);
                    }
                }
                b' ' | b'\t' | b'\r' | b'\n' => {}
                _ => self.in_word = self.depth == 0,
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use std::convert::Infallible;

    use futures::StreamExt;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    use super::*;
    use crate::admission::test_permit;

    /// Returns the values of a body that arrives in pieces of `size` bytes.
    fn values(text: &str, size: usize) -> Vec<String> {
        let pieces: Vec<Bytes> = text.as_bytes().chunks(size).map(Bytes::copy_from_slice).collect();
        let pieces =
            futures::stream::iter(pieces).map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
        let mut values = JsonStream::new(Body::new(StreamBody::new(pieces)), test_permit());
        let mut all = Vec::new();
        let read = async {
            while let Some(value) = values.next().await.unwrap() {
                all.push(String::from_utf8(value.trim_ascii().to_vec()).unwrap());
            }
        };
        read.now_or_never().unwrap();
        all
    }

    #[test]
    fn values_are_split_correctly_at_any_chunk_size() {
        for (text, expected) in [
            ("", &[][..]),
            (" \n ", &[]),
            ("{}", &["{}"]),
            ("{}{} {}\n", &["{}", "{}", "{}"]),
            (r#"{"a":"}\"{"}[1,[2]]"#, &[r#"{"a":"}\"{"}"#, "[1,[2]]"]),
            (r#"{"a":"\\"} {"b":{"c":[{}]}}"#, &[r#"{"a":"\\"}"#, r#"{"b":{"c":[{}]}}"#]),
            ("null{} 12 \"x\\\" y\"true", &["null", "{}", "12", "\"x\\\" y\"", "true"]),
            ("garbage {", &["garbage", "{"]),
            ("}{}", &["}", "{}"]),
        ] {
            for size in 1..=text.len().max(1) {
                assert_eq!(values(text, size), expected, "{text} in pieces of {size}");
            }
        }
    }

    #[test]
    fn an_oversized_value_is_refused() {
        let body = Body::new(http_body_util::Full::new(Bytes::from(vec![b'['; 5 << 20])));
        let refused =
            JsonStream::new(body, test_permit()).next().now_or_never().unwrap().unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted);
    }
}
