//! An orderly stop of etcd, frame by frame, because libraries hide the frames that matter.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{Buf, BufMut};

use crate::named_clients::app_endpoints;
use crate::support::wait::TIMEOUT;
use crate::support::{Kind, TestCluster};
use kvraft_grpc::proxy::framed;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

const WATCH: u32 = 1;
const LATE_PUT: u32 = 3;

struct Connection(TcpStream);

/// Frame of a call or of the shutdown.
#[derive(Debug, PartialEq)]
struct Seen {
    kind: u8,
    stream: u32,
}

impl Connection {
    /// Returns a connection on which a watch has been confirmed.
    fn watching(address: &str) -> Connection {
        let mut connection = Connection(TcpStream::connect(address).unwrap());
        connection.0.set_read_timeout(Some(TIMEOUT)).unwrap();
        connection.0.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        connection.send(SETTINGS, 0, 0, &[]);
        connection.call(WATCH, "/etcdserverpb.Watch/Watch", b"\x0a\x03\x0a\x01w", 0);
        while connection.next().unwrap().kind != DATA {}
        connection
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let mut frame = Vec::new();
        frame.put_uint(payload.len() as u64, 3);
        frame.extend([kind, flags]);
        frame.put_u32(stream);
        frame.extend(payload);
        // The reader notices a closed connection.
        let _ = self.0.write_all(&frame);
    }

    fn call(&mut self, stream: u32, path: &str, message: &[u8], flags: u8) {
        let mut block = Vec::new();
        for (name, value) in [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "etcd"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ] {
            // A literal field of HPACK.
            block.push(0);
            for text in [name, value] {
                block.push(text.len() as u8);
                block.extend(text.bytes());
            }
        }
        self.send(HEADERS, END_HEADERS, stream, &block);
        self.send(DATA, flags, stream, &framed(message).unwrap());
    }

    /// Returns `None` when the server has closed the connection.
    fn next(&mut self) -> Option<Seen> {
        loop {
            let mut header = [0; 9];
            if let Err(error) = self.0.read_exact(&mut header) {
                assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock, "it stays open");
                return None;
            }
            let mut header = &header[..];
            let mut payload = vec![0; header.get_uint(3) as usize];
            self.0.read_exact(&mut payload).ok()?;
            let kind = header.get_u8();
            let flags = header.get_u8();
            match kind {
                SETTINGS if flags & ACK == 0 => self.send(SETTINGS, ACK, 0, &[]),
                PING if flags & ACK == 0 => self.send(PING, ACK, 0, &payload),
                DATA | HEADERS | RST_STREAM | GOAWAY => {
                    return Some(Seen { kind, stream: header.get_u32() });
                }
                _ => {}
            }
        }
    }

    /// Makes a write that crosses the first GOAWAY, and returns all frames, by stream.
    fn until_closed(mut self) -> Vec<Seen> {
        let mut frames = Vec::from_iter(self.next());
        self.call(LATE_PUT, "/etcdserverpb.KV/Put", b"\x0a\x01k", END_STREAM);
        frames.extend(std::iter::from_fn(|| self.next()));
        frames.sort_by_key(|it| it.stream);
        frames
    }
}

/// etcd 3.4 cannot serve as the reference, because it may exit at any point of this exchange.
#[test]
#[ignore = "needs etcd 3.5"]
fn an_orderly_stop_is_announced_and_loses_no_call() {
    let cluster = TestCluster::builder(Kind::Etcd, 1).start();
    let connections =
        [&cluster.endpoint(1), &app_endpoints(&cluster)[0]].map(|it| Connection::watching(it));
    let [direct, relayed] = std::thread::scope(|scope| {
        let readers = connections.map(|it| scope.spawn(|| it.until_closed()));
        cluster.ok("node stop 1");
        readers.map(|it| it.join().unwrap())
    });
    assert_eq!(direct.first(), Some(&Seen { kind: GOAWAY, stream: 0 }));
    assert!(direct.contains(&Seen { kind: DATA, stream: LATE_PUT }), "{direct:?}");
    assert_eq!(direct, relayed);
}
