use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};

/// A reader that returns bytes in portions of varying length.
#[derive(Debug)]
pub(super) struct Portions {
    remaining: Vec<u8>,
    /// The lengths of the portions, which repeat. If empty, everything is one portion.
    lengths: Vec<u8>,
    next: usize,
}

impl Portions {
    pub(super) fn new(bytes: &[u8], lengths: &[u8]) -> Self {
        Self { remaining: bytes.to_vec(), lengths: lengths.to_vec(), next: 0 }
    }
}

impl AsyncRead for Portions {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let length = self.lengths.get(self.next % self.lengths.len().max(1));
        let length = length.map_or(usize::MAX, |length| usize::from(*length).max(1));
        let length = length.min(self.remaining.len()).min(buf.remaining());
        buf.put_slice(&self.remaining[..length]);
        self.remaining.drain(..length);
        self.next += 1;
        Poll::Ready(Ok(()))
    }
}
