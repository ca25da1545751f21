//! Header blocks lose their authority, and mean the same otherwise.

use std::convert::Infallible;

use http::{HeaderMap, HeaderName, Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::task::{LocalSet, spawn_local};
use tonic::body::Body;

use super::parser::*;
use crate::proxy::{FrameFilter, LocalExecutor, http2_builder};
use kvraft_types::Random;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &1_u32.to_be_bytes(), payload].concat()
}

/// Parses `frames` in pieces of `size`. Returns the output and the number of frames.
fn parse_in_chunks(frames: &[u8], size: usize) -> Result<(Vec<u8>, usize), FrameError> {
    let mut parser = FrameParser::default();
    let mut output = Vec::new();
    let mut begun = 0;
    for piece in [PREFACE, frames].concat().chunks(size) {
        match parser.skip(piece.len()) {
            true => output.extend_from_slice(piece),
            false => begun += parser.parse(piece, &mut output)?,
        }
    }
    Ok((output.strip_prefix(PREFACE).unwrap().to_vec(), begun))
}

#[test]
fn a_block_is_rewritten_wherever_reads_and_frames_split_it() {
    // A new size of the table, a method, a field with a long value, the authority, and a scheme.
    let before = [&b"\x3f\xe1\x1f\x83\x00\x03abc\x7f\x17"[..], &[b'x'; 150]].concat();
    let fields = [&before[..], b"\x01\x07a:1,b:2", b"\x86"].concat();
    let padded = [&[3, 0, 0, 0, 0, 7][..], &fields, b"pad"].concat();
    let (first, rest) = fields.split_at(fields.len() - 5);
    let data = frame(DATA, 0, b"\x01\x07a:1,b:2");
    let sent = [
        frame(HEADERS, END_HEADERS, &fields),
        data.clone(),
        frame(HEADERS, END_HEADERS | PADDED | PRIORITY, &padded),
        frame(HEADERS, END_STREAM, first),
        frame(CONTINUATION, 0, b""),
        frame(CONTINUATION, END_HEADERS, rest),
        frame(HEADERS, END_HEADERS, b"\x81"),
    ];
    let kept = [&before[..], b"\x86"].concat();
    let expected = [
        frame(HEADERS, END_HEADERS, &kept),
        data,
        frame(HEADERS, END_HEADERS, &kept),
        frame(HEADERS, END_HEADERS | END_STREAM, &kept),
        frame(HEADERS, END_HEADERS, b""),
    ];
    for size in 1..200 {
        let parsed = parse_in_chunks(&sent.concat(), size);
        assert_eq!(parsed, Ok((expected.concat(), sent.len())), "in pieces of {size}");
    }
}

#[test]
fn a_block_of_several_full_frames_passes_unchanged() {
    let full = [0x83; 16 << 10];
    let sent = [
        frame(HEADERS, END_STREAM, &full),
        frame(CONTINUATION, 0, &full),
        frame(CONTINUATION, END_HEADERS, b"\x86"),
    ];
    assert!(parse_in_chunks(&sent.concat(), 1000) == Ok((sent.concat(), 3)));
}

#[test]
fn a_malformed_or_endless_block_ends_the_connection() {
    let open = frame(HEADERS, 0, b"\x83");
    let mut of_another_stream = frame(CONTINUATION, END_HEADERS, b"");
    of_another_stream[8] = 3;
    let endless = frame(CONTINUATION, 0, b"").repeat(MAX_BLOCK_BYTES / 9);
    for (frames, error) in [
        ([open.clone(), frame(DATA, 0, b"")].concat(), FrameError::Interrupted),
        ([open.clone(), of_another_stream].concat(), FrameError::Interrupted),
        ([open, endless].concat(), FrameError::TooLarge),
        (frame(HEADERS, END_HEADERS, &[0x83; (16 << 10) + 1]), FrameError::TooLarge),
        (frame(HEADERS, END_HEADERS | PADDED, b"\x02\x83"), FrameError::Malformed),
        (frame(HEADERS, END_HEADERS | PRIORITY, b"\x83"), FrameError::Malformed),
        (frame(HEADERS, END_HEADERS, b"\x01\x05cut"), FrameError::Malformed),
        (frame(HEADERS, END_HEADERS, b"\xff\x7f"), FrameError::Malformed),
        (frame(HEADERS, END_HEADERS, b"\xff\xff\xff\xff\xff\xff\x01"), FrameError::Malformed),
    ] {
        assert_eq!(parse_in_chunks(&frames, 100).err(), Some(error));
    }
}

#[test]
fn random_bytes_never_panic() {
    let mut random = Random::from_seed(3);
    for _ in 0..5000 {
        let bytes: Vec<u8> = (0..random.below(40)).map(|_| random.below(256) as u8).collect();
        let frame = frame(HEADERS, random.below(256) as u8, &bytes);
        let _ = parse_in_chunks(&[frame, bytes].concat(), 1 + random.below(50) as usize);
    }
}

/// The library's client stores authorities and other fields in its table, refers to them, and
/// evicts them. The server sends back the fields that it has decoded.
#[tokio::test]
async fn all_other_fields_arrive_while_the_table_of_the_client_changes() {
    let echo = service_fn(|request: Request<Incoming>| {
        assert_eq!(request.uri().authority(), None);
        let mut response = Response::new(Body::empty());
        *response.headers_mut() = request.into_parts().0.headers;
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let calls = async {
        let (near, far) = tokio::io::duplex(100);
        let far = TokioIo::new(FrameFilter::new(far));
        spawn_local(http2_builder().serve_connection(far, echo));
        let handshake = hyper::client::conn::http2::handshake(LocalExecutor, TokioIo::new(near));
        let (mut client, connection) = handshake.await.unwrap();
        spawn_local(connection);
        let mut random = Random::from_seed(7);
        for call in 0..2000 {
            // Short fields fill all positions of the table, and long ones evict many at once.
            let repeats = if call < 1000 { 1 } else { 1 + 100 * random.below(4) as usize };
            let host = format!("h{}", random.below(30)).repeat(repeats);
            let mut fields = HeaderMap::new();
            for _ in 0..random.below(4) {
                let name: HeaderName = format!("x{}", random.below(20)).parse().unwrap();
                fields.insert(name, random.below(4).to_string().repeat(repeats).parse().unwrap());
            }
            let mut request = Request::get(format!("http://{host}/")).body(Body::empty()).unwrap();
            *request.headers_mut() = fields.clone();
            let response = client.send_request(request).await.unwrap();
            assert_eq!(*response.headers(), fields, "call {call}");
        }
    };
    LocalSet::new().run_until(calls).await;
}
