//! Clients that write their own frames. None of these frames may end the connection.

use std::io::Write;

use tokio::io::AsyncWriteExt;

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const HEALTH: &str = "/grpc.health.v1.Health/Check";

/// Encodes a short string of a header block.
fn string(text: &[u8]) -> Vec<u8> {
    [&[text.len() as u8][..], text].concat()
}

/// Bytes that a client is about to send.
struct FrameBuffer(Vec<u8>);

impl FrameBuffer {
    fn new() -> FrameBuffer {
        let mut sent = FrameBuffer(HTTP2_PREFACE.to_vec());
        sent.frame(SETTINGS, 0, 0, &[]);
        sent
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.0.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        self.0.extend_from_slice(&[kind, flags]);
        self.0.extend_from_slice(&stream.to_be_bytes());
        self.0.extend_from_slice(payload);
    }

    /// Adds the head of a call. Leaves the table of fields unchanged.
    fn head(&mut self, stream: u32, path: &str, authority: &[u8]) {
        let fields = [
            &[0x83, 0x86, 0x04][..],
            &string(path.as_bytes()),
            &[0x01],
            authority,
            &[0x0f, 0x10],
            &string(b"application/grpc"),
        ];
        self.frame(HEADERS, END_HEADERS, stream, &fields.concat());
    }

    /// Adds a whole call with one empty message.
    fn call(&mut self, stream: u32, path: &str, authority: &[u8]) {
        self.head(stream, path, authority);
        self.frame(0, END_STREAM, stream, &[0; 5]);
    }
}

/// Reads until the stream is answered or reset, and returns the type of that frame. Panics if the
/// connection ends.
async fn outcome(socket: &mut TcpStream, stream: u32) -> u8 {
    next_frame_of(socket, stream, &[HEADERS, RESET]).await
}

/// Reads until the stream has a frame of one of the types `kinds`, and returns that type.
async fn next_frame_of(socket: &mut TcpStream, stream: u32, kinds: &[u8]) -> u8 {
    let mut head = [0; 9];
    loop {
        socket.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        socket.read_exact(&mut payload).await.unwrap();
        let of = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        match head[3] {
            GO_AWAY => panic!("the server closed the connection: {}", payload.escape_ascii()),
            kind if of == stream && kinds.contains(&kind) => return kind,
            _ => {}
        }
    }
}

const AUTHORITY: &[u8] = b"\x01x";

#[test]
fn any_authority_is_served_however_it_is_encoded() {
    // `http://127.0.0.1:2379` in Huffman code, after its length.
    const CODED: &[u8] = b"\x8f\x9d\x29\xae\xe3\x0c\x04\x4e\xae\x05\xc0\xb8\x6e\x09\x97\x5f";
    let texts: [&[u8]; 8] = [
        b"https://127.0.0.1:2379",
        b"127.0.0.1:1,127.0.0.1:2",
        b"127.0.0.1:1%2C127.0.0.1:2",
        b"[::1]:1,[::1]:2",
        b"#initially=[127.0.0.1:1;127.0.0.1:2]",
        b"/run/etcd one.sock",
        b"\xff\xfe",
        b"",
    ];
    let values = texts.map(string).into_iter().chain([CODED.to_vec()]);
    locally(async {
        let test_server = TestServer::start(GrpcLimits::default()).await;
        for value in values {
            let mut socket = TcpStream::connect(test_server.address).await.unwrap();
            let mut sent = FrameBuffer::new();
            let path = [&[0x44][..], &string(HEALTH.as_bytes())].concat();
            let calls: [&[&[u8]]; 8] = [
                // Stores the path, and then the authority.
                &[&path, b"\x41", &value],
                // Refers to both.
                &[b"\xbf", b"\xbe"],
                // Takes the name from the stored authority, and stores a second one.
                &[b"\xbf", b"\x7e", &value],
                // Spells the name, plain and in Huffman code.
                &[b"\xc0", b"\x00\x0a:authority", &value],
                &[b"\xc0", b"\x40\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f", &value],
                &[b"\xc1", b"\xbe"],
                // Uses the empty authority of the static table, or none.
                &[b"\xc1", b"\x81"],
                &[b"\xc1"],
            ];
            for (stream, fields) in (1..).step_by(2).zip(calls) {
                let fields = [b"\x83\x86", &fields.concat()[..], b"\x0f\x10\x10application/grpc"];
                sent.frame(HEADERS, END_HEADERS, stream, &fields.concat());
                sent.frame(DATA, END_STREAM, stream, &[0; 5]);
                socket.write_all(&std::mem::take(&mut sent.0)).await.unwrap();
                let answer = next_frame_of(&mut socket, stream, &[DATA, RESET]).await;
                assert_eq!(answer, DATA, "stream {stream}: {}", value.escape_ascii());
            }
        }
    });
}

