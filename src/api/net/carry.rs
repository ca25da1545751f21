//! Copying of one direction of a connection, at the pace that its faults allow.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

pub const CHUNK_BYTES: usize = 16 << 10;

/// Bytes that one direction holds before it stops reading. A limit on the number of chunks would
/// add to the delay of a stream of small messages.
const MAX_HELD_BYTES: usize = 1 << 20;

/// Memory that a chunk needs besides its bytes.
const CHUNK_OVERHEAD: usize = 64;

/// Number of pieces in which a limited link sends the bytes of one second.
pub const PIECES_PER_SECOND: u64 = 20;

/// Copies until `from` ends. `admit` gets the arrival time and the number of some bytes, waits
/// until a part of them may pass, and returns its size. The end of the stream is zero bytes.
pub async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    admit: impl AsyncFn(Instant, usize) -> usize,
) -> io::Result<()> {
    // Reading continues during a delay, which would otherwise add up from chunk to chunk.
    let room = &Semaphore::new(MAX_HELD_BYTES);
    let (chunks, mut queue) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = BytesMut::with_capacity(CHUNK_BYTES);
        while let Ok(1..) = from.read_buf(&mut buffer).await {
            let arrived = Instant::now();
            let permit = room.acquire_many((buffer.len() + CHUNK_OVERHEAD) as u32).await;
            let _ = chunks.send((arrived, Bytes::copy_from_slice(&buffer), permit));
            buffer.clear();
        }
        Ok(())
    };
    let write = async {
        while let Some((arrived, mut chunk, _permit)) = queue.recv().await {
            while !chunk.is_empty() {
                let bytes = admit(arrived, chunk.len()).await;
                to.write_all(&chunk.split_to(bytes)).await?;
                to.flush().await?;
            }
        }
        admit(Instant::now(), 0).await;
        to.shutdown().await
    };
    tokio::try_join!(biased; read, write).map(drop)
}
