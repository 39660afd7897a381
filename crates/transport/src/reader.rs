use std::io::ErrorKind;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::frame::{Frame, HEADER_BYTES, Header, PAYLOAD_MAX, ReadError};
use crate::keepalive::Keepalive;

/// Bytes per read. The buffer grows by this, whatever length a peer announces.
const READ_BYTES: usize = 64 << 10;

/// The reader yields after so many bytes, so that a fast peer does not starve the writer.
const YIELD_BYTES: usize = 256 << 10;

/// Reads frames from a stream.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    source: R,
    buffer: BytesMut,
    keepalive: Option<Arc<Keepalive>>,
    since_yield: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads from `source`, of which `buffer` was read already.
    pub(crate) fn new(source: R, buffer: BytesMut) -> Self {
        Self { source, buffer, keepalive: None, since_yield: 0 }
    }

    pub(crate) fn into_source(self) -> R {
        self.source
    }

    /// Reports received bytes to `keepalive`.
    pub(crate) fn report_to(&mut self, keepalive: Arc<Keepalive>) {
        self.keepalive = Some(keepalive);
    }

    /// Reads the next frame.
    ///
    /// # Cancel safety
    /// Dropping the future loses no bytes.
    pub(crate) async fn next(&mut self) -> Result<Frame, ReadError> {
        self.next_within(PAYLOAD_MAX).await
    }

    /// Like [`next`](Self::next), with a limit of `max` bytes for the payload.
    pub(crate) async fn next_within(&mut self, max: usize) -> Result<Frame, ReadError> {
        loop {
            if let Some(frame) = self.parse(max)? {
                if let Some(keepalive) = &self.keepalive {
                    keepalive.traffic.received_frame();
                }
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    /// Consumes `expected`. At the first differing byte, returns the buffered input and consumes
    /// nothing. Cancel safe like [`next`](Self::next).
    pub(crate) async fn mismatch(&mut self, expected: &[u8]) -> Result<Option<&[u8]>, ReadError> {
        loop {
            let compared = self.buffer.len().min(expected.len());
            if self.buffer[..compared] != expected[..compared] {
                return Ok(Some(&self.buffer));
            }
            if compared == expected.len() {
                self.buffer.advance(compared);
                return Ok(None);
            }
            self.fill().await?;
        }
    }

    /// Discards up to `max` bytes, or all until the stream ends.
    pub(crate) async fn discard(&mut self, max: usize) {
        let mut left = max;
        self.buffer.clear();
        while left > 0 && self.fill().await.is_ok() {
            left = left.saturating_sub(self.buffer.len());
            self.buffer.clear();
        }
    }

    fn parse(&mut self, max: usize) -> Result<Option<Frame>, ReadError> {
        let Some(bytes) = self.buffer.first_chunk::<HEADER_BYTES>().copied() else {
            return Ok(None);
        };
        let (header, length) = Header::decode(&bytes, max)?;
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        let payload = self.buffer.split_to(length).freeze();
        Header::verify_checksum(&bytes, &payload)?;
        Ok(Some(Frame { header, payload }))
    }

    async fn fill(&mut self) -> Result<(), ReadError> {
        if self.since_yield >= YIELD_BYTES {
            self.since_yield = 0;
            tokio::task::yield_now().await;
        }
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 4 {
            self.buffer.reserve(READ_BYTES);
        }
        let read = match self.source.read_buf(&mut self.buffer).await {
            // How TLS reports a peer that has crashed. Frames have their lengths, so they show any truncation.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            read => read,
        };
        match read {
            Ok(0) if self.buffer.is_empty() => Err(ReadError::Ended),
            Ok(0) => Err(ReadError::Truncated),
            Ok(bytes) => {
                self.since_yield += bytes;
                if let Some(keepalive) = &self.keepalive {
                    keepalive.received(bytes);
                }
                Ok(())
            }
            Err(error) => Err(ReadError::Stream(error)),
        }
    }
}
