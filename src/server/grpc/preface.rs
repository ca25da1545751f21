//! Detection of HTTP/2 by the first bytes of a connection.

use std::io;

use tokio::io::AsyncReadExt;

use kvraft_net::tls::MaybeTlsStream;

/// Preface of every HTTP/2 connection. No HTTP/1.1 connection begins with it.
pub const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Reads into `preface` until the protocol is clear. Returns true if it is HTTP/2.
pub async fn speaks_http2(stream: &mut MaybeTlsStream, preface: &mut Vec<u8>) -> io::Result<bool> {
    // Such a client may wait for the server's settings before it sends anything.
    if stream.is_http2() {
        return Ok(true);
    }
    while preface.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(preface) {
        let room = (HTTP2_PREFACE.len() - preface.len()) as u64;
        if (&mut *stream).take(room).read_buf(preface).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(preface == HTTP2_PREFACE)
}
