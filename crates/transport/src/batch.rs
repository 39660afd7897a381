use std::io::{self, IoSlice};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::frame::{HEADER_BYTES, Header};

/// Bytes per write: enough that the cost of a system call does not matter.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// Chunks per vectored write.
const SLICES_MAX: usize = 64;

/// Frames that are written together, and the permits `P` of their messages.
#[derive(Debug)]
pub(crate) struct FrameBatch<P> {
    chunks: Vec<Bytes>,
    headers: BytesMut,
    bytes: usize,
    frames: u64,
    permits: Vec<P>,
}

impl<P> FrameBatch<P> {
    pub(crate) fn new() -> Self {
        let chunks = Vec::new();
        let permits = Vec::new();
        Self { chunks, headers: BytesMut::new(), bytes: 0, frames: 0, permits }
    }

    pub(crate) fn push(&mut self, header: &Header, payload: Vec<Bytes>) {
        let encoded = header.encode(&payload);
        self.headers.extend_from_slice(&encoded);
        self.chunks.push(self.headers.split_to(HEADER_BYTES).freeze());
        self.bytes += HEADER_BYTES + payload.iter().map(Bytes::len).sum::<usize>();
        self.chunks.extend(payload);
        self.frames += 1;
    }

    /// Releases `permit` once the batch is written.
    pub(crate) fn release_after(&mut self, permit: P) {
        self.permits.push(permit);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    pub(crate) fn frames(&self) -> u64 {
        self.frames
    }

    /// Writes and clears the batch. `wrote` is called with the number of bytes of each write.
    ///
    /// # Cancel safety
    /// Dropping the future breaks the stream: an unknown part of a frame was written.
    pub(crate) async fn write<W: AsyncWrite + Unpin>(
        &mut self,
        to: &mut W,
        mut wrote: impl FnMut(usize),
    ) -> io::Result<()> {
        let mut chunks = self.chunks.as_mut_slice();
        while !chunks.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = chunks.len().min(SLICES_MAX);
            for (slice, chunk) in slices.iter_mut().zip(&*chunks) {
                *slice = IoSlice::new(chunk);
            }
            let mut written = to.write_vectored(&slices[..count]).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            wrote(written);
            let mut whole = 0;
            for chunk in &mut *chunks {
                if written < chunk.len() {
                    _ = chunk.split_to(written);
                    break;
                }
                written -= chunk.len();
                whole += 1;
            }
            chunks = &mut chunks[whole..];
        }
        to.flush().await?;
        self.chunks.clear();
        self.bytes = 0;
        self.frames = 0;
        self.permits.clear();
        Ok(())
    }
}
