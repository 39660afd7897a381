//! Splits chunks of bytes into lines, which end in LF, CRLF or CR.

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, Fuse};

pub(super) type Chunks<'a> = BoxStream<'a, Result<Bytes, String>>;

pub(super) struct Splitter<'a> {
    chunks: Fuse<Chunks<'a>>,
    rest: Bytes,
    follows_cr: bool,
    bytes_max: usize,
    /// The number of the line that was read last, from 1.
    pub(super) number: u64,
}

impl<'a> Splitter<'a> {
    pub(super) fn new(chunks: Chunks<'a>, bytes_max: usize) -> Self {
        Self { chunks: chunks.fuse(), rest: Bytes::new(), follows_cr: false, bytes_max, number: 0 }
    }

    /// Fails without reading on once a line is too long.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut line = Vec::new();
        let limit = self.bytes_max;
        self.number += 1;
        loop {
            while self.rest.is_empty() {
                match self.chunks.next().await {
                    Some(chunk) => {
                        self.rest = chunk.map_err(|it| format!("cannot read it: {it}"))?
                    }
                    None => return Ok((!line.is_empty()).then_some(line)),
                }
            }
            if std::mem::take(&mut self.follows_cr) && self.rest[0] == b'\n' {
                self.rest.advance(1);
            }
            let end = self.rest.iter().take(limit + 1).position(|it| matches!(it, b'\n' | b'\r'));
            let part = self.rest.split_to(end.unwrap_or(self.rest.len()));
            if line.len() + part.len() > limit {
                return Err(format!(
                    "it has more than {limit} bytes; put each event on its own line, or raise `limits.command_bytes`"
                ));
            }
            line.extend_from_slice(&part);
            if end.is_some() {
                self.follows_cr = self.rest.get_u8() == b'\r';
                return Ok(Some(line));
            }
        }
    }
}
