//! Splits the input of an event import into lines, which end in LF, CRLF or CR. The input arrives in chunks of bytes,
//! and a chunk may end anywhere, even between CR and LF.

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, Fuse};

/// An input, as chunks of bytes. An error is the text of a failed read.
pub(super) type Chunks<'a> = BoxStream<'a, Result<Bytes, String>>;

/// Reads an input line by line.
pub(super) struct Splitter<'a> {
    chunks: Fuse<Chunks<'a>>,
    /// The part of the last chunk that no line has taken yet.
    rest: Bytes,
    /// True if the last line ended in CR. An LF that comes next belongs to the same line ending, even in a later chunk.
    follows_cr: bool,
    /// The maximum length of a line, without its line ending.
    bytes_max: usize,
    /// The number of the line that was read last, or whose read has failed. The first line has the number 1.
    pub(super) line_number: u64,
}

impl<'a> Splitter<'a> {
    pub(super) fn new(chunks: Chunks<'a>, bytes_max: usize) -> Self {
        Self {
            chunks: chunks.fuse(),
            rest: Bytes::new(),
            follows_cr: false,
            bytes_max,
            line_number: 0,
        }
    }

    /// Returns the next line without its line ending, or `None` at the end of the input.
    ///
    /// # Errors
    /// When the input cannot be read, or the line is too long. The rest of a long line is not read, so that an input
    /// without line endings cannot fill the memory.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut line = Vec::new();
        let limit = self.bytes_max;
        self.line_number += 1;
        loop {
            while self.rest.is_empty() {
                let Some(chunk) = self.chunks.next().await else {
                    // The last line of an input needs no line ending.
                    return Ok(if line.is_empty() { None } else { Some(line) });
                };
                self.rest = chunk.map_err(|error| format!("cannot read it: {error}"))?;
            }
            if std::mem::take(&mut self.follows_cr) && self.rest[0] == b'\n' {
                self.rest.advance(1);
            }

            let is_line_ending = |byte: &u8| matches!(byte, b'\n' | b'\r');
            let line_end = self.rest.iter().take(limit + 1).position(is_line_ending);
            let part = self.rest.split_to(line_end.unwrap_or(self.rest.len()));
            if line.len() + part.len() > limit {
                return Err(format!(
                    "it has more than {limit} bytes; put each event on its own line, or raise `limits.command_bytes`"
                ));
            }
            line.extend_from_slice(&part);

            // Without a line ending in this chunk, the line continues in the next one.
            if line_end.is_some() {
                self.follows_cr = self.rest.get_u8() == b'\r';
                return Ok(Some(line));
            }
        }
    }
}
