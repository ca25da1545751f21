use capnp::message::{Builder, HeapAllocator};
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};

use super::*;

fn at_once<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("no stream of these tests blocks")
}

/// Returns a message with this data, in two segments if it `is_split`.
fn message(data: &[u8], is_split: bool) -> Vec<u8> {
    let words = if is_split { 1 } else { 1024 };
    let mut message = Builder::new(HeapAllocator::new().first_segment_words(words));
    message.initn_root::<capnp::data::Builder<'_>>(data.len() as u32).copy_from_slice(data);
    capnp::serialize::write_message_to_words(&message)
}

/// Writes `bytes` in pieces of this size, and returns what arrives at the socket.
fn encode(bytes: &[u8], piece: usize, sends_deltas: bool) -> Vec<u8> {
    let mut writer = DeltaWriter::new(Vec::new(), Rc::new(sends_deltas.into()));
    bytes.chunks(piece).for_each(|piece| at_once(writer.write_all(piece)).unwrap());
    at_once(writer.flush()).unwrap();
    writer.stream
}

/// Stream that yields at most this many bytes at a time.
struct Pieces<'a>(&'a [u8], usize);

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        to: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let count = to.len().min(self.1);
        Poll::Ready(io::Read::read(&mut self.0, &mut to[..count]))
    }
}

/// Also returns true if there was a delta.
fn decode(bytes: &[u8], piece: usize) -> io::Result<(Vec<u8>, bool)> {
    let mut reader = DeltaReader::new(Pieces(bytes, piece), Rc::default());
    let mut decoded = Vec::new();
    at_once(reader.read_to_end(&mut decoded))?;
    Ok((decoded, reader.has_read_delta.get()))
}

#[test]
fn messages_of_any_size_arrive_unchanged_however_the_stream_is_cut() {
    let mut sent = Vec::new();
    for size in (0..MAX_MESSAGE_BYTES + 40).step_by(7).chain([5000]) {
        for changes in [0, 1, MAX_CHANGES, 0, MAX_CHANGES + 1, size] {
            let mut data = vec![0xff; size];
            data[size.saturating_sub(changes)..].fill(0x80);
            sent.extend([false, true].map(|is_split| message(&data, is_split)).concat());
        }
    }
    for piece in [1, 3, 8, 1000, sent.len()] {
        let encoded = encode(&sent, piece, true);
        assert!(encoded.len() < sent.len());
        assert!(decode(&encoded, piece).unwrap() == (sent.clone(), true), "pieces of {piece}");
    }
}

#[test]
fn a_repeat_takes_two_bytes_and_each_change_three_more() {
    let first = message(&[1; 200], false);
    let sent = [&first[..], &first, &message(&[&[2][..], &[1; 199]].concat(), false)].concat();
    assert_eq!(encode(&sent, 100, true).len(), first.len() + 2 + 5);
}

#[test]
fn a_peer_without_deltas_sends_and_gets_plain_messages() {
    let sent = message(b"heartbeat", false).repeat(3);
    assert_eq!(encode(&sent, 100, false), sent);
    assert_eq!(decode(&sent, 100).unwrap(), (sent, false));
}

#[test]
fn a_delta_without_a_base_or_beyond_it_is_an_error() {
    let base = message(b"12345678", false);
    assert!(decode(&[3, MARK], 100).is_err());
    assert!(decode(&[&base[..], &[3, MARK | 1, 23, 0, 7]].concat(), 100).is_ok());
    assert!(decode(&[&base[..], &[3, MARK | 1, 24, 0, 7]].concat(), 100).is_err());
}