#[test]
fn calls_canceled_while_the_node_was_paused_do_not_close_the_connection() {
    const CALLS: u32 = 1000;
    locally(async {
        let test_server = TestServer::start(GrpcLimits::default()).await;
        let mut socket = std::net::TcpStream::connect(test_server.address).unwrap();
        let mut sent = FrameBuffer::new();
        for stream in (1..2 * CALLS).step_by(2) {
            sent.head(stream, "/x", AUTHORITY);
            sent.frame(RESET, 0, stream, &8_u32.to_be_bytes());
        }
        sent.call(2 * CALLS + 1, HEALTH, AUTHORITY);
        // The server runs on this thread too, so it sees nothing before everything is written.
        socket.write_all(&sent.0).unwrap();
        socket.set_nonblocking(true).unwrap();
        let mut socket = TcpStream::from_std(socket).unwrap();
        assert_eq!(outcome(&mut socket, 2 * CALLS + 1).await, HEADERS);
    });
}

#[test]
fn any_number_of_keep_alives_may_wait() {
    const KEEP_ALIVES: usize = 30_000;
    locally(async {
        let test_server = TestServer::start(GrpcLimits::default()).await;
        let mut socket = TcpStream::connect(test_server.address).await.unwrap();
        let mut sent = FrameBuffer::new();
        sent.head(1, "/etcdserverpb.Lease/LeaseKeepAlive", AUTHORITY);
        for _ in 0..KEEP_ALIVES {
            sent.frame(0, 0, 1, &[0, 0, 0, 0, 2, 8, 7]);
        }
        // The node behind this server answers none of the keep-alives.
        sent.call(3, HEALTH, AUTHORITY);
        socket.write_all(&sent.0).await.unwrap();
        assert_eq!(outcome(&mut socket, 3).await, HEADERS);
    });
}

/// Opens a connection and makes a call. Returns `None` if the server closes the connection instead
/// of answering.
async fn answered(test_server: &TestServer, path: &str) -> Option<TcpStream> {
    let mut socket = TcpStream::connect(test_server.address).await.unwrap();
    let mut sent = FrameBuffer::new();
    sent.call(1, path, AUTHORITY);
    socket.write_all(&sent.0).await.ok()?;
    matches!(socket.read(&mut [0; 9]).await, Ok(1..)).then_some(socket)
}

#[test]
fn an_idle_connection_is_evicted_and_a_new_one_is_closed_if_all_are_busy() {
    const WATCH: &str = "/grpc.health.v1.Health/Watch";
    locally(async {
        let idle = Duration::from_millis(50);
        let limits = GrpcLimits { connections: 2, idle, ..GrpcLimits::default() };
        let test_server = TestServer::start(limits).await;
        let mut idle = answered(&test_server, HEALTH).await.unwrap();
        let _first = answered(&test_server, WATCH).await.unwrap();
        let _second = loop {
            if let Some(socket) = answered(&test_server, WATCH).await {
                break socket;
            }
        };
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(TIMEOUT, idle.read_to_end(&mut rest)).await;
        assert!(ended.is_ok(), "the idle connection was not evicted");
        for _ in 0..3 {
            assert!(answered(&test_server, HEALTH).await.is_none());
        }
    });
}
