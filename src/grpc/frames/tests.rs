//! Frames are parsed correctly wherever a read splits them.

use super::*;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// `http://127.0.0.1:2379` in Huffman code.
const CODED: &[u8] =
    &[0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e, 0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x09, 0x97, 0x5f];

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &1_u32.to_be_bytes(), payload].concat()
}

/// Creates the head of a call: a few indexed fields, one with a literal name, and then the
/// authority.
fn fields(authority: &[u8]) -> Vec<u8> {
    let long = [&[0x00, 3][..], b"abc", &[0x7f, 150 - 0x7f], &[b'x'; 150]].concat();
    [&[0x83, 0x86, 0x3f, 0xe1, 0x1f][..], &long, &[0x41], authority, &[0xbe]].concat()
}

fn text(huffman: bool, text: &[u8]) -> Vec<u8> {
    [&[text.len() as u8 | if huffman { 0x80 } else { 0 }][..], text].concat()
}

/// Parses `bytes` in pieces of `size`.
fn parse_in_chunks(bytes: &[u8], size: usize) -> (Vec<u8>, usize) {
    let (mut parser, mut bytes) = (FrameParser::default(), bytes.to_vec());
    let begun = bytes.chunks_mut(size).map(|piece| parser.parse(piece)).sum();
    (bytes, begun)
}

#[test]
fn the_authority_loses_its_scheme_and_nothing_else_changes() {
    let plain = |authority: &[u8]| fields(&text(false, authority));
    let mut coded = CODED.to_vec();
    (coded[3], coded[4], coded[5]) = (0xeb, 0x2c, 0x84);
    for (from, to) in [
        (plain(b"http://127.0.0.1:2379"), plain(b"httpzoo127.0.0.1:2379")),
        (fields(&text(true, CODED)), fields(&text(true, &coded))),
        (plain(b"127.0.0.1:2379"), plain(b"127.0.0.1:2379")),
        (plain(b""), plain(b"")),
    ] {
        let stream = |fields: &[u8]| {
            let padded = [&[3, 0, 0, 0, 0, 7][..], fields, b"://"].concat();
            let (first, rest) = fields.split_at(fields.len() - 9);
            [
                PREFACE,
                &frame(4, 0, b""),
                &frame(HEADERS, 4, fields),
                &frame(0, 1, b"A http://127.0.0.1"),
                &frame(HEADERS, 4 | PADDED | PRIORITY, &padded),
                &frame(HEADERS, 0, first),
                &frame(CONTINUATION, 4, rest),
                &frame(HEADERS, 4, fields),
            ]
            .concat()
        };
        for size in 1..200 {
            let (changed, begun) = parse_in_chunks(&stream(&from), size);
            assert!(changed == stream(&to), "in pieces of {size}: {}", changed.escape_ascii());
            assert_eq!(begun, 7);
        }
    }
}

#[test]
fn random_bytes_never_panic() {
    let mut random = kvraft_consensus::types::Random::from_seed(3);
    for _ in 0..2000 {
        let bytes: Vec<u8> = (0..300).map(|_| random.below(256) as u8).collect();
        let frame = frame(HEADERS, random.below(256) as u8, &bytes);
        parse_in_chunks(&[PREFACE, &frame, &bytes].concat(), 1 + random.below(50) as usize);
    }
}
